//! Somebody deletes, replaces or truncates files while the keyspace runs.

use std::ops::Range;
use std::path::Path;

use super::*;
use crate::fs::sim::{CrashStyle, Prng};
use crate::fs::{FileSystem, OpenMode};
use crate::keyspace::lifecycle::monitor::QUIET_CHECKS;

/// From 4000 bytes on, a value stays in its segment.
const SMALL: usize = 100;
const LARGE: usize = 6000;

fn open(machine: &Machine) -> Keyspace {
    let options = Options { memtable_bytes: 4 << 20, memtable_changes: 1000, ..small() };
    Keyspace::open(&dir(), options, machine.environment()).unwrap()
}

fn value(number: u64, len: usize) -> Bytes {
    let mut rng = Prng::new(number);
    (0..len / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect()
}

fn fill(keyspace: &Keyspace, numbers: Range<u64>, len: usize) {
    numbers.for_each(|number| drop(keyspace.put(put(&number.to_string(), value(number, len))).wait().unwrap()));
}

#[track_caller]
fn check(keyspace: &Keyspace, numbers: Range<u64>, len: usize) {
    assert_eq!(keyspace.revision().0, numbers.end.cast_signed() + 1, "a write is lost or repeated");
    for number in numbers {
        assert!(get(keyspace, &number.to_string()).unwrap().value == value(number, len), "key {number}");
    }
}

#[track_caller]
fn check_after_power_cut(machine: &Machine, numbers: Range<u64>, len: usize) {
    let machine = machine.after_power_cut(CrashStyle::KeepNone);
    assert_eq!(verify(&dir(), &machine.environment().fs, 1 << 20).unwrap().damage, []);
    check(&open(&machine), numbers, len);
}

fn files(disk: &SimFs, extension: &str) -> Vec<PathBuf> {
    disk.files().into_iter().filter(|path| path.extension().is_some_and(|found| found == extension)).collect()
}

fn truncate(disk: &SimFs, path: &Path) {
    disk.open(path, OpenMode::ReadWrite).unwrap().set_len(0).unwrap();
}

fn replace(disk: &SimFs, path: &Path) {
    disk.rename(path, &Path::new("/").join(path.file_name().unwrap())).unwrap();
    disk.open(path, OpenMode::CreateNew).unwrap();
}

fn zero(disk: &SimFs, path: &Path) {
    let len = disk.contents(path).unwrap().len();
    disk.damage(path, 0, &vec![0; len]).unwrap();
}

fn each_segment(disk: &SimFs, harm: fn(&SimFs, &Path)) {
    files(disk, "seg").iter().for_each(|path| harm(disk, path));
}

const HARMS: [fn(&SimFs); 6] = [
    |disk| each_segment(disk, |disk, path| disk.remove(path).unwrap()),
    |disk| each_segment(disk, truncate),
    |disk| each_segment(disk, replace),
    |disk| {
        each_segment(disk, |disk, path| {
            truncate(disk, path);
            disk.remove(path).unwrap();
        })
    },
    |disk| truncate(disk, files(disk, "seg").last().unwrap()),
    |disk| disk.remove_tree(&dir().join("segments")).unwrap(),
];

/// Waits for the repairs that a look begins.
pub(super) fn look(keyspace: &Keyspace) {
    keyspace.maintenance().look_after_files();
    keyspace.inner.shared.queue.wait_until_idle();
}

#[test]
fn the_next_put_saves_what_a_lost_wal_held() {
    for (harm, len) in HARMS.into_iter().flat_map(|harm| [(harm, SMALL), (harm, LARGE)]) {
        let machine = Machine::new(1);
        let keyspace = open(&machine);
        fill(&keyspace, 0..40, len);
        harm(&machine.disk);

        fill(&keyspace, 40..41, len);
        check_after_power_cut(&machine, 0..41, len);
        assert!(keyspace.server().take_file_reports().iter().any(|report| report.contains(".seg")));

        fill(&keyspace, 41..80, len);
        keyspace.close().unwrap();
        check_after_power_cut(&machine, 0..80, len);
    }
}

#[test]
fn an_idle_keyspace_repairs_its_wal_and_so_does_one_that_closes() {
    let of_oldest: fn(&SimFs) = |disk| truncate(disk, &files(disk, "seg")[0]);
    let ends: [fn(&Keyspace); 2] = [look, |keyspace| keyspace.close().unwrap()];
    for (harm, end) in HARMS.into_iter().chain([of_oldest]).flat_map(|harm| ends.map(|end| (harm, end))) {
        let machine = Machine::new(1);
        let keyspace = open(&machine);
        fill(&keyspace, 0..40, LARGE);
        harm(&machine.disk);

        end(&keyspace);
        check_after_power_cut(&machine, 0..40, LARGE);
    }
}

#[test]
fn an_older_copy_that_is_written_over_the_segment_is_noticed() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    fill(&keyspace, 0..5, SMALL);
    let path = files(&machine.disk, "seg").pop().unwrap();
    let copy = machine.disk.contents(&path).unwrap();
    fill(&keyspace, 5..10, SMALL);
    look(&keyspace);

    machine.disk.damage(&path, 0, &copy).unwrap();
    fill(&keyspace, 10..11, SMALL);
    look(&keyspace);
    check_after_power_cut(&machine, 0..11, SMALL);
}

