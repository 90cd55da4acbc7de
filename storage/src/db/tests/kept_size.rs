//! The count of the kept history: a sweep brings it, the file keeps it, and no outdated row is believed.

use std::time::Duration;

use redb::ReadableTable;

use super::*;
use crate::fs::SimFs;
use crate::model::history::{HistoryGap, HistoryPolicy};
use crate::model::request::{Key, KeyRange};

/// Puts to three keys in turn, and a deletion now and then, from revision 2 up to `last`.
fn changes(last: i64, value_len: usize) -> Vec<Change> {
    let mut value = Rng::new(1).bytes(value_len);
    let mut versions = [0; 3];
    let change = |revision: i64| {
        let nth = usize::try_from(revision % 3).unwrap();
        let key = format!("key {nth}");
        if revision % 10 == 0 {
            versions[nth] = 0;
            return tombstone(&key, revision);
        }
        versions[nth] += 1;
        value[0] = revision.to_le_bytes()[0];
        let create = Revision(revision - 3 * (versions[nth] - 1));
        let kind = ChangeKind::Put { create, version: versions[nth], lease: 0, value: value.clone().into() };
        Change { key: key.into(), at: at(revision, 0), kind }
    };
    (2..=last).map(change).collect()
}

/// A database file that keeps all history, compacted and swept up to `last` in steps of `rows`.
fn swept(fs: &Arc<dyn FileSystem>, compresses: bool, last: i64, value_len: usize, rows: usize) -> Db {
    fs.create_dir(path().parent().unwrap()).unwrap();
    let db = Db::create(fs, &path(), CACHE_BYTES).unwrap();
    let policy = HistoryPolicy::new(Duration::from_secs(3600));
    db.set_kept(Some(&KeptHistory::with_policy(None, policy, Revision(0)))).unwrap();
    db.set_compression(compresses).unwrap();
    db.flush(&memtable(1, last, changes(last, value_len)), Garbage::Drop).unwrap();
    while db.reader().unwrap().kept().unwrap().retire_cursor < Revision(last) {
        db.sweep(Revision(last), rows, None).unwrap();
    }
    db
}

fn disk() -> Arc<dyn FileSystem> {
    Arc::new(SimFs::new())
}

fn restarted(fs: &Arc<dyn FileSystem>, db: Db) -> Db {
    drop(db);
    Db::open(fs, &path(), CACHE_BYTES).unwrap()
}

/// The bytes that a walk over all history finds.
fn walked(db: &Db, upto: i64) -> u64 {
    let reader = db.reader().unwrap();
    let oldest_by_key = reader.kept().unwrap().oldest_retained_by_key(Revision(upto));
    let (mut behind, mut bytes) = (oldest_by_key.of_all_keys.max(Revision::FIRST), 0);
    while behind.0 < upto {
        let stretch = reader.count_kept_history(&oldest_by_key, behind, Revision(upto)).unwrap();
        bytes += stretch.counts.iter().map(|count| count.bytes.total()).sum::<u64>();
        behind = stretch.upto;
    }
    bytes
}

fn counted(db: &Db, upto: i64) -> u64 {
    while !db.advance_kept_size(Revision(upto)).unwrap() {}
    db.kept_size().bytes().total()
}

fn rows_of_count(db: &Db) -> Vec<(Vec<u8>, Vec<u8>)> {
    let reader = db.reader().unwrap();
    let table = reader.txn.open_table(tables::META).unwrap();
    let rows = table.iter().unwrap().map(Result::unwrap);
    let rows = rows.map(|(name, row)| (name.value().to_vec(), row.value().to_vec()));
    rows.filter(|(name, _)| name.starts_with(b"counted") || name.starts_with(b"~counted")).collect()
}

fn put_rows(db: &Db, rows: &[(Vec<u8>, Vec<u8>)]) {
    let write = |txn: &redb::WriteTransaction| {
        let mut table = txn.open_table(tables::META).unwrap();
        rows.iter().for_each(|(name, row)| drop(table.insert(name.as_slice(), row.as_slice()).unwrap()));
        Ok(())
    };
    transaction::durably(&db.database, write).unwrap();
}

fn forget(db: &Db, position: u64, name: &'static str) {
    let mut memtable = memtable(position, 300, Vec::new());
    memtable.applied.revision = Revision(300);
    memtable.forgotten.push(HistoryGap::excluded(KeyRange::single(Key::new(name).unwrap()), Revision(300)));
    db.flush(&memtable, Garbage::Drop).unwrap();
}

