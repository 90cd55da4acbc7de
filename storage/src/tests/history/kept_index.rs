//! The rows of kept history leave `index`: on a compaction, in a file without the table, and through power cuts.

use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;
use std::path::Path;

use super::*;
use crate::db::copy::transfer::{self, StatePieces};
use crate::fs::FileSystem;
use crate::fs::sim::{CrashStyle, Prng};
use crate::tests::damage::salvaging::{everything, out, salvaged};

const LIVING: u64 = 20;

fn open(machine: &Machine) -> Keyspace {
    let tuning = Tuning { sweep_rows: 100..=100, by_turns: true };
    let options = Options { memtable_bytes: 64 << 20, memtable_changes: 100_000, cache_bytes: 0, tuning, ..small() };
    Keyspace::open(&dir(), options, machine.environment()).unwrap()
}

fn settle(keyspace: &Keyspace) {
    keyspace.hooks().freeze();
    while keyspace.hooks().give_turn().is_some() {}
}

fn compact(keyspace: &Keyspace) {
    keyspace.compact(keyspace.revision().0).wait().unwrap();
    settle(keyspace);
}

/// A compacted store with kept history. Its living keys have `versions` each, and lie among `deleted` others.
/// From 16 versions on, a living key has a second row.
fn aged(deleted: u64, versions: u64) -> (Machine, Keyspace) {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    keyspace.keep_history(Some(HistoryPolicy::new(Duration::from_secs(3600)))).unwrap();
    settle(&keyspace);

    let mut rng = Prng::new(1);
    for version in 0..versions {
        let puts = (0..LIVING).map(|nth| put(&format!("job/{nth:02}"), format!("version {version}")));
        keyspace.txn(puts.fold(Txn::new(), Txn::then)).wait().unwrap();
    }
    for _ in 0..deleted / 20 {
        let names: Vec<_> = (0..20).map(|_| format!("job/{:02}/{:x}", rng.below(LIVING), rng.next_u64())).collect();
        keyspace.txn(names.iter().map(|name| put(name, "done")).fold(Txn::new(), Txn::then)).wait().unwrap();
        keyspace.txn(names.iter().map(|name| delete(name)).fold(Txn::new(), Txn::then)).wait().unwrap();
    }
    compact(&keyspace);
    (machine, keyspace)
}

/// Replaces the database file of a closed store by one with all rows in `index`, as a member receives it.
fn unmove_rows(machine: &Machine) {
    let (fs, file, received) = (disk_of(machine), dir().join("base.redb"), dir().join("base.new"));
    let chunks = StatePieces::new(db::DbReader::of_file(&fs, &file, 1 << 20).unwrap().into());
    transfer::receive(&fs, &received, 1 << 20, chunks).unwrap();
    fs.rename(&received, &file).unwrap();
    fs.sync_dir(&dir()).unwrap();
}

/// The rows in `index` and in `kept_index`.
fn rows(keyspace: &Keyspace) -> (u64, u64) {
    keyspace.inner.shared.view().sources.db.partition_rows()
}

/// Every version that kept history shows.
fn kept_versions(keyspace: &Keyspace) -> Result<BTreeMap<RevisionPair, KeyValue>, Error> {
    let view = keyspace.history();
    let all = view.places(&KeyRange::all(), &|_| true, (Unbounded, Unbounded), false, usize::MAX, &ToTheEnd)?;
    all.into_iter().map(|(at, key)| Ok((at, view.fetch(&view.get(&key, at)?.unwrap())?))).collect()
}

fn disk_of(machine: &Machine) -> Arc<dyn FileSystem> {
    Arc::new(machine.disk.clone())
}

/// Calls `check` with the disk after a power cut at each of about 40 moments of `work`.
fn with_power_cuts(machine: &Machine, work: impl FnOnce(), check: impl Fn(&Machine)) {
    machine.disk.record();
    work();
    let tape = machine.disk.take_tape().unwrap();
    let mut player = tape.play();
    for step in (1..=tape.steps().len()).step_by(tape.steps().len() / 40 + 1) {
        player.advance_to(step);
        check(&Machine { disk: player.crash(CrashStyle::Sectors, step as u64), ..machine.clone() });
    }
}

#[test]
fn a_call_about_the_present_reads_no_page_of_kept_history() {
    let bytes_read = |(_machine, keyspace): (Machine, Keyspace)| {
        let jobs = RangeRequest::new(KeyRange::prefix(key("job/")));
        let calls: [&dyn Fn(); 7] = [
            &|| assert_eq!(keyspace.range(&jobs).unwrap().count, 20),
            &|| assert!(keyspace.range(&RangeRequest { limit: 1, ..jobs.clone() }).unwrap().more),
            &|| drop(keyspace.range(&RangeRequest { content: Content::CountOnly, ..jobs.clone() }).unwrap()),
            &|| assert_eq!(get(&keyspace, "job/07/x"), None),
            &|| drop(keyspace.delete_range(DeleteRange::prefix("job/07/").unwrap()).wait().unwrap()),
            &|| drop(keyspace.txn(Txn::new().when(Compare::missing("job/03/x").unwrap())).wait().unwrap()),
            &|| drop(keyspace.put(put("job/05/x", "")).wait().unwrap()),
        ];
        calls.map(|call| {
            let before = keyspace.inner.shared.db().bytes_read();
            call();
            keyspace.inner.shared.db().bytes_read() - before
        })
    };

    let new = bytes_read(aged(0, 1));
    assert!(new.iter().all(|bytes| *bytes > 0), "{new:?}");

    // The rows are the same, but a page that has lost some may be only a third full. The kept ones fill 60 pages.
    let old = bytes_read(aged(2000, 60));
    assert!(old.iter().zip(new).all(|(old, new)| *old <= 3 * new), "{old:?} against {new:?}");
}

