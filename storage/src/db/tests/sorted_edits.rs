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

        let ((), rows) = visits::count(|| (0..2).for_each(|_| _ = db.sweep(Revision(last), 100_000).unwrap()));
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

#[test]
fn a_beginning_is_found_in_every_form_of_a_value_and_ruled_out_in_most_others() {
    let prefix = b"k8s:enc:";
    let mut rng = Rng::new(1);
    let bodies = [Vec::new(), rng.bytes(100), rng.bytes(9000), vec![b'x'; 9000]];
    let beginnings: [&[u8]; 4] = [prefix, b"k8s\x00\n\x09\n\x02v1\x12\x03Pod", b"{\"apiVersion\":\"", b"k8s:end:"];
    let values: Vec<_> =
        beginnings.iter().flat_map(|first| bodies.iter().map(|body| [*first, body].concat())).collect();

    let db = new_db(&MemoryDisk::new());
    db.set_compression(true).unwrap();
    let puts: Vec<_> = values.iter().zip(2..).map(|(value, main)| put(&name(main), main, value.clone())).collect();
    let changes: Vec<_> = puts.iter().map(|change| (change.at, change.key.clone())).collect();
    db.flush(&memtable(1, -1, puts), Garbage::Drop).unwrap();

    let reader = db.reader().unwrap();
    let expected: Vec<_> = values.iter().map(|value| value.starts_with(prefix)).collect();
    assert_eq!(reader.may_begin_with(&changes, prefix), expected);
    assert_eq!(reader.may_begin_with(&[(at(99, 0), name(2).into())], prefix), [true], "an unknown change may");
}

#[test]
fn the_beginning_of_a_delta_is_that_of_its_own_version() {
    let body = Rng::new(1).bytes(2000);
    let beginnings = ["{plain}:", "{plain}:", "k8s:enc:", "k8s:enc:", "k8s:enc:", "", "{plain}:", "{plain}:"];
    let version = |(first, version): (&&str, i64)| {
        let value = [first.as_bytes(), &body].concat().into();
        let kind = ChangeKind::Put { create: Revision(2), version, lease: 0, value };
        Change { key: "key".into(), at: at(version + 1, 0), kind }
    };
    let puts: Vec<_> = beginnings.iter().zip(1..).map(version).collect();
    let changes: Vec<_> = puts.iter().map(|change| (change.at, change.key.clone())).collect();

    let db = with_history(new_db(&MemoryDisk::new()));
    db.flush(&memtable(1, 9, puts), Garbage::Drop).unwrap();
    (0..2).for_each(|_| _ = db.sweep(Revision(9), 100).unwrap());

    let reader = db.reader().unwrap();
    assert!((2..9).all(|main| reader.encoding_at(at(main, 0)).unwrap().unwrap().next.is_some()));
    // The sixth version copies from the middle of the next, so only decoding would rule it out.
    assert_eq!(reader.may_begin_with(&changes, b"k8s:enc:"), [false, false, true, true, true, true, false, false]);
}
