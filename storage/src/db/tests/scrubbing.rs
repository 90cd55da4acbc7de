//! A scrub in steps: no false alarm whatever goes on between them, and no corruption that changes an answer is passed
//! over.

use super::build::{Row, everything, try_everything};
use super::model::Model;
use super::*;
use crate::db::file::errors::InTable;
use crate::db::file::panics::catch_redb_panic;
use crate::fs::SimFs;
use crate::fs::sim::Prng;

const SMALL_CACHE_BYTES: usize = 32 << 10;

fn new_db_on(disk: &SimFs) -> Db {
    let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
    fs.create_dir(&PathBuf::from("/data")).unwrap();
    Db::create(&fs, &path(), SMALL_CACHE_BYTES).unwrap()
}

#[test]
fn no_false_alarm_among_random_flushes_sweeps_and_rewrites() {
    let (mut scrubs, mut rows, mut between, mut across, mut swept, mut defragmentations) = (0, 0, 0, 0, 0, 0);
    for seed in 0..6 {
        let disk = SimFs::new();
        let mut db = Arc::new(new_db_on(&disk));
        db.set_compression(seed % 4 < 2).unwrap();
        let mut model = Model::new(2000 + seed);
        let mut changed = false;
        for _ in 0..400 {
            match model.rng.below(12) {
                0 => {
                    db.flush(&model.memtable(), Garbage::Drop).unwrap();
                    (between, changed) = (between + 1, true);
                }
                1 => {
                    let compacted = db.meta().applied.compacted;
                    swept += db.sweep(compacted, 1 + model.rng.below(50), None).unwrap().versions_dropped;
                    changed = true;
                }
                3 if model.rng.below(4) == 0 => {
                    db.set_compression(!db.reader().unwrap().compression().is_on).unwrap();
                    if db.meta().compression.has_backlog() {
                        db.recode(&db.plan_recode().unwrap()).unwrap();
                    }
                }
                2 if model.rng.below(4) == 0 => {
                    let mut rewrite = Defragmentation::begin(&db).unwrap();
                    loop {
                        let step = rewrite.step().unwrap();
                        if model.rng.below(3) == 0 {
                            db.scrub_step(300).unwrap();
                        }
                        if model.rng.below(8) == 0 {
                            db.flush(&model.memtable_kept(), Garbage::Leave).unwrap();
                        } else if step == DefragmentationStep::CaughtUp {
                            break;
                        }
                    }
                    let mut copy = rewrite.finish().unwrap();
                    copy.take_name_of(&db).unwrap();
                    db.refuse_changes();
                    db = Arc::new(copy);
                    defragmentations += 1;
                }
                _ => {
                    let did = db.scrub_step(*model.rng.pick(&[1, 300, 20_000])).unwrap();
                    assert_eq!(did.damage, []);
                    rows += did.rows;
                    if did.done {
                        scrubs += 1;
                        across += u64::from(changed);
                        changed = false;
                    }
                }
            }
        }
        db.reader().unwrap().verify().unwrap();
    }
    println!("{scrubs} scrubs, {across} of them across changes, {rows} rows");
    println!("{between} flushes, {swept} versions swept, {defragmentations} rewrites");
    assert!(swept >= 500 && scrubs >= 30 && across >= 20 && rows >= 3000 && between >= 150 && defragmentations >= 25);
}

/// What a scrub says of a file.
#[derive(Debug)]
enum Verdict {
    Sound,
    /// Rows that are altered and nothing else.
    Harmless(Vec<Error>),
    Final(Error),
}

/// Scrubs; `between` is done between two steps.
fn scrubbed(db: &Db, mut between: impl FnMut()) -> Verdict {
    let mut damage = Vec::new();
    loop {
        match db.scrub_step(5000) {
            Ok(did) => {
                damage.extend(did.damage);
                if did.done {
                    break;
                }
            }
            Err(error) => return Verdict::Final(error),
        }
        between();
    }
    if damage.is_empty() { Verdict::Sound } else { Verdict::Harmless(damage) }
}

/// Writes that go on meanwhile: they lie at the end of both tables.
struct Writes(i64);

impl Writes {
    const FIRST: i64 = 752;

    fn write(&mut self, db: &Db) {
        let step = self.0;
        self.0 += 1;
        let change = put(&format!("z {step:03}"), Writes::FIRST + step, vec![1; 100]);
        db.flush(&memtable(step.cast_unsigned() + 4, -1, vec![change]), Garbage::Drop).unwrap();
    }
}

