//! Large values that stay in the WAL: written once, relocated, removed, damaged, and on a disk that fills up.

use std::ops::Range;
use std::path::Path;

use super::*;
use crate::fs::FileSystem;
use crate::fs::sim::{CrashStyle, Prng};
use crate::wal::{LocalWal, Wal};

const KEYS: u64 = 200;
const VALUE_BYTES: u64 = 6000;

fn options() -> Options {
    let tuning = Tuning { by_turns: true, ..Tuning::STANDARD };
    Options { memtable_bytes: 4 << 20, memtable_changes: 1000, tuning, ..small() }
}

fn open(machine: &Machine) -> Keyspace {
    Keyspace::open(&dir(), options(), machine.environment()).unwrap()
}

fn value(number: u64) -> Bytes {
    let mut rng = Prng::new(number);
    (0..VALUE_BYTES / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect()
}

fn fill(keyspace: &Keyspace, numbers: Range<u64>) {
    numbers.for_each(|number| drop(keyspace.put(put(&number.to_string(), value(number))).wait().unwrap()));
}

/// Files go at the start of a turn, so one more flush follows the last task. Returns the steps that relocated values.
fn settle(keyspace: &Keyspace) -> usize {
    let mut relocated = 0;
    for _ in 0..2 {
        keyspace.delete_range(delete("nothing")).wait().unwrap();
        keyspace.hooks().freeze();
        relocated += std::iter::from_fn(|| keyspace.hooks().give_turn()).filter(|task| *task == "carry").count();
    }
    relocated
}

fn filled() -> (Machine, Keyspace) {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    fill(&keyspace, 0..KEYS);
    assert_eq!(settle(&keyspace), 0);
    assert!(value_files(&machine).len() > 15);
    (machine, keyspace)
}

fn value_files(machine: &Machine) -> Vec<PathBuf> {
    machine.disk.files().into_iter().filter(|path| path.extension().is_some_and(|kind| kind == "val")).collect()
}

fn drop_keys(keyspace: &Keyspace, numbers: impl Iterator<Item = u64>) {
    numbers.for_each(|number| drop(keyspace.delete_range(delete(&number.to_string())).wait().unwrap()));
    keyspace.compact(keyspace.revision().0).wait().unwrap();
}

#[track_caller]
fn check(keyspace: &Keyspace, numbers: impl Iterator<Item = u64>) {
    let mut expected: Vec<_> = numbers.map(|number| (Bytes::from(number.to_string()), value(number))).collect();
    expected.sort();
    let found = keyspace.range(&RangeRequest::new(KeyRange::all())).unwrap().kvs;
    assert!(found.into_iter().map(|kv| (kv.key, kv.value)).eq(expected));
    keyspace.verify().unwrap();
}

fn rewrite(keyspace: &Keyspace) -> Result<Shrunk, Error> {
    let shrunk = keyspace.defragment();
    keyspace.hooks().rest();
    settle(keyspace);
    shrunk.wait()
}

fn announces_value_files(machine: &Machine) -> bool {
    db::stored_features(&machine.environment().fs, &dir().join("base.redb")).unwrap().has_value_files()
}

#[test]
fn values_are_written_once_count_as_data_and_enter_the_file_by_a_defragmentation() {
    let (machine, keyspace) = filled();
    let shared = &keyspace.inner.shared;
    assert!(shared.db().bytes_written() < KEYS * VALUE_BYTES / 4);
    assert!(shared.db().in_use_bytes() > KEYS * VALUE_BYTES);
    assert!(announces_value_files(&machine));
    assert!(history(&keyspace, 2).iter().map(|change| change.key_value().unwrap().value).eq((0..KEYS).map(value)));
    assert!(rewrite(&keyspace).unwrap().bytes_after < KEYS * VALUE_BYTES * 5 / 4);
    assert_eq!((announces_value_files(&machine), value_files(&machine)), (false, vec![]));
    // The new file and the WAL agree on the pins.
    fill(&keyspace, KEYS..2 * KEYS);
    settle(&keyspace);
    assert!(value_files(&machine).len() > 15);
    check(&open(&machine.after_power_cut(CrashStyle::KeepNone)), 0..2 * KEYS);
}

#[test]
fn a_defragmentation_writes_each_value_once_and_survives_a_power_cut_at_any_step() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    fill(&keyspace, 0..36);
    settle(&keyspace);
    machine.disk.record();
    let shrunk = keyspace.defragment();
    keyspace.hooks().rest();
    assert_eq!(settle(&keyspace), 0);
    assert!(shrunk.wait().is_ok() && value_files(&machine).is_empty());
    let tape = machine.disk.take_tape().unwrap();
    let mut player = tape.play();
    for step in 1..=tape.steps().len() {
        player.advance_to(step);
        let cut = Machine { disk: player.crash(CrashStyle::Sectors, step as u64), ..machine.clone() };
        check(&open(&cut), 0..36);
    }
}

