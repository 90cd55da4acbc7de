//! Mixtures of two moments of one directory, as copying leaves them: each is whole or refused, and no start harms it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use kit::Rng;
use storage::fs::{FileSystem, OpenMode, SimFs};

use super::faults::files_below;
use super::ledger::Ledger;
use super::store::{Role, Store, data_dir};

type Files = BTreeMap<PathBuf, Vec<u8>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mixture {
    /// The second pass deletes nothing.
    TwoPasses,
    SomeLeftovers,
    /// The second pass has stopped within a value file.
    Interrupted,
    OldOverNew,
    /// Each file is of either moment.
    Shuffled,
}

#[test]
fn a_mixed_directory_of_a_single_node_is_whole_or_refused() {
    try_mixtures(Role::Single);
}

#[test]
fn a_mixed_directory_of_a_member_is_whole_or_refused() {
    try_mixtures(Role::Member);
}

#[test]
fn a_stale_segment_without_its_value_file_is_refused() {
    let rng = &mut Rng::new(kit::seed());
    let (copies, ledgers) = live(Role::Single, rng);
    let mut starts = Vec::new();
    for old in &copies {
        let both = Mixture::TwoPasses.of(old, copies.last().unwrap(), rng);
        let files = both.clone().into_iter().filter(|(path, _)| !has_twin(&both, path)).collect();
        starts.push(start(Role::Single, &files, &ledgers, rng));
    }
    assert!(starts.contains(&Start::Refused), "{starts:?}");
}

#[derive(Debug, PartialEq, Eq)]
enum Start {
    Whole,
    Refused,
}

fn try_mixtures(role: Role) {
    use Mixture::*;

    let mut twins = 0;
    for scenario in 0..kit::size(1, 8, 60) {
        let rng = &mut Rng::new(kit::seed() << 32 | scenario);
        let (copies, ledgers) = live(role, rng);
        let (new, older) = copies.split_last().unwrap();

        for (moment, old) in older.iter().enumerate() {
            for mixture in [TwoPasses, SomeLeftovers, Interrupted, OldOverNew, Shuffled] {
                println!("history {scenario}, moment {moment}: {mixture:?}");
                let files = mixture.of(old, new, rng);
                twins += files.keys().filter(|path| has_twin(&files, path)).count();

                let is_complete = matches!(mixture, TwoPasses | SomeLeftovers);
                let candidates = if is_complete { &ledgers[ledgers.len() - 1..] } else { &ledgers };
                let start = start(role, &files, candidates, rng);
                // A member cannot pass a gap in Raft's log.
                assert!(start == Start::Whole || !is_complete || matches!(role, Role::Member));
            }
        }
    }
    assert!(twins > 0, "no mixture has a value file beside its segment");
}

/// The directory at some moments, and the ledger after each write.
fn live(role: Role, rng: &mut Rng) -> (Vec<Files>, Vec<Ledger>) {
    let disk = SimFs::new();
    let store = Store::create(role, &disk);
    let mut ledger = Ledger::new(&store);
    ledger.remember_revision();
    let mut ledgers = Vec::new();
    let mut copies = Vec::new();

    for _ in 0..4 {
        for _ in 0..12 + rng.below(12) {
            ledger.write_large(&store, rng, 1);
            ledgers.push(ledger.clone());
        }
        store.keyspace.maintenance().look_after_files();
        copies.push(files_of(&disk.restart()));

        for _ in 0..3 {
            ledger.write_large(&store, rng, 1);
            ledgers.push(ledger.clone());
        }
        store.keyspace.flush().unwrap();
    }
    copies.push(files_of(&store.close()));
    (copies, ledgers)
}

fn has_twin(files: &Files, path: &std::path::Path) -> bool {
    path.extension().is_some_and(|extension| extension == "val") && files.contains_key(&path.with_extension("seg"))
}

impl Mixture {
    fn of(self, old: &Files, new: &Files, rng: &mut Rng) -> Files {
        let mut files = Files::new();
        for path in old.keys().chain(new.keys()).collect::<BTreeSet<_>>() {
            let chosen = match self {
                Mixture::SomeLeftovers if rng.chance(50) => new.get(path),
                Mixture::TwoPasses | Mixture::SomeLeftovers | Mixture::Interrupted => new.get(path).or(old.get(path)),
                Mixture::OldOverNew => old.get(path).or(new.get(path)),
                Mixture::Shuffled if rng.chance(30) => old.get(path),
                Mixture::Shuffled => new.get(path),
            };
            files.extend(chosen.map(|bytes| (path.clone(), bytes.clone())));
        }

        if self == Mixture::Interrupted
            && let Some(path) = files.keys().find(|path| has_twin(&files, path)).cloned()
        {
            let bytes = files.get_mut(&path).unwrap();
            bytes.truncate(rng.below(bytes.len()));
        }
        files
    }
}

/// A refused start must leave every file as it was.
fn start(role: Role, files: &Files, candidates: &[Ledger], rng: &mut Rng) -> Start {
    let disk = SimFs::new();
    for (path, bytes) in files {
        disk.create_dir(path.parent().unwrap()).unwrap();
        disk.open(path, OpenMode::CreateNew).unwrap().write_at(0, bytes).unwrap();
    }

    let mut store = match Store::start(role, &disk) {
        Ok(store) => store,
        Err(refusal) => {
            println!("{refusal}");
            let left = files_of(&disk);
            let changed: Vec<_> = files.keys().filter(|path| left.get(*path) != files.get(*path)).collect();
            assert!(changed.is_empty(), "{changed:?}");
            return Start::Refused;
        }
    };

    let revision = store.keyspace.revision();
    let mut ledger = candidates.iter().find(|ledger| ledger.revision() == revision).expect("a lost write").clone();

    for _ in 0..2 {
        ledger.read(&store).unwrap();
        assert_eq!(ledger.last_refusal, None);
        ledger.write_large(&store, rng, 10);
        store = Store::start(role, &store.close()).unwrap();
    }
    ledger.read(&store).unwrap();
    assert_eq!(ledger.last_refusal, None);
    Start::Whole
}

fn files_of(disk: &SimFs) -> Files {
    files_below(disk, data_dir()).into_iter().map(|path| (path.clone(), disk.contents(&path).unwrap())).collect()
}