/// Every row as it is iterated, and as it is looked up. `None` if a read fails or panics.
fn readable(disk: &MemoryDisk, rows: &Arc<Vec<Row>>) -> Option<Vec<Option<Vec<u8>>>> {
    let (fs, rows): (Arc<dyn FileSystem>, _) = (on(&disk.copy()), Arc::clone(rows));
    let read = move || {
        let reader = DbReader::of_file(&fs, &path(), SMALL_CACHE_BYTES)?;
        let mut found: Vec<_> = try_everything(&reader)?.1.into_iter().map(|(_, _, row)| Some(row)).collect();
        for (table, key, _) in rows.iter() {
            let row = reader.open_table(*table)?.get_owned(key.as_slice()).in_table(table.name())?;
            found.push(row.map(|row| row.value().to_vec()));
        }
        Ok::<_, Error>(found)
    };
    catch_redb_panic(read).ok()?.ok()
}

fn large_db(disk: &MemoryDisk) -> Db {
    let db = Db::create(&on(disk), &path(), SMALL_CACHE_BYTES).unwrap();
    for round in 0..3 {
        let first = 2 + 250 * round;
        let value = |n: i64| vec![n.to_be_bytes()[7]; if n % 3 == 0 { 300 } else { 20 }];
        let changes = (first..first + 250).map(|n| put(&format!("key {:04}", (n * 7) % 400), n, value(n)));
        db.flush(&memtable(round.cast_unsigned() + 1, -1, changes.collect()), Garbage::Drop).unwrap();
    }
    db
}

fn opened(disk: &MemoryDisk) -> Db {
    Db::open(&on(disk), &path(), SMALL_CACHE_BYTES).unwrap()
}

/// `.ci/run quick` does without them.
mod slow {
    use super::*;

    #[test]
    fn no_flipped_bit_that_changes_what_is_read_is_passed_over_while_writes_go_on() {
        let flips = kit::size(400, 3000, 3000);
        let (mut rng, mut kinds) = (Prng::new(11), BTreeMap::<&str, u64>::new());
        let sound = MemoryDisk::new();
        let db = large_db(&sound);
        let rows = Arc::new(everything(&db.reader().unwrap()).1);
        db.halt();
        drop(db);
        let answers = readable(&sound, &rows).unwrap();
        let image = sound.read(&path());
        let in_use: Vec<usize> =
            (0..image.len()).step_by(512).filter(|at| image[*at..*at + 512].iter().any(|b| *b != 0)).collect();
        // A commit that meets corruption before the scrub does ends in its own way: where writes go, there are none.
        let trial = sound.copy();
        let db = opened(&trial);
        let mut writes = Writes(0);
        (0..100).for_each(|_| writes.write(&db));
        let written = trial.touched(&path());
        let (mut changed, mut writes_made) = (0, 0);
        for flip in 0..flips {
            let disk = sound.copy();
            let bit = in_use[rng.below(in_use.len() as u64) as usize] as u64 * 8 + rng.below(512 * 8);
            let db = Arc::new(opened(&disk));
            disk.flip_bit(&path(), bit);
            let changes = readable(&disk, &rows).is_none_or(|found| found != answers);
            let writes_go_on = !written.contains(&(bit / 8 / 4096));
            let of_scrub = Arc::clone(&db);
            let verdict = catch_redb_panic(move || {
                let mut writes = Writes(0);
                (
                    scrubbed(&of_scrub, || {
                        if writes_go_on {
                            writes.write(&of_scrub)
                        }
                    }),
                    writes.0,
                )
            });
            writes_made += verdict.as_ref().map_or(0, |(_, writes)| *writes);
            let kind = match verdict.map(|(verdict, _)| verdict) {
                Err(_) => "a panic",
                Ok(Verdict::Sound) => "nothing",
                Ok(Verdict::Harmless(damage)) => {
                    let named = |error: &Error| matches!(error, Error::Corrupt { reason, .. } if reason.starts_with("the row "));
                    assert!(damage.iter().all(named), "{damage:?}");
                    "an altered row"
                }
                Ok(Verdict::Final(error)) if error.to_string().contains("page") => "a damaged page",
                Ok(Verdict::Final(_)) => "something else",
            };
            *kinds.entry(kind).or_default() += 1;
            changed += u64::from(changes);
            db.leak_database();
            assert!(!changes || kind != "nothing", "flip {flip}, bit {bit} is passed over");
        }
        println!("{flips} flips, {changed} change what is read, {writes_made} writes meanwhile, found by {kinds:?}");
        let found = |kind: &str| kinds.get(kind).copied().unwrap_or_default();
        assert!(changed >= flips / 2 && writes_made.cast_unsigned() >= flips);
        assert!(found("an altered row") >= flips / 10 && found("a damaged page") >= flips / 100, "{kinds:?}");
        assert_eq!(found("a panic"), 0);
    }
}