#[test]
fn values_in_the_log_are_compressed_by_the_defragmentation_that_follows_the_setting() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    (0..KEYS).for_each(|number| drop(keyspace.put(put(&number.to_string(), vec![1; 6000])).wait().unwrap()));
    settle(&keyspace);
    keyspace.close().unwrap();
    assert!(value_files(&machine).len() > 15);
    let keyspace =
        Keyspace::open(&dir(), Options { tuning: Tuning::STANDARD, ..options() }, machine.environment()).unwrap();
    keyspace.compress_values(true).unwrap();
    assert!(keyspace.defragment().wait().unwrap().bytes_after < KEYS * VALUE_BYTES / 4);
    assert_eq!(get(&keyspace, "7").unwrap().value, vec![1; 6000]);
}

#[test]
fn a_dead_file_goes_without_a_copy_once_its_last_reader_has_gone() {
    let (machine, keyspace) = filled();
    let mut listing = keyspace.server().list(&RangeRequest::new(KeyRange::all())).unwrap();
    drop_keys(&keyspace, 0..KEYS);
    assert_eq!(settle(&keyspace), 0);
    let mut right = 0;
    let mut compare = |entry: Entry<'_>, chunks: &[&[u8]]| {
        right += u64::from(chunks.concat() == value(entry.mod_revision as u64 - 2))
    };
    listing.take(&keyspace, usize::MAX, &mut compare).unwrap();
    assert_eq!(right, KEYS);
    let crashed = machine.after_power_cut(CrashStyle::KeepAll);
    drop(listing);
    for (machine, keyspace) in [(&machine, keyspace), (&crashed, open(&crashed))] {
        assert!(!value_files(machine).is_empty());
        settle(&keyspace);
        assert!(value_files(machine).is_empty());
    }
}

#[test]
fn the_rest_of_sparse_files_is_relocated_and_survives_a_power_cut_at_any_step() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    fill(&keyspace, 0..36);
    settle(&keyspace);
    drop_keys(&keyspace, (0..36).filter(|number| number % 4 != 0));
    machine.disk.record();
    assert!(settle(&keyspace) >= 3 && value_files(&machine).is_empty());
    let tape = machine.disk.take_tape().unwrap();
    let mut player = tape.play();
    for step in 1..=tape.steps().len() {
        player.advance_to(step);
        let cut = Machine { disk: player.crash(CrashStyle::Sectors, step as u64), ..machine.clone() };
        let keyspace = open(&cut);
        settle(&keyspace);
        check(&keyspace, (0..36).step_by(4));
        assert!(value_files(&cut).is_empty());
    }
}

fn scrubbed(machine: &Machine) -> String {
    let (keyspace, mut damage) = (machine.after_power_cut(CrashStyle::KeepAll).open().unwrap(), String::new());
    loop {
        let step = keyspace.maintenance().scrub_step(1 << 16).wait().unwrap();
        damage.extend(step.damage.iter().map(Error::to_string));
        if step.done {
            return damage;
        }
    }
}

fn salvaged(machine: &Machine) -> Keyspace {
    let (environment, out) = (machine.after_power_cut(CrashStyle::KeepAll).environment(), Path::new("/out"));
    assert!(!verify(&dir(), &environment.fs, 1 << 20).unwrap().damage.is_empty());
    assert!(!salvage(&dir(), out, &small(), &environment).unwrap().lost.is_empty());
    Keyspace::open(out, small(), environment).unwrap()
}

