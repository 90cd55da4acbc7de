//! Questions about the whole store: the space of old versions, and the records of HashKV.

use std::collections::BTreeSet;

use super::*;
use crate::fs::sim::Prng;
use crate::testing::visits;

const VALUE_BYTES: u64 = 100_000;

fn values(bytes: u64) -> u64 {
    (bytes + VALUE_BYTES / 2) / VALUE_BYTES
}

/// The old and the compacted versions as numbers of values. Asking must neither flush nor visit a row.
fn old_values(keyspace: &Keyspace) -> (u64, u64) {
    let flushed = || keyspace.inner.shared.view().sources.db.applied();
    let before = flushed();
    let (space, rows) = visits::count(|| keyspace.maintenance().space_by_kind());
    assert_eq!((rows, flushed()), (0, before));
    (values(space.old_bytes), values(space.compacted_bytes))
}

/// A store whose background work waits for `settle`.
fn open_by_turns() -> Keyspace {
    let tuning = Tuning { sweep_rows: 2..=2, by_turns: true };
    let options = Options { memtable_bytes: 16 << 20, tuning, ..small() };
    Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap()
}

/// Flushes, and does all other background work. Calls `after` with the name of each task.
fn settle(keyspace: &Keyspace, after: impl FnMut(&str)) {
    keyspace.hooks().freeze();
    std::iter::from_fn(|| keyspace.hooks().give_turn()).for_each(after);
}

#[test]
fn the_space_of_old_versions_is_known_without_a_flush_or_a_walk() {
    let keyspace = open_by_turns();
    let mut rng = kit::Rng::new(1);
    let mut write = |name| keyspace.put(put(name, rng.bytes(VALUE_BYTES as usize))).wait().unwrap().revision;
    for name in ["a", "a", "b", "c"] {
        write(name);
    }
    assert_eq!(old_values(&keyspace), (1, 0));
    settle(&keyspace, |_| {});
    assert_eq!(old_values(&keyspace), (1, 0));

    let replaced_at = write("b");
    keyspace.delete_range(DeleteRange { range: KeyRange::all(), prev_kv: false }).wait().unwrap();
    assert_eq!(old_values(&keyspace), (5, 0));

    keyspace.compact(replaced_at).wait().unwrap();
    assert_eq!(old_values(&keyspace), (3, 2));
    settle(&keyspace, |_| {});
    assert_eq!(old_values(&keyspace), (3, 0));
}

#[test]
fn compacted_versions_are_live_at_no_step_of_the_background_work() {
    for (keeps_history, is_flushed_first) in [(true, true), (true, false), (false, true), (false, false)] {
        let keyspace = open_by_turns();
        let check = |task: &str| {
            let space = keyspace.maintenance().space_by_kind();
            let live = space.used_bytes.saturating_sub(space.history_bytes + space.compacted_bytes);
            // Live data is an upper bound, and has the unused ends of all pages.
            assert_eq!((live / VALUE_BYTES, space.old_bytes / VALUE_BYTES), (2, 0), "after the {task}: {space:?}");
        };

        keyspace.keep_history(keeps_history.then(|| HistoryPolicy::new(Duration::from_secs(3600)))).unwrap();
        settle(&keyspace, |_| {});
        let mut rng = kit::Rng::new(1);
        for name in ["junk/0", "junk/1", "junk/2", "junk/3", "junk/4", "kept/0", "kept/1"] {
            keyspace.put(put(name, rng.bytes(VALUE_BYTES as usize))).wait().unwrap();
        }
        keyspace.delete_range(DeleteRange { range: KeyRange::prefix(key("junk/")), prev_kv: false }).wait().unwrap();
        if is_flushed_first {
            settle(&keyspace, |_| {});
        }

        keyspace.compact(keyspace.revision()).wait().unwrap();
        check("compaction");
        settle(&keyspace, check);
        let space = keyspace.maintenance().space_by_kind();
        let kept = if keeps_history { 5 } else { 0 };
        assert_eq!((values(space.history_bytes), values(space.compacted_bytes)), (kept, 0));

        keyspace.forget(KeyRange::prefix(key("junk/")), keyspace.revision()).wait().unwrap();
        settle(&keyspace, check);
        assert_eq!(values(keyspace.maintenance().space_by_kind().history_bytes), 0);
    }
}

#[test]
fn many_small_versions_leave_the_live_data_an_upper_bound() {
    let keyspace = open_by_turns();
    keyspace.keep_history(Some(HistoryPolicy::new(Duration::from_secs(3600)))).unwrap();
    let live_max = || {
        settle(&keyspace, |_| {});
        let space = keyspace.maintenance().space_by_kind();
        space.used_bytes - space.old_bytes - space.history_bytes
    };
    let write_all = || {
        let puts = (0..20).map(|nth| put(&format!("key/{nth}"), vec![7; 20]));
        keyspace.txn(puts.fold(Txn::new(), Txn::then)).wait().unwrap();
        live_max()
    };

    let live = write_all();
    for _ in 0..12 {
        assert!(write_all() >= live);
    }
    keyspace.compact(keyspace.revision()).wait().unwrap();
    assert!(live_max() >= live);
}

