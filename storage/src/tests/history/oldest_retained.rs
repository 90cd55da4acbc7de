//! The choice of the oldest retained revision, against a count over the whole index.

use super::*;
use crate::db::DbReader;
use crate::fs::sim::Prng;
use crate::model::history::OldVersions::Deleted;

/// The overhead that the database file counts per version.
const VERSION_BYTES: u64 = 40;

fn dropped_by(db: &DbReader, oldest_retained: Revision) -> u64 {
    let (versions, bytes) = db.hidden_by(oldest_retained).unwrap();
    versions * VERSION_BYTES + bytes
}

#[test]
fn the_oldest_retained_revision_is_the_lowest_that_frees_enough() {
    for seed in seeds(3) {
        let mut random = Prng::new(seed);
        let keyspace = Machine::new(seed).open().unwrap();
        for _ in 0..60 {
            let name = random.below(6).to_string();
            let write = Op::Put(put(&name, vec![1; random.below(200) as usize]));
            let deletion = Op::DeleteRange(DeleteRange { range: KeyRange::all(), prev_kv: false });
            let success = match random.below(8) {
                0 => vec![Op::DeleteRange(delete(&name))],
                1 => vec![write, deletion],
                2 => vec![deletion, write],
                _ => vec![write],
            };
            keyspace.txn(Txn { success, ..Txn::default() }).wait().unwrap();
        }
        keyspace.flush().unwrap();
        let db = keyspace.inner.shared.view().sources.db;
        let compacted = keyspace.revision().0;
        // A deletion counts its key of one byte twice.
        let changes = history(&keyspace, 2);
        let deletions = |oldest_retained| {
            changes.iter().filter(|change| change.is_tombstone() && change.at.main.0 < oldest_retained).count()
        };
        let dropped: Vec<u64> = (0..=compacted)
            .map(|oldest_retained| dropped_by(&db, Revision(oldest_retained)) + deletions(oldest_retained) as u64)
            .collect();
        for oldest_retained in 0..compacted {
            for wanted in [1, 41, 300, 2000, u64::MAX] {
                let is_enough = |higher: &i64| dropped[*higher as usize] - dropped[oldest_retained as usize] >= wanted;
                let lowest = (oldest_retained + 1..compacted).find(is_enough).unwrap_or(compacted);
                let chosen = db.revision_that_frees(
                    wanted,
                    &KeyRange::all(),
                    Deleted,
                    Revision(oldest_retained),
                    Revision(compacted),
                );
                let freed = dropped[lowest as usize] - dropped[oldest_retained as usize];
                let (chosen, counted) = chosen.unwrap();
                assert_eq!(chosen, Revision(lowest), "{wanted} bytes above {oldest_retained}");
                let most = if lowest == compacted { u64::MAX } else { freed };
                assert!((freed.min(wanted)..=most).contains(&counted), "{counted} of {freed} bytes are counted");
            }
        }
    }
}

#[test]
fn choosing_the_oldest_retained_revision_reads_little_of_a_large_index() {
    let machine = Machine::new(1);
    let options = Options { memtable_bytes: 32 << 20, memtable_changes: 100_000, ..small() };
    let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
    let success = (0..10_000).map(|number| Op::Put(put(&format!("{number:0100}"), ""))).collect();
    keyspace.txn(Txn { success, ..Txn::default() }).wait().unwrap();
    (0..10).for_each(|_| drop(keyspace.put(put("busy", vec![1; 1000])).wait().unwrap()));
    keyspace.close().unwrap();
    let keyspace = machine.open().unwrap();
    let db = keyspace.inner.shared.db();
    let snapshot = db.reader().unwrap();
    let before = db.bytes_read();
    assert_eq!(
        snapshot.revision_that_frees(2000, &KeyRange::all(), Deleted, Revision(3), keyspace.revision()),
        Ok((Revision(5), 2088))
    );
    let read = db.bytes_read() - before;
    assert!(read < 100_000, "{read} bytes were read");
}
