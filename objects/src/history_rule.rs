//! The one rule for which old versions a routine compaction keeps.
//!
//! | the old version is | its fate |
//! |---|---|
//! | a Kubernetes object, by its envelope | kept |
//! | an Event, a Lease, or an apiserver's master lease | dropped |
//! | a Secret in plaintext, or plaintext that a later version of its key encrypts | kept without its value |
//! | anything else | dropped |
//!
//! The value decides. Only if it does not name its kind, the key does. No other key of the store matters.

use std::sync::Arc;

use compaction::history::{Fate, VersionRule};

use crate::encryption::ENCRYPTED_MAGIC;
use crate::identity::StoredValue;
use crate::keys::{Ephemeral, may_be_secret};

/// Raise it when the same settings give another fate. Each store then applies the rule to all its kept history again.
const EDITION: u64 = 1;

/// The rule, with the exceptions that a server's flags make.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KubernetesRule {
    /// True if values that are no Kubernetes objects are kept too.
    pub keeps_other_values: bool,
    /// True if Secrets keep their value although it is not encrypted.
    pub keeps_plaintext_secrets: bool,
    /// The short-lived objects that are kept all the same.
    pub kept_ephemeral: Vec<Ephemeral>,
}

impl VersionRule for KubernetesRule {
    fn id(&self) -> u64 {
        let ephemeral = self.kept_ephemeral.iter().fold(0, |bits, kind| bits | ephemeral_bit(*kind));
        EDITION << 8 | ephemeral | u64::from(self.keeps_plaintext_secrets) << 1 | u64::from(self.keeps_other_values)
    }

    fn earlier(&self, id: u64) -> Arc<dyn VersionRule> {
        Arc::new(KubernetesRule {
            keeps_other_values: id & 1 != 0,
            keeps_plaintext_secrets: id & 2 != 0,
            kept_ephemeral: Ephemeral::ALL.into_iter().filter(|kind| id & ephemeral_bit(*kind) != 0).collect(),
        })
    }

    fn fate(&self, key: &[u8], value: &[u8], is_encrypted_later: bool) -> Fate {
        let (ephemeral, is_secret) = match StoredValue::of(value) {
            StoredValue::Object(object) => (Ephemeral::of_object(key, &object), object.is_secret()),
            StoredValue::Opaque => (Ephemeral::of_key(key), may_be_secret(key)),
            StoredValue::Other if self.keeps_other_values || is_encrypted_later => (None, false),
            StoredValue::Other => return Fate::Dropped,
        };

        let must_hide = is_encrypted_later || (is_secret && !self.keeps_plaintext_secrets);
        if ephemeral.is_some_and(|kind| !self.kept_ephemeral.contains(&kind)) {
            Fate::Dropped
        } else if must_hide && !self.is_encrypted(value) {
            Fate::KeptWithoutValue
        } else {
            Fate::Kept
        }
    }

    fn is_encrypted(&self, value: &[u8]) -> bool {
        value.starts_with(ENCRYPTED_MAGIC)
    }

    fn is_foreign(&self, value: &[u8]) -> bool {
        StoredValue::of(value) == StoredValue::Other
    }
}

/// The bit of an id that says that this kind is kept. Ids are stored.
fn ephemeral_bit(kind: Ephemeral) -> u64 {
    match kind {
        Ephemeral::Event => 4,
        Ephemeral::Lease => 8,
        Ephemeral::MasterLease => 16,
    }
}
