//! The keys and values of the suites. Keys with neighbouring numbers lie in different folders.

use std::sync::LazyLock;

use crate::calls::client::put;
use crate::keys::mix;
use crate::pb::etcdserverpb as pb;

pub(super) const FOLDERS: u64 = 100;
/// The bytes of text that bring a ConfigMap to 3 kB.
const TEXT_BYTES: usize = 2680;

/// Words of a small vocabulary, which compress as configuration files do.
static TEXT: LazyLock<String> = LazyLock::new(|| {
    let letter = |seed: u64| char::from(b'a' + mix(seed).to_le_bytes()[0] % 26);
    let word = |number: u64| (0..3 + number % 7).map(move |place| letter(number * 16 + place)).chain([' ']);
    (0..200_000).flat_map(|turn| word(mix(turn << 20) % 400)).collect()
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Values {
    /// 50 bytes of digits.
    Plain,
    /// ConfigMaps of 3 kB in JSON. A folder is a namespace.
    ConfigMaps,
}

impl Values {
    pub(super) fn prefix(self) -> &'static str {
        match self {
            Values::Plain => "/app/",
            Values::ConfigMaps => "/registry/configmaps/",
        }
    }

    pub(super) fn folder(self, number: u64) -> String {
        format!("{}ns-{:03}/", self.prefix(), number % FOLDERS)
    }

    pub(super) fn key(self, number: u64) -> String {
        format!("{}key-{number:07}", self.folder(number))
    }

    /// The versions of one key differ in a few bytes.
    pub(super) fn value(self, number: u64, version: u64) -> String {
        let id = mix(number);
        if self == Values::Plain {
            return format!("{id:025x}{version:025}");
        }

        let start = usize::try_from(id % 1_000_000).expect("a small number");
        let text = TEXT.get(start..start + TEXT_BYTES).expect("the text has over a million ASCII letters");
        let namespace = number % FOLDERS;
        let writer = managed_fields("kubectl-edit", version, r#"{"f:data":{"f:n":{},"f:text":{}}}"#);
        let metadata =
            format!(r#""name":"key-{number:07}","namespace":"ns-{namespace:03}","uid":"{id:032x}",{writer}"#);
        let data = format!(r#""n":"{version}","text":"{text}""#);
        format!(r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{{metadata}}},"data":{{{data}}}}}"#)
    }

    /// One version of each of the first `keys` keys.
    pub(super) fn puts(self, keys: u64, version: u64) -> impl Iterator<Item = pb::PutRequest> {
        (0..keys).map(move |number| put(&self.key(number), &self.value(number, version)))
    }
}

/// The field of a Kubernetes object that names its last writer.
pub(super) fn managed_fields(manager: &str, version: u64, fields: &str) -> String {
    let update = format!(r#""manager":"{manager}","operation":"Update","time":"2026-01-01T00:00:{version:02}Z""#);
    format!(r#""managedFields":[{{{update},"fieldsType":"FieldsV1","fieldsV1":{fields}}}]"#)
}

/// The keys in an order without neighbours.
pub(super) fn drawn(turn: u64, keys: u64) -> u64 {
    turn * 7919 % keys
}