#[test]
fn an_older_file_is_converted_in_the_background_through_power_cuts() {
    let (machine, keyspace) = aged(200, 20);
    let (moved, versions) = (rows(&keyspace), kept_versions(&keyspace).unwrap());
    assert_eq!((moved.0, versions.len()), (LIVING, 800));
    keyspace.close().unwrap();
    drop(keyspace);

    let is_whole_and_converts = |machine: &Machine| {
        let keyspace = open(machine);
        keyspace.verify().unwrap();
        assert_eq!(kept_versions(&keyspace).unwrap(), versions);
        settle(&keyspace);
        assert_eq!(rows(&keyspace), moved);
    };
    unmove_rows(&machine);

    let keyspace = open(&machine);
    assert_eq!(rows(&keyspace), (moved.0 + moved.1, 0));
    with_power_cuts(&machine, || settle(&keyspace), is_whole_and_converts);
}

#[test]
fn a_transfer_has_the_bytes_of_a_file_without_the_table() {
    let chunks = |keyspace: &Keyspace| -> Vec<Vec<u8>> {
        StatePieces::new(keyspace.inner.shared.view().sources.db).map(Result::unwrap).collect()
    };
    let (machine, keyspace) = aged(200, 20);
    let (sent, moved) = (chunks(&keyspace), rows(&keyspace));
    keyspace.close().unwrap();
    drop(keyspace);

    unmove_rows(&machine);
    assert!(chunks(&open(&machine)) == sent);

    let received = Path::new("/received");
    transfer::receive(&disk_of(&machine), received, 1 << 20, sent.iter().map(Ok)).unwrap();
    let db = db::Db::open(&disk_of(&machine), received, 1 << 20).unwrap();
    while !db.sweep(db.reader().unwrap().applied().compacted, 100, None).unwrap().done {}
    assert_eq!(db.reader().unwrap().partition_rows(), moved);
}

#[test]
fn a_flush_keeps_a_tombstone_while_an_older_put_lies_in_the_table() {
    let (_machine, keyspace) = aged(0, 20);
    keyspace.delete("job/00").wait().unwrap();
    keyspace.put(put("later", "")).wait().unwrap();
    keyspace.compact(keyspace.revision().0).wait().unwrap();
    keyspace.forget(KeyRange::single(key("job/00")), keyspace.revision()).wait().unwrap();

    keyspace.hooks().freeze();
    assert_eq!(keyspace.hooks().give_turn(), Some("flush"));
    keyspace.verify().unwrap();
    assert!(keyspace.history().get(b"job/00", RevisionPair::MAX).unwrap().is_none());
}

/// Their values may be deltas from the newer ones.
#[test]
fn a_flush_drops_no_version_before_the_older_ones_in_the_table() {
    let (_machine, keyspace) = aged(0, 20);
    for _ in 0..2 {
        keyspace.put(put("job/00", "")).wait().unwrap();
    }
    keyspace.compact(keyspace.revision().0).wait().unwrap();
    keyspace.forget(KeyRange::single(key("job/00")), keyspace.revision()).wait().unwrap();

    keyspace.hooks().freeze();
    assert_eq!(keyspace.hooks().give_turn(), Some("flush"));
    let db = keyspace.inner.shared.view().sources.db;
    for revision in (2..=21).map(Revision) {
        assert_eq!(db.get(b"job/00", RevisionPair::last_of(revision)).unwrap().unwrap().0.main, revision);
    }
}

#[test]
fn the_feature_goes_with_the_last_row() {
    let (machine, keyspace) = aged(200, 20);
    keyspace.keep_history(None).unwrap();
    keyspace.put(put("later", "")).wait().unwrap();
    compact(&keyspace);
    assert_eq!(rows(&keyspace), (LIVING + 1, 0));
    keyspace.close().unwrap();
    assert_eq!(db::stored_features(&disk_of(&machine), &dir().join("base.redb")), Ok(db::Features::NONE));
}

#[test]
fn rows_stay_where_they_are_on_a_tight_volume_until_a_defragmentation() {
    let (machine, keyspace) = aged(200, 20);
    let moved = rows(&keyspace);
    keyspace.close().unwrap();
    drop(keyspace);
    unmove_rows(&machine);

    machine.disk.set_capacity(16 << 20);
    let keyspace = open(&machine);
    settle(&keyspace);
    assert_eq!(rows(&keyspace).1, 0);

    let defragmented = keyspace.defragment();
    settle(&keyspace);
    defragmented.wait().unwrap();
    assert_eq!(rows(&keyspace), moved);
    keyspace.verify().unwrap();
}