#[test]
fn a_damaged_value_is_named_never_served_and_costs_only_its_key() {
    let (machine, keyspace) = filled();
    assert_eq!(scrubbed(&machine), "");
    machine.disk.flip_bit(&value_files(&machine)[0], 8 * 5000).unwrap();
    assert!(matches!(keyspace.range(&RangeRequest::new(KeyRange::single(key("0")))), Err(Error::Corrupt { .. })));
    assert!(scrubbed(&machine).contains(r#"(key "0", revision 2)"#));
    check(&salvaged(&machine), 1..KEYS);
    assert!(rewrite(&keyspace).unwrap_err().to_string().contains("0001.val"));
    drop_keys(&keyspace, 0..1);
    rewrite(&keyspace).unwrap();
    check(&keyspace, 1..KEYS);
}

#[test]
fn a_read_from_a_truncated_file_raises_the_verdict() {
    let (machine, keyspace) = filled();
    let file = crate::fs::FileSystem::open(&machine.disk, &value_files(&machine)[0], crate::fs::OpenMode::ReadWrite);
    file.unwrap().set_len(0).unwrap();

    assert!(matches!(keyspace.range(&RangeRequest::new(KeyRange::all())), Err(Error::Corrupt { .. })));
    keyspace.maintenance().look_after_files();
    assert!(keyspace.corruption().unwrap().to_string().contains(".val") && !keyspace.server().is_read_only());
}

#[test]
fn a_missing_file_stops_the_start_and_a_salvage_keeps_the_others() {
    let (machine, _) = filled();
    let files = value_files(&machine);
    machine.disk.remove(&files[0]).unwrap();
    assert!(machine.open().unwrap_err().to_string().contains("0001.val"));
    let second: u64 = files[1].file_stem().unwrap().to_str().unwrap().parse().unwrap();
    check(&salvaged(&machine), second - 1..KEYS);
}

#[test]
fn values_of_a_frame_that_the_scrub_finds_damaged_are_copied_from_memory() {
    let machine = Machine::new(1);
    let keyspace =
        Keyspace::open(&dir(), Options { tuning: Tuning::STANDARD, ..options() }, machine.environment()).unwrap();
    fill(&keyspace, 0..30);
    machine.disk.flip_bit(dir().join("segments/0000000000000001.seg"), 8 * 5000).unwrap();
    while !keyspace.maintenance().scrub_step(1 << 20).wait().unwrap().done {}
    keyspace.flush().unwrap();
    check(&keyspace, 0..30);
}

#[test]
fn a_disk_that_fills_up_has_no_values_in_the_log_when_puts_are_refused() {
    let machine = Machine::new(1);
    machine.disk.set_capacity(40 << 20);
    let (keyspace, mut keys, mut files_max) = (open(&machine), 0, 0);
    let write = |number: u64| {
        let pending = keyspace.put(put(&number.to_string(), value(number)));
        keyspace.hooks().rest();
        while keyspace.maintenance().space_use().writes_wait && keyspace.hooks().give_turn().is_some() {}
        pending.wait()
    };
    while write(keys).is_ok() {
        keys += 1;
        if keys % 100 == 0 {
            settle(&keyspace);
            files_max = files_max.max(value_files(&machine).len());
        }
    }
    assert!(files_max > 15 && value_files(&machine).is_empty(), "{files_max}");
    check(&keyspace, 0..keys);
}

#[test]
fn values_leave_the_log_before_anybody_else_gets_it() {
    let (machine, _) = filled();
    let member = machine.after_power_cut(CrashStyle::KeepAll);
    MemberDirectory::lock(&dir(), small(), &member.environment()).unwrap().become_member(1, MemberId(1)).unwrap();
    let fs = member.environment().fs;
    db::DbReader::of_file(&fs, &dir().join("base.redb"), 1 << 20).unwrap().verify().unwrap();

    let sender = machine.after_power_cut(CrashStyle::KeepAll).open().unwrap();
    db::copy::transfer::receive(
        &fs,
        Path::new("/received"),
        1 << 20,
        sender.replica().state_pieces(Position(1)).unwrap(),
    )
    .unwrap();
    db::DbReader::of_file(&fs, Path::new("/received"), 1 << 20).unwrap().verify().unwrap();

    let environment = machine.environment();
    let id = crate::dir::Directory::open_read_only(&environment.fs, &dir()).unwrap().identity.wal;
    let wal: Box<dyn Wal> =
        Box::new(LocalWal::open(environment.fs.clone(), &dir().join("segments"), id, 64 << 10).unwrap());
    let keyspace = open_with_wal(&dir(), options(), environment, wal).unwrap();
    fill(&keyspace, KEYS..2 * KEYS);
    settle(&keyspace);
    assert!(!announces_value_files(&machine));
    check(&keyspace, 0..2 * KEYS);
}

#[test]
fn a_member_gives_up_its_value_files_only_without_a_database_file() {
    let machine = Machine::new(1);
    let mut directory = MemberDirectory::lock(&dir(), small(), &machine.environment()).unwrap();
    directory.open_records().unwrap();
    directory.become_member(1, MemberId(1)).unwrap();
    machine.disk.open(&dir().join("raft/0000000000000099.val"), crate::fs::OpenMode::CreateNew).unwrap();
    directory.remove_orphaned_values().unwrap();
    assert_eq!(value_files(&machine).len(), 1);
    machine.disk.remove(&dir().join("base.redb")).unwrap();
    directory.remove_orphaned_values().unwrap();
    assert!(value_files(&machine).is_empty());
}

#[test]
fn a_disk_that_others_fill_within_a_step_of_relocation_costs_only_ballast() {
    let (machine, _) = filled();
    let keyspace =
        Keyspace::open(&dir(), Options { ballast_bytes: 4 << 20, ..options() }, machine.environment()).unwrap();
    drop_keys(&keyspace, (0..KEYS).filter(|number| number % 3 != 0));
    keyspace.hooks().freeze();
    while keyspace.hooks().give_turn().unwrap() != "carry" {}
    let db = keyspace.inner.shared.db();
    let segment = db.used_files().segments().next().unwrap().0;
    let step = db.plan_relocation(segment).unwrap();
    let volume = machine.disk.volume(&dir()).unwrap();
    machine.disk.set_capacity(volume.total - volume.free);
    db.relocate(&step).unwrap();
    assert!(settle(&keyspace) > 10 && value_files(&machine).len() < 2);
    check(&keyspace, (0..KEYS).step_by(3));
}

#[test]
fn a_scrub_goes_on_behind_a_value_that_was_relocated_meanwhile() {
    let (_machine, keyspace) = filled();
    let db = keyspace.inner.shared.db();
    (0..KEYS + 10).for_each(|_| assert!(!db.scrub_step(1).unwrap().done));
    db.relocate_all().unwrap();
    while !db.scrub_step(1 << 20).unwrap().done {}
}

#[test]
fn a_scrub_raises_no_alarm_when_a_defragmentation_replaces_pointers_that_it_has_passed() {
    for steps in [10, KEYS + 10, 2 * KEYS] {
        let (_machine, keyspace) = filled();
        let scrub_step = |bytes| keyspace.inner.shared.db().scrub_step(bytes).unwrap();
        (0..steps).for_each(|_| assert!(!scrub_step(1).done));
        rewrite(&keyspace).unwrap();
        while !scrub_step(1 << 20).done {}
    }
}

#[test]
fn a_step_of_relocation_needs_no_more_space_than_it_asks_for() {
    let machine = Machine::new(1);
    let options = Options { segment_bytes: 2400 << 10, cache_bytes: 64 << 20, memtable_bytes: 16 << 20, ..options() };
    let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
    // Such values take redb's large pages, which it places behind gaps.
    for number in 0..400 {
        keyspace.put(put(&number.to_string(), vec![1; 100_000])).wait().unwrap();
        if number % 46 == 45 {
            settle(&keyspace);
        }
    }
    let db = keyspace.inner.shared.db();
    assert!(db.used_files().value_bytes() > 16 << 20);
    let oldest = || db.used_files().segments().next();
    while let Some((segment, _)) = oldest() {
        let volume = machine.disk.volume(&dir()).unwrap();
        let step = (8..64).find_map(|eighths| {
            machine.disk.set_capacity(volume.total - volume.free + (eighths << 17));
            db.plan_relocation(segment).ok()
        });
        db.relocate(&step.unwrap()).unwrap();
    }
}

#[test]
fn a_lost_sector_of_the_last_frame_costs_one_value_before_and_after_a_start() {
    let machine = Machine::new(1);
    let keyspace = open(&machine);
    let success = (0..10).map(|number| Op::Put(put(&number.to_string(), value(number)))).collect();
    keyspace.txn(Txn { success, ..Txn::default() }).wait().unwrap();
    keyspace.hooks().freeze();
    while keyspace.hooks().give_turn().is_some() {}
    let machine = machine.after_power_cut(CrashStyle::KeepAll);
    assert!(announces_value_files(&machine));
    let file = machine.disk.files().into_iter().rfind(|path| path.extension().is_some_and(|kind| kind == "seg"));
    machine.disk.zero(file.unwrap(), 4096 + 1024, 512).unwrap();
    check(&salvaged(&machine), 1..10);
    let keyspace = open(&machine);
    assert_eq!(get(&keyspace, "9").unwrap().value, value(9));
    check(&salvaged(&machine), 1..10);
}