#[test]
fn a_segment_without_its_header_is_replaced() {
    for len in [SMALL, LARGE] {
        let machine = Machine::new(1);
        let keyspace = open(&machine);
        fill(&keyspace, 0..5, len);
        machine.disk.damage(files(&machine.disk, "seg").last().unwrap(), 0, &[0; 4096]).unwrap();

        look(&keyspace);
        fill(&keyspace, 5..10, len);
        check_after_power_cut(&machine, 0..10, len);
    }
}

#[test]
fn a_power_cut_during_a_repair_leaves_every_write_or_a_refusal() {
    for (harm, seed) in HARMS.into_iter().zip(seeds(6)) {
        let machine = Machine::new(seed);
        let keyspace = open(&machine);
        fill(&keyspace, 0..12, LARGE);
        look(&keyspace);
        harm(&machine.disk);

        machine.disk.record();
        fill(&keyspace, 12..13, LARGE);
        each_power_cut(&machine, |after| match Keyspace::open(&dir(), small(), after.environment()) {
            Ok(keyspace) => check(&keyspace, 0..(keyspace.revision().0 as u64 - 1).max(12), LARGE),
            Err(error) => assert!(matches!(error, Error::Corrupt { .. } | Error::WalMismatch { .. }), "{error}"),
        });
    }
}

#[test]
fn deleted_value_files_are_read_meanwhile_and_written_again() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    fill(&keyspace, 0..40, LARGE);
    keyspace.close().unwrap();

    // Another test of this process may hold all spare descriptors.
    crate::wal::keep_value_files_open(usize::MAX);
    let keyspace = open(&machine);
    let before = files(&machine.disk, "val");
    assert!(before.len() > 1);
    machine.disk.remove_tree(&dir().join("segments")).unwrap();
    check(&keyspace, 0..40, LARGE);

    look(&keyspace);
    assert_eq!(files(&machine.disk, "val"), before);
    check_after_power_cut(&machine, 0..40, LARGE);
}

#[test]
fn small_files_are_written_again() {
    for harm in [truncate, replace, zero, |disk: &SimFs, path: &Path| disk.remove(path).unwrap()] {
        let machine = Machine::new(1);
        let keyspace = open(&machine);
        fill(&keyspace, 0..5, SMALL);
        ["identity", "segments.end"].iter().for_each(|name| harm(&machine.disk, &dir().join(name)));

        look(&keyspace);
        assert_eq!(keyspace.server().take_file_reports().len(), 2);
        check_after_power_cut(&machine, 0..5, SMALL);
    }
}

#[test]
fn without_its_directory_the_keyspace_refuses_writes_and_gives_a_snapshot() {
    let first_steps: [fn(&Keyspace); 5] = [
        look,
        |keyspace| drop(keyspace.put(put("late", "1")).wait().unwrap_err()),
        |keyspace| drop(keyspace.flush()),
        |keyspace| drop(keyspace.maintenance().scrub_step(1 << 20).wait()),
        |keyspace| drop(keyspace.defragment().wait()),
    ];
    crate::wal::keep_value_files_open(usize::MAX);
    for first_step in first_steps {
        let machine = Machine::new(1);
        let keyspace = open(&machine);
        fill(&keyspace, 0..30, LARGE);
        keyspace.flush().unwrap();
        fill(&keyspace, 30..40, LARGE);
        keyspace.inner.shared.queue.wait_until_idle();
        machine.disk.remove_tree(&dir()).unwrap();

        first_step(&keyspace);
        look(&keyspace);
        let refusal = keyspace.put(put("late", "1")).wait().unwrap_err();
        assert!(refusal.to_string().contains("save a snapshot"), "{refusal}");
        assert_eq!(keyspace.server().directory_loss(), Some(refusal));

        keyspace.server().barrier().unwrap();
        check(&keyspace, 0..40, LARGE);
        let mut snapshot = keyspace.snapshot();
        assert!(
            std::iter::from_fn(|| snapshot.next_piece().unwrap()).map(|chunk| chunk.len()).sum::<usize>() > 40 * LARGE
        );
        assert_eq!(machine.disk.files(), [] as [PathBuf; 0]);
    }
}

#[test]
fn a_store_that_has_taken_the_directorys_place_is_left_alone() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    fill(&keyspace, 0..40, LARGE);
    let other = Keyspace::open(Path::new("/other"), small(), Machine { seed: 2, ..machine.clone() }.environment());
    other.unwrap().close().unwrap();
    machine.disk.exchange(&dir(), Path::new("/other")).unwrap();
    let contents = || {
        let paths = machine.disk.files().into_iter().filter(|path| path.starts_with(dir()));
        paths.map(|path| (machine.disk.contents(&path), path)).collect::<Vec<_>>()
    };
    let before = contents();

    drop(keyspace.flush());
    keyspace.put(put("late", "1")).wait().unwrap_err();
    keyspace.close().unwrap_err();
    assert!(contents() == before);
}

#[test]
fn a_quiet_keyspace_flushes_after_a_minute_of_looks() {
    let keyspace = open(&Machine::new(1));
    fill(&keyspace, 0..5, SMALL);
    let flushed = |head: &crate::engine::shared::Published| head.sources.db.applied().revision;

    (1..QUIET_CHECKS).for_each(|_| look(&keyspace));
    assert!(keyspace.inner.shared.published().sources.frozen.is_none());
    assert_eq!(flushed(&keyspace.inner.shared.published()), Revision(1));

    look(&keyspace);
    keyspace.inner.shared.wait_for_db(|head| (flushed(head) == Revision(6)).then_some(()));
}
