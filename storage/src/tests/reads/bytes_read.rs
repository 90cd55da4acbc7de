//! A job reads each page of the database file once, and no value that it does not need.
//!
//! The values are far larger than the cache, and their order by key differs from their order by revision. A cost is a
//! percentage of the bytes of one version of all keys.

use kit::Rng;

use super::*;
use crate::model::history::{Fate, VersionRule};

const KEYS: usize = 12_000;
const VALUE_BYTES: usize = 3000;
const CACHE_BYTES: usize = 12 << 20;

/// Keeps every version, but needs its value to say so.
#[derive(Debug)]
struct KeepingRule;

impl VersionRule for KeepingRule {
    fn id(&self) -> u64 {
        1
    }

    fn earlier(&self, _: u64) -> Arc<dyn VersionRule> {
        Arc::new(KeepingRule)
    }

    fn fate(&self, _: &[u8], _: &[u8], _: bool) -> Fate {
        Fate::Kept
    }

    fn is_encrypted(&self, _: &[u8]) -> bool {
        false
    }

    fn is_foreign(&self, _: &[u8]) -> bool {
        false
    }
}

/// A keyspace with one version of each key.
fn filled(history: Option<HistoryPolicy>) -> Keyspace {
    let options = Options {
        cache_bytes: CACHE_BYTES,
        memtable_bytes: 4 << 20,
        caches_values: false,
        quota_bytes: None,
        ballast_bytes: 0,
        ..Options::standard()
    };
    let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
    keyspace.compress_values(true).unwrap();
    keyspace.server().set_version_rule(Arc::new(KeepingRule));
    keyspace.keep_history(history).unwrap();
    write_all(&keyspace, 1);
    keyspace
}

/// The values do not compress, but the versions of a key differ in one byte.
fn write_all(keyspace: &Keyspace, version: u8) {
    let put_nth = |nth: usize| {
        let mut value = Rng::new(nth as u64).bytes(VALUE_BYTES);
        value[0] = version;
        Op::Put(put(&format!("/maps/{:03}/{nth:05}", nth * 37 % 1000), value))
    };
    for first in (0..KEYS).step_by(100) {
        keyspace.txn(Txn { success: (first..first + 100).map(put_nth).collect(), ..Txn::default() }).wait().unwrap();
    }
    keyspace.flush().unwrap();
}

fn delete_all(keyspace: &Keyspace) {
    keyspace.delete_range(DeleteRange::prefix("/maps/").unwrap()).wait().unwrap();
    keyspace.flush().unwrap();
}

fn compact(keyspace: &Keyspace) {
    keyspace.put(put("later", "")).wait().unwrap();
    keyspace.flush().unwrap();
    let compacted = keyspace.compact(keyspace.revision().0).wait().unwrap();
    keyspace.maintenance().wait_swept(compacted).unwrap();
}

#[track_caller]
fn check(keyspace: &Keyspace, percent_max: u64, job: impl FnOnce(&Keyspace)) {
    // A defragmentation replaces the file, and reads the old one.
    let db = keyspace.inner.shared.db();
    let before = db.bytes_read();
    job(keyspace);

    let percent = (db.bytes_read() - before) * 100 / (KEYS * VALUE_BYTES) as u64;
    assert!(percent <= percent_max, "the job has read {percent} % of the values' bytes");
}

#[test]
fn a_compaction_with_kept_history_reads_a_value_when_it_is_written_and_when_it_ends() {
    let policy = HistoryPolicy { bytes_max: Some(u64::MAX), ..HistoryPolicy::new(Duration::from_secs(3600)) };
    let keyspace = filled(Some(policy));
    check(&keyspace, 115, compact);

    write_all(&keyspace, 2);
    check(&keyspace, 265, compact);

    delete_all(&keyspace);
    check(&keyspace, 140, compact);
    keyspace.inner.shared.db().check_kept_size();
}

#[test]
fn a_compaction_without_kept_history_reads_only_the_values_that_it_deletes() {
    let keyspace = filled(None);
    write_all(&keyspace, 2);
    check(&keyspace, 130, compact);

    delete_all(&keyspace);
    check(&keyspace, 130, compact);
    keyspace.verify().unwrap();
}

#[test]
fn writes_and_lists_of_keys_read_no_value() {
    let keyspace = filled(None);
    let keys = RangeRequest { content: Content::KeysOnly, ..RangeRequest::new(KeyRange::all()) };

    check(&keyspace, 10, |keyspace| write_all(keyspace, 2));
    check(&keyspace, 10, |keyspace| assert_eq!(keyspace.range(&keys).unwrap().kvs.len(), KEYS));
    check(&keyspace, 10, delete_all);
}

#[test]
fn a_pass_over_all_values_reads_each_once() {
    let keyspace = filled(None);
    let Status { revision, compacted, .. } = keyspace.status();

    check(&keyspace, 115, |keyspace| {
        keyspace.server().hashed_records(revision, compacted, None, &ToTheEnd, &mut |_| {}).unwrap();
    });
    check(&keyspace, 115, |keyspace| assert_eq!(history(keyspace, 2).len(), KEYS));
    check(&keyspace, 115, |keyspace| assert!(keyspace.defragment().wait().is_ok()));
}

#[test]
fn a_walk_back_through_the_versions_of_a_key_decodes_each_delta_once() {
    const VERSIONS: u8 = 30;
    let keyspace =
        filled(Some(HistoryPolicy { bytes_max: Some(u64::MAX), ..HistoryPolicy::new(Duration::from_secs(3600)) }));
    let value = |version: u8| [vec![version], Rng::new(0).bytes(VALUE_BYTES)].concat();
    let first = keyspace.revision().0 + 1;
    for version in 0..VERSIONS {
        keyspace.put(put("edited", value(version))).wait().unwrap();
    }
    compact(&keyspace);

    let view = keyspace.history();
    let mut decoded = 0;
    for version in (0..VERSIONS).rev() {
        let at = RevisionPair::last_of(Revision(first + i64::from(version)));
        let put = view.get(b"edited", at).unwrap().unwrap();
        let (found, visited) = crate::testing::visits::count(|| view.fetch(&put).unwrap());
        assert_eq!(found.value, value(version));
        decoded += visited;
    }
    assert!((10..usize::from(VERSIONS)).contains(&decoded), "{decoded} deltas were decoded");
}
