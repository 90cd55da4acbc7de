//! A directory of 0.5.0 takes the current names at its first start, and can go back.

use std::path::Path;

use super::*;
use crate::dir::StartBan;
use crate::fs::sim::{Fault, FaultKind, Op};
use crate::fs::{FileSystem, OpenMode};

const PUTS: u8 = 30;
const STRANGER: &str = "/data/log/etcd.log";

/// A directory as 0.5.0 leaves it after a kill, with two segments.
fn former() -> Machine {
    let machine = Machine::new(1);
    let keyspace =
        Keyspace::open(&dir(), Options { memtable_bytes: 4 << 20, ..small() }, machine.environment()).unwrap();
    (0..PUTS).for_each(|number| drop(keyspace.put(put(&number.to_string(), vec![number; 2500])).wait().unwrap()));
    drop(keyspace);

    assert_eq!(downgrade(&dir(), &machine.environment().fs), Ok(true));
    assert_eq!(downgrade(&dir(), &machine.environment().fs), Ok(false));
    assert_eq!(wal(&machine), ["log/0000000000000001.log", "log/0000000000000021.log"]);
    machine.disk.sync_dir(&dir()).unwrap();
    machine
}

fn wal(machine: &Machine) -> Vec<String> {
    let names = machine.disk.files().into_iter().map(|path| path.strip_prefix(dir()).unwrap().display().to_string());
    names.filter(|name| name.contains("/0")).collect()
}

fn format(machine: &Machine) -> u8 {
    machine.disk.contents("/data/identity").unwrap()[8]
}

/// 0.5.0 refuses the directory or finds all of it, and this release opens it whole.
#[track_caller]
fn check_whole(machine: &Machine) {
    let is_former = |name: &String| name.starts_with("log/") && !name.contains(".seg");
    assert!(format(machine) == 3 || wal(machine).iter().all(is_former), "{:?}", wal(machine));
    assert_eq!(verify(&dir(), &machine.environment().fs, 1 << 20).unwrap().damage, []);

    assert_eq!(machine.open().unwrap().revision(), Revision(i64::from(PUTS) + 1));
    assert_eq!(format(machine), 3);
    assert!(wal(machine).iter().all(|name| !name.contains("log")), "{:?}", wal(machine));
}

#[test]
fn the_way_up_and_the_way_down_survive_a_power_cut_at_any_step() {
    let machine = former();
    machine.disk.open(Path::new(STRANGER), OpenMode::CreateNew).unwrap();
    machine.disk.record();

    drop(Keyspace::open(&dir(), Options { memtable_bytes: 4 << 20, ..small() }, machine.environment()).unwrap());
    assert!(machine.disk.contents(STRANGER).is_some());
    downgrade(&dir(), &machine.environment().fs).unwrap();
    assert!(machine.disk.contents(STRANGER).is_some() && format(&machine) == 1);

    each_power_cut(&machine, check_whole);
}

#[test]
fn a_downgrade_gives_a_ban_the_name_that_stops_the_same_starts() {
    for (reason, name) in [("it lacks entries", "lost-log"), (StartBan::DIVERGED, "displaced")] {
        let machine = Machine::new(1);
        drop(machine.open().unwrap());
        StartBan::impose(&machine.disk, &dir(), &format!("{reason}!")).unwrap();

        downgrade(&dir(), &machine.environment().fs).unwrap();
        assert_eq!(StartBan::read(&machine.disk, &dir()).unwrap().path, dir().join(name));
    }
}

#[test]
fn a_refused_start_leaves_the_former_names() {
    let machine = former();
    machine.disk.zero("/data/base.redb", 0, 512).unwrap();
    let contents = || machine.disk.files().into_iter().map(|path| (machine.disk.contents(&path), path));
    let before: Vec<_> = contents().collect();

    machine.open().unwrap_err();
    assert!(contents().eq(before));
}

#[test]
fn a_mount_point_keeps_its_name() {
    let machine = former();
    // The simulated disk reports a rename under its target.
    machine.disk.inject(Fault::new(FaultKind::Io, 1).on(Op::Rename).in_file("/data/segments"));
    machine.open().unwrap().close().unwrap();
    assert!(wal(&machine).iter().all(|name| name.starts_with("log/") && !name.contains(".log")), "{:?}", wal(&machine));

    check_whole(&machine);
}

#[test]
fn on_a_full_disk_the_former_names_stay_and_new_segments_get_them() {
    let machine = former();
    machine.disk.inject(Fault::new(FaultKind::NoSpace, 1).on(Op::Write).in_file("segments.new"));
    let keyspace = machine.open().unwrap();
    (0..PUTS).for_each(|_| drop(keyspace.delete_range(delete(&"x".repeat(2500))).wait().unwrap()));
    drop(keyspace);

    assert_eq!(format(&machine), 1);
    assert!(wal(&machine).iter().any(|name| name.as_str() > "log/0000000000000022"), "{:?}", wal(&machine));
    check_whole(&machine);
}
