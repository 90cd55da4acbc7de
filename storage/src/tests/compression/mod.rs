//! Compressed values and differences: their size, the way back, copies for members, and damage.

use std::collections::BTreeMap;

use kit::Rng;

use super::*;
use crate::db::DbReader;

mod damage;
mod sizes;

/// The bytes of an object that no other object has.
const OWN_BYTES: usize = 600;

/// A version of an object of about 6 kB. Its versions differ in 20 bytes, and a tenth of it does not compress.
pub(super) fn object(name: &str, version: u64) -> Bytes {
    let own = Rng::new(crc32fast::hash(name.as_bytes()).into()).bytes(OWN_BYTES);
    let fields = br#"{"f:metadata":{"f:labels":{".":{},"f:app":{}}},"f:spec":{}}"#.repeat(90);
    [fields.as_slice(), &own, &mark(name, version)].concat().into()
}

/// The bytes that only this version has.
fn mark(name: &str, version: u64) -> Vec<u8> {
    Rng::new(u64::from(crc32fast::hash(name.as_bytes())) << 16 | version).bytes(20)
}

/// A keyspace that compresses and keeps history, and every value that was put into it.
struct Store {
    machine: Machine,
    keyspace: Keyspace,
    written: BTreeMap<Revision, (String, Bytes)>,
}

impl Store {
    fn new(options: Options) -> Store {
        let machine = Machine::new(1);
        let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
        keyspace.compress_values(true).unwrap();
        let policy = HistoryPolicy { bytes_max: Some(u64::MAX), ..HistoryPolicy::new(Duration::from_secs(3600)) };
        keyspace.keep_history(Some(policy)).unwrap();
        Store { machine, keyspace, written: BTreeMap::new() }
    }

    /// Puts these versions of each of `keys` objects, and makes kept history of the old ones.
    fn write(&mut self, keys: usize, versions: std::ops::RangeInclusive<u64>) {
        for version in versions {
            for name in (0..keys).map(|nth| format!("object {nth}")) {
                let value = object(&name, version);
                let revision = self.keyspace.put(put(&name, value.clone())).wait().unwrap().revision;
                self.written.insert(revision, (name, value));
            }
        }
        let compacted = self.keyspace.compact(self.keyspace.revision().0).wait().unwrap();
        self.keyspace.maintenance().wait_swept(compacted).unwrap();
    }

    fn db(&self) -> Arc<DbReader> {
        self.keyspace.inner.shared.view().sources.db
    }

    /// The revisions whose value cannot be read. Every other value must be the one that was written.
    fn unreadable_in(&self, keyspace: &Keyspace) -> Vec<i64> {
        let view = keyspace.history();
        let is_unreadable = |revision: Revision, name: &str, value: &Bytes| {
            let version = view.get(name.as_bytes(), RevisionPair::last_of(revision)).unwrap().unwrap();
            match view.fetch(&version) {
                Ok(found) => assert!(found.value == value && found.mod_revision == revision.0, "{name} at {revision}"),
                Err(Error::Corrupt { .. }) => return true,
                Err(error) => panic!("{error}"),
            }
            false
        };
        let unreadable = self.written.iter().filter(|(revision, (name, value))| is_unreadable(**revision, name, value));
        unreadable.map(|(revision, _)| revision.0).collect()
    }

    #[track_caller]
    fn check(&self, keyspace: &Keyspace) {
        assert_eq!(self.unreadable_in(keyspace), [0; 0]);
        keyspace.verify().unwrap();
    }
}

fn announces_compression(machine: &Machine) -> bool {
    db::stored_features(&machine.environment().fs, &dir().join("base.redb")).unwrap().has(db::Feature::CompressedValues)
}