#[test]
fn a_sweep_counts_the_history_and_a_start_reads_none_of_it() {
    for rows in [7, 100, 1000] {
        let fs = disk();
        let db = swept(&fs, true, 300, 3000, rows);
        let bytes = walked(&db, 300);
        assert!(db.meta().compression.bytes.deltas.decoded > 0);
        assert_eq!(db.kept_size().bytes().total(), bytes);
        assert!(db.check_kept_size() <= 8, "short stretches are joined");

        let db = restarted(&fs, db);
        let read = db.bytes_read();
        assert_eq!((counted(&db, 300), db.bytes_read()), (bytes, read));
    }
}

#[test]
fn a_long_count_is_stored_at_once_and_survives_a_defragmentation() {
    let fs = disk();
    let db = Arc::new(swept(&fs, false, 4100, 1, 10_000));
    let bytes = counted(&db, 4100);
    assert_eq!((bytes, db.store_kept_size(), db.store_kept_size()), (walked(&db, 4100), Ok(true), Ok(false)));

    let mut rewrite = Defragmentation::begin(&db).unwrap();
    while rewrite.step().unwrap() != DefragmentationStep::CaughtUp {}
    let mut copy = rewrite.finish().unwrap();
    copy.take_name_of(&db).unwrap();
    assert_eq!(restarted(&fs, copy).kept_size().bytes().total(), bytes);
}

#[test]
fn a_count_beyond_the_compacted_revision_is_dropped() {
    let db = swept(&disk(), true, 300, 300, 50);
    assert_eq!(counted(&db, 120), walked(&db, 120));
    assert_eq!(counted(&db, 300), walked(&db, 300));
}

#[test]
fn the_count_does_not_keep_the_name_of_a_forgotten_key() {
    let db = swept(&disk(), true, 300, 300, 50);
    let names_it = |db: &Db| rows_of_count(db).iter().any(|(_, row)| row.windows(5).any(|name| name == b"key 1"));
    assert!(names_it(&db));

    forget(&db, 2, "key 1");
    assert!(!names_it(&db));
    assert_eq!(counted(&db, 300), walked(&db, 300));
}

#[test]
fn rows_that_a_release_without_a_count_has_outdated_are_not_believed() {
    let changes: [fn(&Db); 4] = [
        |db| forget(db, 2, "key 1"),
        |db| db.set_compression(false).unwrap(),
        |db| {
            let mut kept = db.reader().unwrap().kept().unwrap().clone();
            kept.raise_oldest_retained(Revision(150));
            db.set_kept(Some(&kept)).unwrap();
        },
        |db| {
            let versions = crate::model::history::OldVersions::Replaced;
            db.evict(&KeyRange::all(), versions, Revision(200), 1000).unwrap();
        },
    ];
    for change in changes {
        let fs = disk();
        let db = swept(&fs, true, 300, 300, 1000);
        let (before, rows) = (walked(&db, 300), rows_of_count(&db));
        change(&db);
        put_rows(&db, &rows);

        let db = restarted(&fs, db);
        assert_eq!(db.check_kept_size(), 0);
        db.commit(|_, meta| Ok((*meta, ()))).unwrap();
        assert_eq!(rows_of_count(&db), []);
        assert!(counted(&db, 300) == walked(&db, 300) && walked(&db, 300) != before);
    }
}

#[test]
fn damaged_and_foreign_rows_are_not_believed() {
    let fs = disk();
    let mut db = swept(&fs, true, 300, 300, 70);
    let (bytes, rows) = (walked(&db, 300), rows_of_count(&db));
    assert!(rows.len() > 2);

    let mut variants = vec![rows_of_count(&swept(&disk(), true, 300, 400, 70))];
    for (nth, (_, row)) in rows.iter().enumerate() {
        for place in (0..row.len()).step_by(19) {
            let mut damaged = rows.clone();
            damaged[nth].1[place] ^= 4;
            variants.push(damaged);
        }
    }
    for variant in variants {
        put_rows(&db, &variant);
        db = restarted(&fs, db);
        assert_eq!((db.check_kept_size(), counted(&db, 300)), (0, bytes));
    }
}

mod slow {
    use super::*;

    #[test]
    fn one_step_of_a_sweep_may_count_several_stretches() {
        let db = swept(&disk(), true, 33_000, 1, 128_000);
        assert_eq!((db.check_kept_size(), db.kept_size().bytes().total()), (2, walked(&db, 33_000)));
    }
}

#[test]
fn a_backlog_without_a_value_to_recode_leaves_the_count() {
    let db = swept(&disk(), true, 60, 300, 8);
    let bytes = counted(&db, 60);
    assert!(bytes > 0 && db.meta().compression.has_backlog());
    db.recode(&db.plan_recode().unwrap()).unwrap();
    assert!(!db.meta().compression.has_backlog());
    assert_eq!(db.kept_size().bytes().total(), bytes);
}
