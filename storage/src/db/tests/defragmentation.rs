//! A defragmented database file has the same rows at the same position, whatever is flushed while it is written.

use super::build::everything;
use super::model::Model;
use super::*;
use crate::fs::SimFs;

/// Small, and so are the steps.
const SMALL_CACHE_BYTES: usize = 32 << 10;

fn new_db_on(fs: &Arc<dyn FileSystem>, cache_bytes: usize) -> Db {
    fs.create_dir(&PathBuf::from("/data")).unwrap();
    Db::create(fs, &path(), cache_bytes).unwrap()
}

/// Steps until it has caught up; answers the rows visited.
fn catch_up(rewrite: &mut Defragmentation) -> u64 {
    let mut visited = 0;
    while let DefragmentationStep::Went(rows) = rewrite.step().unwrap() {
        visited += rows;
    }
    visited
}

#[test]
fn a_large_db_is_copied_in_steps_and_takes_less() {
    let fs: Arc<dyn FileSystem> = Arc::new(SimFs::new());
    let db = Arc::new(new_db_on(&fs, CACHE_BYTES));
    let value = |main: i64| vec![main.to_be_bytes()[7]; 3000];
    for step in 0..12 {
        let first = 2 + 1000 * step;
        // The second half overwrites the first.
        let key = |main: i64| format!("key {:05}", (main * 7) % 6000);
        let changes = (first..first + 1000).map(|main| put(&key(main), main, value(main))).collect();
        db.flush(&memtable(step.cast_unsigned() + 1, -1, changes), Garbage::Drop).unwrap();
    }
    db.flush(
        &MemtableData {
            applied: Applied { revision: Revision(12_001), ..memtable(13, 12_001, Vec::new()).applied },
            ..MemtableData::default()
        },
        Garbage::Drop,
    )
    .unwrap();
    while !db.sweep(Revision(12_001), 1000, None).unwrap().done {}
    let (before, expected, room) = (db.size_bytes(), db.bytes_if_defragmented(), db.space_to_defragment());
    let mut rewrite = Defragmentation::begin(&db).unwrap();
    let visited = catch_up(&mut rewrite);
    let copy = rewrite.finish().unwrap();
    let after = copy.size_bytes();
    println!("{visited} rows, {before} bytes before, {after} after, {expected} expected, {room} reserved");
    assert_eq!(visited, 12_000);
    assert!(after * 3 / 2 < before && after < room && expected < before);
    copy.reader().unwrap().verify().unwrap();
}

#[test]
fn no_failed_sync_of_the_copy_goes_unnoticed() {
    use crate::fs::sim::{Fault, FaultKind, Op};

    for nth in 1.. {
        let disk = SimFs::new();
        let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
        let db = Arc::new(new_db_on(&fs, CACHE_BYTES));
        db.flush(&memtable(1, -1, vec![put("key", 2, vec![1])]), Garbage::Drop).unwrap();

        disk.inject(Fault::new(FaultKind::Io, nth).on(Op::Sync));
        let copy = Defragmentation::begin(&db).and_then(|mut rewrite| {
            while rewrite.step()? != DefragmentationStep::CaughtUp {}
            rewrite.finish()
        });

        assert_eq!(copy.is_err(), disk.has_failed(), "sync {nth}");
        if copy.is_ok() {
            return assert!(nth > 3);
        }
    }
}

/// `.ci/run quick` does without them.
mod slow {
    use super::*;

    #[test]
    fn a_defragmentation_between_random_flushes_copies_every_row() {
        let (mut defragmentations, mut flushes_meanwhile, mut visited, mut answers) = (0, 0, 0, 0);
        for seed in 0..40 {
            let fs: Arc<dyn FileSystem> = Arc::new(SimFs::new());
            let mut db = Arc::new(new_db_on(&fs, SMALL_CACHE_BYTES));
            db.set_compression(seed % 4 < 2).unwrap();
            let mut model = Model::new(1000 + seed);
            for _ in 0..6 {
                for _ in 0..3 {
                    let memtable = model.memtable();
                    db.flush(&memtable, Garbage::Drop).unwrap();
                }
                if model.rng.below(2) == 0 {
                    model.sweep(&db);
                }
                let mut rewrite = Defragmentation::begin(&db).unwrap();
                let mut flushes = model.rng.below(6);
                loop {
                    let step = rewrite.step().unwrap();
                    if flushes > 0 && model.rng.below(2) == 0 {
                        let memtable = model.memtable_kept();
                        db.flush(&memtable, Garbage::Leave).unwrap();
                        flushes -= 1;
                        flushes_meanwhile += 1;
                        continue;
                    }
                    match step {
                        DefragmentationStep::Went(rows) => visited += rows,
                        DefragmentationStep::CaughtUp => break,
                    }
                }
                let mut copy = rewrite.finish().unwrap();
                let before = db.reader().unwrap();
                copy.take_name_of(&db).unwrap();
                assert_eq!(everything(&copy.reader().unwrap()), everything(&before));
                // Who reads from the old one goes on reading.
                before.verify().unwrap();
                assert!(!db.is_unused());
                drop(before);
                assert!(db.is_unused());
                db.refuse_changes();
                db = Arc::new(copy);
                defragmentations += 1;
                if model.rng.below(3) == 0 {
                    db.halt();
                    db = Arc::new(Db::open(&fs, &path(), SMALL_CACHE_BYTES).unwrap());
                }
                answers += model.check(&db);
            }
        }
        println!(
            "{defragmentations} rewrites, {flushes_meanwhile} flushes meanwhile, {visited} rows visited, {answers} answers"
        );
        assert!(defragmentations == 240 && flushes_meanwhile >= 200 && visited >= 10_000 && answers >= 3000);
    }
}