/// The bytes of the old versions, by a flush and a walk of all changes.
fn counted_old_bytes(keyspace: &Keyspace) -> u64 {
    // The walk leaves out the deletions of the newest revision.
    keyspace.put(put(&format!("new at {}", keyspace.revision().0), Vec::new())).wait().unwrap();
    keyspace.flush().unwrap();
    let mut behind = Revision::FIRST;
    let mut bytes = 0;
    while behind < keyspace.revision() {
        let (more, reached) = keyspace.maintenance().bytes_replaced(behind, keyspace.revision()).unwrap();
        assert!(reached > behind);
        bytes += more;
        behind = reached;
    }
    bytes
}

#[test]
fn the_bounds_hold_for_a_mix_of_compressible_and_random_values() {
    for (deleted, overwritten) in [("text/", "noise/"), ("noise/", "text/"), ("small/", "small/")] {
        let options = Options { memtable_bytes: 16 << 20, memtable_changes: 10_000, ..small() };
        let keyspace = Keyspace::open(&dir(), options, Machine::new(1).environment()).unwrap();
        keyspace.compress_values(true).unwrap();
        let mut rng = kit::Rng::new(1);
        let mut fill = |prefix: &str| {
            for nth in 0..40 {
                let value = match prefix {
                    "text/" => format!("line {nth:04} ").repeat(1000).into_bytes(),
                    "noise/" => rng.bytes(10_000),
                    _ => rng.bytes(20),
                };
                keyspace.put(put(&format!("{prefix}{nth}"), value)).wait().unwrap();
            }
        };
        // Background work only shrinks the old versions, so each figure is read in the order that allows for it.
        let check = || {
            let used = || keyspace.maintenance().space_use().used_bytes;
            let live_max = used() - keyspace.maintenance().space_by_kind().old_bytes;
            assert!(!keyspace.maintenance().space_by_kind().is_all_live);

            let old = counted_old_bytes(&keyspace);
            let live = used().saturating_sub(old);
            assert!(live <= live_max + live / 20, "{live} are live, not at most {live_max}, without {deleted}");
            let old_min = keyspace.maintenance().space_by_kind().old_bytes;
            assert!((1..=old).contains(&old_min), "{old} are old, not at least {old_min}, without {deleted}");
        };

        ["text/", "noise/", "small/"].into_iter().for_each(&mut fill);
        keyspace.flush().unwrap();
        assert!(keyspace.maintenance().space_by_kind().is_all_live);

        keyspace.delete_range(DeleteRange { range: KeyRange::prefix(key(deleted)), prev_kv: false }).wait().unwrap();
        check();
        fill(overwritten);
        fill(overwritten);
        check();
    }
}

/// The revision pairs of the hashed records, in order.
fn hashed(keyspace: &Keyspace, revision: Revision, compacted: Revision) -> Result<Vec<RevisionPair>, Error> {
    let number = |bytes: &[u8]| i64::from_be_bytes(*bytes.first_chunk().unwrap());
    let pair = |record: &&[u8]| RevisionPair { main: Revision(number(record)), sub: number(&record[9..]) };
    let mut pairs = Vec::new();
    let mut prepend = |records: &[&[u8]]| drop(pairs.splice(..0, records.iter().map(pair)));
    keyspace.server().hashed_records(revision, compacted, None, &ToTheEnd, &mut prepend)?;
    Ok(pairs)
}

fn seen_at(changes: &[Arc<Change>], revision: Revision) -> BTreeSet<RevisionPair> {
    let earlier = changes.iter().filter(|change| change.at.main <= revision);
    let newest: std::collections::HashMap<_, _> = earlier.map(|change| (&change.key, change)).collect();
    newest.values().filter(|change| !change.is_tombstone()).map(|change| change.at).collect()
}

#[test]
fn the_hashed_records_are_the_uncompacted_changes_and_the_older_puts_that_a_read_sees() {
    for seed in seeds(4) {
        let keyspace = Machine::new(seed).open().unwrap();
        let mut rng = Prng::new(seed);
        let mut changes = Vec::new();
        let mut compacted = Revision(-1);
        for _ in 0..6 {
            let from = keyspace.revision().next();
            for _ in 0..60 {
                let value = vec![b'v'; [5, 100, 6000][rng.below(3) as usize]];
                keyspace.put(put(&format!("key {}", rng.below(30)), value)).wait().unwrap();
                let range = if rng.below(20) == 0 { KeyRange::all() } else { KeyRange::prefix(key("key 1")) };
                keyspace.delete_range(DeleteRange { range, prev_kv: false }).wait().unwrap();
            }
            changes.extend(history(&keyspace, from.0));
            let outdated = std::mem::replace(&mut compacted, Revision(from.0 + rng.below(40) as i64));
            keyspace.compact(compacted).wait().unwrap();
            assert!(matches!(hashed(&keyspace, keyspace.revision(), outdated), Err(Error::Compacted { .. })));

            for revision in (compacted.0..=keyspace.revision().0).map(Revision) {
                let mut seen = seen_at(&changes, revision);
                if seen.is_empty() {
                    seen = seen_at(&changes, compacted);
                }
                let pairs = changes.iter().map(|change| change.at).filter(|at| at.main <= revision);
                let expected: Vec<_> = pairs.filter(|at| at.main > compacted || seen.contains(at)).collect();
                assert_eq!(hashed(&keyspace, revision, compacted), Ok(expected), "at {revision}");
            }
        }
    }
}
