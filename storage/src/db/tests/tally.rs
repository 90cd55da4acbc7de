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

/// A base that keeps all history, compacted and swept up to `last` in steps of `rows`.
fn swept(fs: &Arc<dyn FileSystem>, compresses: bool, last: i64, value_len: usize, rows: usize) -> Base {
    fs.create_dir(path().parent().unwrap()).unwrap();
    let base = Base::create(fs, &path(), CACHE_BYTES).unwrap();
    let policy = HistoryPolicy::new(Duration::from_secs(3600));
    base.set_kept(Some(&KeptHistory::with_policy(None, policy, Revision(0)))).unwrap();
    base.set_compression(compresses).unwrap();
    base.flush(&part(1, last, changes(last, value_len)), Garbage::Drop).unwrap();
    while base.reader().unwrap().kept().unwrap().gaps_swept < Revision(last) {
        base.sweep(Revision(last), rows).unwrap();
    }
    base
}

fn disk() -> Arc<dyn FileSystem> {
    Arc::new(SimFs::new())
}

fn restarted(fs: &Arc<dyn FileSystem>, base: Base) -> Base {
    drop(base);
    Base::open(fs, &path(), CACHE_BYTES).unwrap()
}

/// The bytes that a walk over all history finds.
fn walked(base: &Base, upto: i64) -> u64 {
    let reader = base.reader().unwrap();
    let oldest_by_key = reader.kept().unwrap().oldest_retained_by_key(Revision(upto));
    let (mut behind, mut bytes) = (oldest_by_key.of_all_keys.max(Revision::FIRST), 0);
    while behind.0 < upto {
        let stretch = reader.count_kept_history(&oldest_by_key, behind, Revision(upto)).unwrap();
        bytes += stretch.counts.iter().map(|count| count.bytes.total()).sum::<u64>();
        behind = stretch.upto;
    }
    bytes
}

fn counted(base: &Base, upto: i64) -> u64 {
    while !base.advance_tally(Revision(upto)).unwrap() {}
    base.tally().bytes().total()
}

fn rows_of_count(base: &Base) -> Vec<(Vec<u8>, Vec<u8>)> {
    let reader = base.reader().unwrap();
    let table = reader.txn.open_table(tables::META).unwrap();
    let rows = table.iter().unwrap().map(Result::unwrap);
    let rows = rows.map(|(name, row)| (name.value().to_vec(), row.value().to_vec()));
    rows.filter(|(name, _)| name.starts_with(b"counted") || name.starts_with(b"~counted")).collect()
}

fn put_rows(base: &Base, rows: &[(Vec<u8>, Vec<u8>)]) {
    let write = |txn: &redb::WriteTransaction| {
        let mut table = txn.open_table(tables::META).unwrap();
        rows.iter().for_each(|(name, row)| drop(table.insert(name.as_slice(), row.as_slice()).unwrap()));
        Ok(())
    };
    transaction::durably(&base.database, write).unwrap();
}

fn forget(base: &Base, position: u64, name: &'static str) {
    let mut part = part(position, 300, Vec::new());
    part.applied.revision = Revision(300);
    part.forgotten.push(HistoryGap::new(KeyRange::single(Key::new(name).unwrap()), Revision(300)));
    base.flush(&part, Garbage::Drop).unwrap();
}

#[test]
fn a_sweep_counts_the_history_and_a_start_reads_none_of_it() {
    for rows in [7, 100, 1000] {
        let fs = disk();
        let base = swept(&fs, true, 300, 3000, rows);
        let bytes = walked(&base, 300);
        assert!(base.meta().compression.bytes.deltas.decoded > 0);
        assert_eq!(base.tally().bytes().total(), bytes);
        assert!(base.check_tally() <= 8, "short stretches are joined");

        let base = restarted(&fs, base);
        let read = base.bytes_read();
        assert_eq!((counted(&base, 300), base.bytes_read()), (bytes, read));
    }
}

#[test]
fn a_long_count_is_stored_at_once_and_survives_a_defragmentation() {
    let fs = disk();
    let base = Arc::new(swept(&fs, false, 4100, 1, 10_000));
    let bytes = counted(&base, 4100);
    assert_eq!((bytes, base.store_tally(), base.store_tally()), (walked(&base, 4100), Ok(true), Ok(false)));

    let mut rewrite = Defragmentation::begin(&base).unwrap();
    while rewrite.step().unwrap() != DefragmentationStep::CaughtUp {}
    let mut copy = rewrite.finish().unwrap();
    copy.take_name_of(&base).unwrap();
    assert_eq!(restarted(&fs, copy).tally().bytes().total(), bytes);
}

#[test]
fn a_count_beyond_the_compacted_revision_is_dropped() {
    let base = swept(&disk(), true, 300, 300, 50);
    assert_eq!(counted(&base, 120), walked(&base, 120));
    assert_eq!(counted(&base, 300), walked(&base, 300));
}

#[test]
fn the_count_does_not_keep_the_name_of_a_forgotten_key() {
    let base = swept(&disk(), true, 300, 300, 50);
    let names_it = |base: &Base| rows_of_count(base).iter().any(|(_, row)| row.windows(5).any(|name| name == b"key 1"));
    assert!(names_it(&base));

    forget(&base, 2, "key 1");
    assert!(!names_it(&base));
    assert_eq!(counted(&base, 300), walked(&base, 300));
}

#[test]
fn rows_that_a_release_without_a_count_has_outdated_are_not_believed() {
    let changes: [fn(&Base); 4] = [
        |base| forget(base, 2, "key 1"),
        |base| base.set_compression(false).unwrap(),
        |base| {
            let mut kept = base.reader().unwrap().kept().unwrap().clone();
            kept.raise_oldest_retained(Revision(150));
            base.set_kept(Some(&kept)).unwrap();
        },
        |base| {
            let versions = crate::model::history::OldVersions::Replaced;
            base.widen_busy_gap(&KeyRange::all(), versions, Revision(200), 1000).unwrap();
        },
    ];
    for change in changes {
        let fs = disk();
        let base = swept(&fs, true, 300, 300, 1000);
        let (before, rows) = (walked(&base, 300), rows_of_count(&base));
        change(&base);
        put_rows(&base, &rows);

        let base = restarted(&fs, base);
        assert_eq!(base.check_tally(), 0);
        base.commit(|_, meta| Ok((*meta, ()))).unwrap();
        assert_eq!(rows_of_count(&base), []);
        assert!(counted(&base, 300) == walked(&base, 300) && walked(&base, 300) != before);
    }
}

#[test]
fn damaged_and_foreign_rows_are_not_believed() {
    let fs = disk();
    let mut base = swept(&fs, true, 300, 300, 70);
    let (bytes, rows) = (walked(&base, 300), rows_of_count(&base));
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
        put_rows(&base, &variant);
        base = restarted(&fs, base);
        assert_eq!((base.check_tally(), counted(&base, 300)), (0, bytes));
    }
}

mod slow {
    use super::*;

    #[test]
    fn one_step_of_a_sweep_may_count_several_stretches() {
        let base = swept(&disk(), true, 33_000, 1, 128_000);
        assert_eq!((base.check_tally(), base.tally().bytes().total()), (2, walked(&base, 33_000)));
    }
}
