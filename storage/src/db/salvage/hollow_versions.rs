//! Hollow versions: their key and revision are known, but corruption destroyed other fields. A salvage keeps them while
//! it replays the WAL, so that all other changes get their original results. It removes the remaining ones at the end.

use std::collections::BTreeMap;
use std::sync::Mutex;

use bytes::Bytes;

use crate::db::schema::layout::Quoted;
use crate::locks::lock;
use crate::model::request::{CompareTarget, Put, PutLease, PutValue};
use crate::model::types::RevisionPair;

/// The lost fields of a put.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unknown {
    pub(crate) value: bool,
    /// The create revision and the version.
    pub(crate) numbers: bool,
    pub(crate) lease: bool,
}

impl std::fmt::Display for Unknown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let all = [(self.value, "its value"), (self.numbers, "its numbers"), (self.lease, "its lease")];
        let missing: Vec<&str> = all.into_iter().filter_map(|(unknown, name)| unknown.then_some(name)).collect();
        write!(f, "{}", missing.join(", "))
    }
}

/// The hollow versions of a keyspace. Their lost fields read as placeholders.
#[derive(Debug, Default)]
pub(crate) struct Hollow {
    versions: Mutex<BTreeMap<RevisionPair, HollowVersion>>,
}

#[derive(Clone, Debug)]
struct HollowVersion {
    key: Bytes,
    unknown: Unknown,
    what: String,
}

impl Hollow {
    /// Adds a version, with a description of the loss.
    pub(crate) fn insert(&self, key: &Bytes, at: RevisionPair, unknown: Unknown, what: String) {
        lock(&self.versions).insert(at, HollowVersion { key: key.clone(), unknown, what });
    }

    /// The lost fields of the version at `at`.
    pub(crate) fn unknown(&self, at: RevisionPair) -> Unknown {
        lock(&self.versions).get(&at).map(|version| version.unknown).unwrap_or_default()
    }

    /// Records a put over the version at `before`. The new version is hollow if it inherits a lost field.
    pub(crate) fn put_over(&self, before: RevisionPair, put: &Put, key: &Bytes, at: RevisionPair) {
        let old = self.unknown(before);
        let unknown = Unknown {
            value: old.value && put.value == PutValue::Keep,
            numbers: old.numbers,
            lease: old.lease && put.lease == PutLease::Keep,
        };
        if unknown != Unknown::default() {
            let what = format!("what it took over from revision {}", before.main);
            self.insert(key, at, unknown, what);
        }
    }

    /// True if a condition cannot be decided for the version at a revision pair.
    pub(crate) fn leaves_open(&self, at: RevisionPair, target: &CompareTarget) -> bool {
        let unknown = self.unknown(at);
        match target {
            CompareTarget::Value(_) => unknown.value,
            // A comparison with 0 only tests whether the key exists.
            CompareTarget::Version(number) | CompareTarget::Create(number) => unknown.numbers && *number > 0,
            CompareTarget::Lease(_) => unknown.lease,
            CompareTarget::Mod(_) | CompareTarget::Unknown => false,
        }
    }

    /// Why the replay ends at a transaction whose branch depends on this hollow version.
    pub(crate) fn reason_to_stop(key: &Bytes, at: RevisionPair) -> String {
        format!("a transaction depends on what is missing of key {}, revision {}", Quoted(key), at.main)
    }

    /// The hollow versions of each key, with a description of each loss.
    pub(crate) fn by_key(&self) -> BTreeMap<Bytes, BTreeMap<RevisionPair, String>> {
        let mut keys: BTreeMap<Bytes, BTreeMap<RevisionPair, String>> = BTreeMap::new();
        for (at, version) in lock(&self.versions).iter() {
            keys.entry(version.key.clone()).or_default().insert(*at, version.what.clone());
        }
        keys
    }
}
