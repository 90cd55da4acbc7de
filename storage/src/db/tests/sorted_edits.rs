//! Work on many keys passes their rows in order, and work on a few does not pass the rows between them.

use std::time::Duration;

use redb::ReadableTable;
use redb::backends::InMemoryBackend;

use super::*;
use crate::db::schema::sorted_edits::{Edit, edit_sorted};
use crate::model::history::HistoryPolicy;
use crate::mvcc::read::Sources;
use crate::testing::visits;

const KEYS: i64 = 6000;
const LEASE: LeaseId = LeaseId(7);

#[test]
fn edits_of_any_density_leave_the_rows_of_a_model_and_report_the_old_ones() {
    let database = redb::Builder::new().create_with_backend(InMemoryBackend::new()).unwrap();
    let mut model = BTreeMap::new();
    let mut rng = Rng::new(1);

    for _ in 0..60 {
        let txn = database.begin_write().unwrap();
        let mut table = txn.open_table(tables::KEPT_INDEX).unwrap();
        let (gap, len, removed_percent) =
            (*rng.pick(&[1, 3, 8, 50]), *rng.pick(&[1, 60, 900]), *rng.pick(&[0, 30, 100]));
        let mut edits: Vec<Edit> = Vec::new();
        let mut number = rng.below(2000);
        for _ in 0..rng.below(700) {
            number += 1 + rng.below(gap);
            let row = if rng.below(100) < removed_percent { None } else { Some(rng.bytes(len)) };
            edits.push((format!("{number:06}").into_bytes(), row));
        }

        let mut reported = Vec::new();
        edit_sorted(&mut table, "index", &edits, &mut |(key, _), old| {
            reported.push((key.clone(), old.map(<[u8]>::to_vec)));
            Ok(())
        })
        .unwrap();

        let make = |(key, row): Edit| match row {
            Some(row) => (key.clone(), model.insert(key, row)),
            None => (key.clone(), model.remove(&key)),
        };
        assert_eq!(reported, edits.into_iter().map(make).collect::<Vec<_>>());
        let rows = table.iter().unwrap().map(Result::unwrap);
        assert!(rows.map(|(key, row)| (key.value().to_vec(), row.value().to_vec())).eq(model.clone()));
        drop(table);
        txn.commit().unwrap();
    }
}

/// Successive numbers lie far apart.
fn name(nth: i64) -> String {
    format!("/{}/{nth:06}", nth % 10)
}

fn with_history(db: Db) -> Db {
    let policy = HistoryPolicy::new(Duration::from_secs(3600));
    db.set_kept(Some(&KeptHistory::with_policy(None, policy, Revision(0)))).unwrap();
    db.set_compression(true).unwrap();
    db
}

/// `KEYS` keys of one lease, at the revisions from 2 on.
fn filled(keeps_history: bool) -> Db {
    let db = new_db(&MemoryDisk::new());
    let db = if keeps_history { with_history(db) } else { db };
    let mut puts = memtable(1, -1, (0..KEYS).map(|nth| put(&name(nth), nth + 2, "value")).collect());
    (0..KEYS).for_each(|nth| puts.set_lease_key(LEASE, &name(nth).into(), true));
    db.flush(&puts, Garbage::Drop).unwrap();
    db
}

/// Flushes the deletion of every `step`th key, and returns the visited rows for each.
fn delete(db: &Db, step: usize) -> usize {
    let keys: Vec<_> = (0..KEYS).step_by(step).map(name).collect();
    let mut deletions = memtable(2, -1, keys.iter().zip(KEYS + 2..).map(|(key, main)| tombstone(key, main)).collect());
    keys.iter().for_each(|key| deletions.set_lease_key(LEASE, &key.clone().into(), false));
    visits::count(|| db.flush(&deletions, Garbage::Drop).unwrap()).1 / keys.len()
}

// A descent of a tree counts as 12 rows.

#[test]
fn the_flush_of_a_large_deletion_makes_no_descent_for_each_key() {
    let rows = delete(&filled(false), 1);
    assert!((1..8).contains(&rows), "{rows}");
}

#[test]
fn the_flush_of_scattered_keys_does_not_pass_the_rows_between_them() {
    let rows = delete(&filled(false), 101);
    assert!((1..50).contains(&rows), "{rows}");
}

#[test]
fn a_sweep_of_many_keys_makes_no_descent_for_each() {
    for keeps_history in [false, true] {
        let db = filled(keeps_history);
        delete(&db, 1);
        let last = 2 * KEYS + 2;
        db.flush(&memtable(3, last, vec![put("last", last, "value")]), Garbage::Leave).unwrap();

        let ((), rows) = visits::count(|| (0..2).for_each(|_| _ = db.sweep(Revision(last), 100_000, None).unwrap()));
        let reader = db.reader().unwrap();
        assert_eq!(reader.partition_rows(), (1, if keeps_history { KEYS as u64 } else { 0 }));
        assert!((1..18).contains(&(rows / KEYS as usize)), "{rows}");
    }
}

#[test]
fn the_keys_of_a_large_lease_are_looked_up_with_one_cursor() {
    let sources = Sources::of_db(filled(false).reader().unwrap());
    let mut keys = 0;
    let ((), rows) = visits::count(|| sources.visit_lease_versions(LEASE, &mut |_| keys += 1).unwrap());
    assert_eq!(keys, KEYS);
    assert!((KEYS as usize..KEYS as usize + 100).contains(&rows), "{rows}");
}
