//! A WAL that ends too early is refused, and no power cut makes one look so.

use std::path::Path;

use super::*;
use crate::fs::FileSystem;
use crate::fs::sim::CrashStyle;

const END_FILE: &str = "/data/segments.end";

fn open(machine: &Machine) -> Result<Keyspace, Error> {
    Keyspace::open(&dir(), Options { memtable_bytes: 4 << 20, ..small() }, machine.environment())
}

fn newest_segment(machine: &Machine) -> PathBuf {
    machine.disk.files().into_iter().rfind(|path| path.extension().is_some_and(|kind| kind == "seg")).unwrap()
}

/// The revisions 2 to 31 in two segments, and a power cut after `last`.
fn crashed(last: fn(&Keyspace)) -> Machine {
    let machine = Machine::new(1);
    let keyspace = open(&machine).unwrap();
    (0..30).for_each(|number| drop(keyspace.put(put(&number.to_string(), vec![number + 1; 2500])).wait().unwrap()));
    last(&keyspace);
    machine.after_power_cut(CrashStyle::KeepNone)
}

/// Zeroes the newest segment from the frame on whose value consists of `byte`.
fn zero_from(machine: &Machine, byte: u8) {
    let path = newest_segment(machine);
    let bytes = machine.disk.contents(&path).unwrap();
    let at = bytes.windows(64).position(|bytes| bytes == [byte; 64]).unwrap() / 512 * 512;
    machine.disk.zero(&path, at as u64, bytes.len() - at).unwrap();
}

/// Every reader refuses and changes nothing, and a salvage reports the loss. Returns the salvaged revision.
#[track_caller]
fn check_refused(machine: &Machine, reason: &str) -> i64 {
    let environment = machine.environment();
    let contents = || machine.disk.files().into_iter().map(|path| machine.disk.contents(path)).collect::<Vec<_>>();
    let before = contents();
    let refusals = [
        open(machine).err(),
        verify(&dir(), &environment.fs, 1 << 20).unwrap().damage.pop(),
        SnapshotStream::of_directory(&dir(), &environment).err(),
    ];
    for refusal in refusals {
        assert!(matches!(&refusal, Some(Error::Corrupt { reason: said, .. }) if said.contains(reason)), "{refusal:?}");
    }
    assert!(contents() == before);

    let report = salvage(&dir(), Path::new("/new"), &small(), &environment).unwrap();
    assert!(report.lost.iter().any(|lost| lost.table == "log"), "{report:?}");
    assert_eq!(Keyspace::open(Path::new("/new"), small(), environment).unwrap().revision(), report.revision);
    report.revision.0
}

#[test]
fn a_zeroed_end_is_refused_with_the_missing_revisions() {
    let machine = crashed(|keyspace| keyspace.maintenance().look_after_files());
    zero_from(&machine, 28);
    assert_eq!(check_refused(&machine, "the revisions 29 to 31 are missing"), 28);
}

#[test]
fn a_lost_segment_is_refused_even_before_the_first_look() {
    let machine = crashed(|_| {});
    machine.disk.remove(&newest_segment(&machine)).unwrap();
    assert_eq!(check_refused(&machine, "any revisions from 22 on are missing"), 21);
}

#[test]
fn a_lost_folder_is_refused_with_the_revisions_that_it_held() {
    let machine = crashed(|keyspace| keyspace.maintenance().look_after_files());
    machine.disk.remove_tree(&dir().join("segments")).unwrap();
    assert_eq!(check_refused(&machine, "only the WAL had the revisions 2 to 31"), 1);
}

#[test]
fn one_intact_slot_is_enough_and_none_is_not() {
    for slot in [0, 4096] {
        let machine = crashed(|keyspace| keyspace.maintenance().look_after_files());
        machine.disk.flip_bit(END_FILE, (slot + 25) * 8).unwrap();
        assert_eq!(open(&machine).unwrap().revision(), Revision(31));
    }

    let machine = crashed(|keyspace| keyspace.maintenance().look_after_files());
    machine.disk.remove(Path::new(END_FILE)).unwrap();
    assert_eq!(check_refused(&machine, "the WAL may have lost its end"), 31);
}

#[test]
fn a_member_refuses_records_that_end_too_early() {
    let machine = Machine::new(1);
    let lock = || MemberDirectory::lock(&dir(), small(), &machine.environment()).unwrap();
    let mut directory = lock();
    directory.open_records().unwrap();
    directory.become_member(1, MemberId(1)).unwrap();
    let id = directory.open_records().map(|wal| crate::wal::Wal::id(&wal)).unwrap();
    drop(directory);

    let recorded = crate::wal::WalEnd { end: Position(4), segment: Position(1), revision: Revision(9) };
    machine.disk.damage("/data/raft.end", 0, &recorded.file_bytes(id)).unwrap();
    let refusal = lock().open_records().unwrap_err();
    assert!(refusal.to_string().contains("without the frames 1 to 3"), "{refusal}");
    assert_eq!(verify(&dir(), &machine.environment().fs, 1 << 20).unwrap().damage, [refusal]);

    let stopped = || StoppedMember::lock(&dir(), &machine.environment()).unwrap().unwrap();
    assert!(stopped().overlook_lost_end().is_none() && stopped().records().is_err());

    machine.disk.remove(Path::new("/data/raft.end")).unwrap();
    let mut member = stopped();
    assert!(member.records().unwrap_err().to_string().contains("sternpost export etcd"));
    assert!(member.overlook_lost_end().is_some() && member.records().is_ok());
}

#[test]
fn no_power_cut_raises_a_false_alarm() {
    for (sector_bytes, seed) in [512, 4096].into_iter().zip(seeds(2)) {
        let machine = Machine::new(seed);
        machine.disk.set_sector_bytes(sector_bytes);
        let options = Options { segment_bytes: 16 << 10, ..small() };
        let keyspace = Keyspace::open(&dir(), options, machine.environment()).unwrap();
        machine.disk.record();
        for number in 0..size(8, 30, 100) {
            keyspace.put(put(&number.to_string(), vec![1; 3000])).wait().unwrap();
            keyspace.maintenance().look_after_files();
        }

        each_power_cut(&machine, |after| drop(open(after).unwrap()));
    }
}
