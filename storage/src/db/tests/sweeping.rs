//! What a sweep costs: it follows what changed, not how much there is.

use super::*;

/// Changes of one memtable.
const PART: i64 = 1000;

/// Writes `live` keys and sweeps; then overwrites keys `superseded` times, all over the key space, and sweeps again.
/// Answers what that second sweep did.
fn sweep_after(disk: &MemoryDisk, live: i64, superseded: i64) -> SweepReport {
    let db = new_db(disk);
    let key = |number: i64| format!("key/{number:09}");
    let (mut position, mut revision) = (0, 1);
    let mut write = |compacted: i64, numbers: &mut dyn Iterator<Item = i64>| {
        let changes: Vec<Change> = numbers
            .map(|number| {
                revision += 1;
                put(&key(number), revision, "value")
            })
            .collect();
        position += 1;
        db.flush(&memtable(position, compacted, changes), Garbage::Drop).unwrap();
        revision
    };
    let mut newest = 1;
    for first in (0..live).step_by(PART as usize) {
        newest = write(1, &mut (first..live.min(first + PART)));
    }
    let all = |compacted: i64| {
        let mut sum = SweepReport::default();
        while !sum.done {
            let step = db.sweep(Revision(compacted), 700, None).unwrap();
            sum.rows_visited += step.rows_visited;
            sum.versions_dropped += step.versions_dropped;
            sum.done = step.done;
        }
        sum
    };
    assert_eq!(all(newest), SweepReport { rows_visited: live.unsigned_abs(), versions_dropped: 0, done: true });
    let untouched = newest;
    for first in (0..superseded).step_by(PART as usize) {
        newest = write(untouched, &mut (first..superseded.min(first + PART)).map(|turn| turn * 7919 % live));
    }
    all(newest)
}

#[test]
fn a_sweep_visits_what_changed_however_many_keys_there_are() {
    let superseded = 3000;
    for live in [300, 3000, 30_000] {
        let did = sweep_after(&MemoryDisk::new(), live, superseded);
        // The last row of the first sweep is visited again: it was written at the compacted revision.
        let expected = SweepReport {
            rows_visited: superseded.unsigned_abs() + 1,
            versions_dropped: superseded.unsigned_abs(),
            done: true,
        };
        assert_eq!(did, expected, "over {live} live keys");
    }
}

#[test]
fn a_sweep_that_has_got_there_left_nothing_behind() {
    for rows_max in 1..8 {
        let db = new_db(&MemoryDisk::new());
        db.flush(&memtable(1, -1, (2..8).map(|main| put("k", main, "v")).collect()), Garbage::Drop).unwrap();
        while db.swept() < Revision(7) {
            db.sweep(Revision(7), rows_max, None).unwrap();
        }
        let left: Vec<i64> = versions(&db.reader().unwrap()).into_iter().map(|(_, at)| at.main.0).collect();
        assert_eq!(left, [7], "{rows_max} rows a step");
    }
}

#[test]
fn a_step_visits_as_many_rows_as_it_may_and_the_rest_of_a_revision() {
    let db = new_db(&MemoryDisk::new());
    let change = |main, sub| Change {
        at: RevisionPair { main: Revision(main), sub },
        ..put(&format!("{main}/{sub}"), main, "v")
    };
    let changes = (2..8).flat_map(|main| (0..3).map(move |sub| change(main, sub))).collect();
    db.flush(&memtable(1, -1, changes), Garbage::Drop).unwrap();
    let visited: Vec<u64> = (0..4).map(|_| db.sweep(Revision(7), 4, None).unwrap().rows_visited).collect();
    // Two revisions, two, and the last two: that of the compacted revision is not left alone, and visited again each
    // time.
    assert_eq!(visited, [6, 6, 6, 3]);
}

/// A database file with 1,000 revisions of one to five changes, among them deletions.
fn scattered(value_len: usize) -> Db {
    let mut rng = Rng::new(1);
    let mut changes = Vec::new();
    for main in 2..1002 {
        let first = rng.below(500);
        for sub in 0..=main % 5 {
            let key = format!("key {first} {sub}");
            let change = if rng.below(5) == 0 { tombstone(&key, main) } else { put(&key, main, vec![7; value_len]) };
            changes.push(Change { at: at(main, sub), ..change });
        }
    }

    let db = new_db(&MemoryDisk::new());
    db.flush(&memtable(1, -1, changes), Garbage::Leave).unwrap();
    db
}

/// The report and the cursor of each step up to `compacted`.
fn steps(db: &Db, compacted: i64, rows_max: usize) -> Vec<(SweepReport, Revision)> {
    let mut steps: Vec<(SweepReport, Revision)> = Vec::new();
    while steps.last().is_none_or(|(report, _)| !report.done) {
        steps.push((db.sweep(Revision(compacted), rows_max, None).unwrap(), db.swept()));
    }
    steps
}

#[test]
fn a_list_from_the_index_gives_the_steps_of_a_walk() {
    // With 1,500 rows, the first step would end just before revision 502.
    for rows_max in [500, 501, 1497, 1500, 1501, 5000] {
        let [walked, listed] = [100, 3000].map(scattered);
        for compacted in [502, 1001] {
            assert_eq!(steps(&listed, compacted, rows_max), steps(&walked, compacted, rows_max), "{rows_max} rows");
            assert_eq!(versions(&listed.reader().unwrap()), versions(&walked.reader().unwrap()), "{rows_max} rows");
        }
    }
}

#[test]
fn a_corrupt_row_of_another_key_does_not_stop_a_step_that_would_list() {
    let [intact, corrupt] = [3000, 3000].map(scattered);
    let row_key = layout::index_key_of(b"other", at(1, 0));
    let spoil = |txn: &DbTxn<'_>, meta: &Meta| {
        txn.redb.open_table(TableId::Index.definition()).unwrap().insert(row_key.as_slice(), &[0; 9][..]).unwrap();
        Ok((*meta, ()))
    };
    corrupt.commit(spoil).unwrap();

    assert_eq!(steps(&corrupt, 1001, 1000), steps(&intact, 1001, 1000));
}
