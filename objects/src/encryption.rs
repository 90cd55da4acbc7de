//! Names the key under which an apiserver has encrypted a value. The name is stored in the clear.

use std::fmt;

use crate::limits::Allowance;
use crate::protobuf::WireMessage;
use crate::text::escaped_line;

/// Provider, version and name follow, each with a colon: `k8s:enc:aescbc:v1:key1:`.
pub(crate) const ENCRYPTED_MAGIC: &[u8] = b"k8s:enc:";
/// Its name is the plugin's. The key's id is a field of the `EncryptedObject` behind it.
const KMS_V2: &[u8] = b"kms:v2:";
const KEY_ID: u32 = 2;
/// A longer name is cut. KMS v2 allows ids of 1 KiB.
const NAME_BYTES_MAX: usize = 1024;
const FIELDS_BYTES_MAX: usize = 64 << 10;

/// A key of Kubernetes' encryption at rest. It prints as `aescbc:v1:key1`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct EncryptionKey(String);

impl EncryptionKey {
    /// `None` for a value that is not encrypted.
    pub fn of(stored: &[u8]) -> Option<EncryptionKey> {
        let rest = stored.strip_prefix(ENCRYPTED_MAGIC)?;
        let mut parts = rest.splitn(4, |byte| *byte == b':');
        let mut names: Vec<&[u8]> = parts.by_ref().take(3).collect();

        let envelope = parts.next().filter(|_| rest.starts_with(KMS_V2));
        let envelope = envelope.and_then(|bytes| WireMessage::parse(bytes, &mut Allowance::new(FIELDS_BYTES_MAX)));
        names.extend(envelope.map(|envelope| envelope.get(KEY_ID).bytes));

        let names: Vec<String> =
            names.into_iter().map(|name| escaped_line(name.get(..NAME_BYTES_MAX).unwrap_or(name))).collect();
        Some(EncryptionKey(names.join(":")))
    }
}

impl fmt::Display for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
