//! A damaged row of an encoded value is found, and takes only older versions of its own key along.

use super::*;
use crate::fs::{FileSystem, OpenMode};
use crate::tests::damage::salvaging::{everything, out, salvaged};
use crate::tests::damage::scrubbing::scrub;

const KEYS: usize = 3;
const HIT: &str = "object 1";

/// A closed store with 40 versions of each key, in which a byte of one version of `HIT` is flipped.
fn damaged_at(version: u64) -> Store {
    let mut store = Store::new(small());
    store.write(KEYS, 1..=40);
    store.keyspace.defragment().wait().unwrap();
    store.keyspace.close().unwrap();
    let path = dir().join("base.redb");
    let mark = mark(HIT, version);
    let at = store.machine.disk.contents(&path).unwrap().windows(12).position(|bytes| *bytes == mark[4..16]).unwrap();
    store.machine.disk.open(&path, OpenMode::ReadWrite).unwrap().write_at(at as u64, &[!mark[4]]).unwrap();
    store
}

fn revision_of(version: u64) -> i64 {
    (version as i64 - 1) * KEYS as i64 + 3
}

#[test]
fn damage_reaches_back_to_the_last_whole_version_of_its_key() {
    for (version, lost) in [(1, 1..=1), (5, 1..=5), (32, 1..=32), (35, 33..=35), (40, 33..=40)] {
        let store = damaged_at(version);
        let keyspace = store.machine.open().unwrap();
        assert_eq!(store.unreadable_in(&keyspace), lost.map(revision_of).collect::<Vec<_>>());
        let damage = scrub(&keyspace, 10_000).unwrap().damage;
        let named = format!("revision {} ", revision_of(version));
        assert!(matches!(&damage[..], [only] if only.to_string().contains(&named)), "{damage:?}");
        assert!(matches!(keyspace.verify(), Err(Error::Corrupt { .. })));
    }
}

#[test]
fn a_damaged_old_version_is_swept_like_any_other() {
    for version in [5, 32] {
        let store = damaged_at(version);
        let keyspace = store.machine.open().unwrap();
        keyspace.keep_history(None).unwrap();
        keyspace.maintenance().wait_swept(keyspace.revision()).unwrap();
        keyspace.defragment().wait().unwrap();
        keyspace.verify().unwrap();
        assert_eq!(keyspace.get(HIT).unwrap().unwrap().value, object(HIT, 40));
    }
}

#[test]
fn a_salvage_loses_a_key_only_with_its_newest_version() {
    for (version, keys) in [(5, KEYS), (32, KEYS), (39, KEYS), (40, KEYS - 1)] {
        let store = damaged_at(version);
        let report = salvaged(&store.machine).unwrap();
        let mut named = report.lost.iter().filter_map(|lost| lost.keys.as_ref()).peekable();
        assert!(named.peek().is_some() && named.all(|(first, last)| first == HIT && last == HIT), "{:?}", report.lost);
        let keyspace = Keyspace::open(&out(), small(), store.machine.environment()).unwrap();
        keyspace.verify().unwrap();
        let found = everything(&keyspace);
        assert_eq!(found.len(), keys);
        assert!(found.iter().all(|(name, kv)| kv.value == object(str::from_utf8(name).unwrap(), 40)));
        keyspace.compress_values(false).unwrap();
        keyspace.defragment().wait().unwrap();
    }
}