#[test]
fn a_compaction_of_many_deletions_has_the_memtable_flushed() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    for (deletions, is_flushed) in [(100, false), (200, true)] {
        let puts = (0..deletions).map(|nth| put(&format!("{deletions}/{nth}"), ""));
        keyspace.txn(puts.fold(Txn::new(), Txn::then)).wait().unwrap();
        keyspace.delete_range(DeleteRange { range: KeyRange::all(), prev_kv: false }).wait().unwrap();
        keyspace.compact(keyspace.revision().0).wait().unwrap();

        keyspace.maintenance().look_after_files();
        keyspace.hooks().rest();
        assert_eq!(keyspace.hooks().memtable_awaits_flush(), is_flushed);
    }
}

/// `.ci/run quick` does without them.
mod slow {
    use super::*;

    /// Each page is lost in turn, with and without a page of `changes`.
    #[test]
    fn no_damaged_page_gives_a_wrong_version_or_brings_an_old_one_back() {
        let (sound, keyspace) = aged(200, 20);
        let defragmented = keyspace.defragment();
        settle(&keyspace);
        defragmented.wait().unwrap();
        let (living, versions) = (everything(&keyspace), kept_versions(&keyspace).unwrap());
        keyspace.close().unwrap();
        drop(keyspace);

        let file = dir().join("base.redb");
        let image = sound.disk.contents(&file).unwrap();
        let pages_with = |bytes: &[u8]| -> Vec<usize> {
            let has = |page: &usize| image[page * 4096..][..4096].windows(bytes.len()).any(|found| found == bytes);
            (0..image.len() / 4096).filter(has).collect()
        };
        let last_put = [21_i64.to_be_bytes(), [0; 8]].concat();
        let of_history = pages_with(&last_put);

        let mut refusals = [0; 2];
        for (page, more) in pages_with(b"job/").into_iter().flat_map(|page| [(page, &[][..]), (page, &of_history)]) {
            let machine = sound.after_power_cut(CrashStyle::KeepAll);
            for page in more.iter().chain([&page]) {
                machine.disk.zero(&file, *page as u64 * 4096, 4096).unwrap();
            }
            assert!(!verify(&dir(), &disk_of(&machine), 1 << 20).is_ok_and(|report| report.damage.is_empty()));

            let report = salvaged(&machine).unwrap();
            let new = everything(&Keyspace::open(&out(), small(), machine.environment()).unwrap());
            assert!(new.iter().all(|(key, kv)| living.get(key) == Some(kv)), "page {page}: {report:?}");

            let keyspace = open(&machine);
            let present = keyspace.range(&RangeRequest::new(KeyRange::all()));
            let past = kept_versions(&keyspace);
            assert!(present.as_ref().map_or(true, |reply| reply.kvs.iter().eq(living.values())));
            assert!(past.as_ref().map_or(true, |past| *past == versions));
            if past.is_err() && more.is_empty() {
                refusals[usize::from(present.is_ok())] += 1;
                // A lost page of `kept_index` costs no living key.
                assert!(present.is_err() || new == living, "page {page}: {report:?}");
            }
        }
        assert!(refusals[0] > 0 && refusals[1] > 3, "{refusals:?}");
    }
}

#[test]
fn a_salvage_without_a_loss_has_all_kept_history() {
    let (machine, keyspace) = aged(200, 20);
    let versions = kept_versions(&keyspace).unwrap();
    keyspace.close().unwrap();
    drop(keyspace);

    assert_eq!(salvaged(&machine).unwrap().lost, []);
    assert_eq!(verify(&out(), &disk_of(&machine), 1 << 20).unwrap().damage, []);
    let saved = Keyspace::open(&out(), small(), machine.environment()).unwrap();
    assert_eq!(kept_versions(&saved).unwrap(), versions);
}

#[test]
fn a_salvage_without_the_wal_refuses_the_revisions_that_a_lost_compaction_has_swept() {
    for policy in [None, Some(HistoryPolicy::new(Duration::from_secs(3600)))] {
        let machine = Machine::new(1);
        let keyspace = open(&machine);
        keyspace.keep_history(policy).unwrap();
        for value in 0..10 {
            keyspace.put(put("a", value.to_string())).wait().unwrap();
        }
        settle(&keyspace);
        keyspace.compact(9).wait().unwrap();
        while keyspace.hooks().give_turn().is_some() {}
        assert!(keyspace.inner.shared.view().sources.db.applied().compacted < Revision(9), "it is not flushed");

        let machine = machine.after_power_cut(CrashStyle::KeepAll);
        let wal = dir().join("segments");
        for name in disk_of(&machine).list(&wal).unwrap() {
            disk_of(&machine).remove(&wal.join(name)).unwrap();
        }
        let report = salvaged(&machine).unwrap();
        assert_eq!((report.revision, report.compacted), (Revision(11), Revision(9)));
        assert_eq!(verify(&out(), &disk_of(&machine), 1 << 20).unwrap().damage, []);
    }
}
