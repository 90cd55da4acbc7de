//! A refused start changes no byte, and a first start overwrites and hides nothing.

use std::collections::BTreeMap;
use std::path::Path;

use super::*;
use crate::dir::{Contents, Directory};
use crate::fs::sim::CrashStyle;
use crate::fs::{FileSystem, OpenMode};
use crate::wal::frame::{FrameBuffer, FrameHeader};
use crate::wal::{LocalWal, Wal};

const SEGMENT: &str = "/data/segments/0000000000000001.seg";
const DB: &str = "/data/base.redb";

fn write(machine: &Machine, path: &str, bytes: &[u8]) {
    let path = Path::new(path);
    machine.disk.create_dir(path.parent().unwrap()).unwrap();
    machine.disk.open(path, OpenMode::CreateNew).unwrap().write_at(0, bytes).unwrap();
}

fn files(machine: &Machine) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    machine.disk.files().into_iter().map(|file| (file.clone(), machine.disk.contents(file))).collect()
}

#[track_caller]
fn check_refused<T>(machine: &Machine, start: impl FnOnce(&Machine) -> Result<T, Error>, reason: &str) {
    let before = files(machine);
    let said = start(machine).err().expect("it is refused").to_string();
    assert!(said.contains(reason), "{said}");
    assert!(files(machine) == before, "{said}");
}

/// Zeroes a sector of the frame whose value consists of `byte`.
fn lose_a_sector(machine: &Machine, file: &str, byte: u8) {
    let at = machine.disk.contents(file).unwrap().windows(64).position(|bytes| bytes == [byte; 64]).unwrap();
    machine.disk.zero(file, (at as u64).next_multiple_of(512), 512).unwrap();
}

fn append(wal: &mut LocalWal, command: &[u8]) {
    let mut frame = FrameBuffer::new(&FrameHeader {
        member: MemberId(9),
        generation: 1,
        writer: WriterId(1),
        number: 1,
        applied: Position(0),
        applied_digest: Digest::default(),
        time_ms: 0,
    });
    // No release knows this kind of command.
    frame.push(250, |payload| payload.extend_from_slice(command));
    wal.append(&mut frame, Digest::default()).unwrap();
}

/// A crashed keyspace with `a` in the database file and `b` in the WAL, and with all else that a start repairs but a
/// torn frame.
fn crashed() -> Machine {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    keyspace.put(put("a", vec![b'a'; 3000])).wait().unwrap();
    keyspace.flush().unwrap();
    keyspace.put(put("b", vec![b'b'; 3000])).wait().unwrap();
    machine.disk.freeze();
    drop(keyspace);
    let machine = machine.after_power_cut(CrashStyle::KeepAll);
    write(&machine, "/data/base.new", b"an unfinished rewrite");
    write(&machine, "/data/segments/0000000000000000.new", b"an unfinished segment");
    machine.disk.open(Path::new("/data/ballast"), OpenMode::CreateNew).unwrap().set_len(1 << 16).unwrap();
    machine
}

#[test]
fn repairs_are_made_only_by_a_start_that_is_accepted() {
    let torn = |spoil: &dyn Fn(&Machine)| {
        let machine = crashed();
        lose_a_sector(&machine, SEGMENT, b'b');
        spoil(&machine);
        machine
    };
    check_refused(&torn(&|machine| machine.disk.remove(Path::new(DB)).unwrap()), Machine::open, "is missing");
    check_refused(&torn(&|machine| machine.disk.zero(DB, 0, 512).unwrap()), Machine::open, "not a file of redb");
    for (puts, reason) in [(1, "digest"), (5, ".seg at offset")] {
        let other = Machine::new(2);
        let keyspace = other.open().unwrap();
        (0..puts).for_each(|_| drop(keyspace.put(put("c", "1")).wait().unwrap()));
        keyspace.close().unwrap();
        let swap = |machine: &Machine| {
            machine.disk.remove(Path::new(DB)).unwrap();
            write(machine, DB, &other.disk.contents(DB).unwrap());
        };
        check_refused(&torn(&swap), Machine::open, reason);
    }

    let machine = torn(&|_| {});
    let keyspace = machine.open().unwrap();
    assert!(get(&keyspace, "a").is_some() && get(&keyspace, "b").is_none());
    assert!(!machine.disk.contents(SEGMENT).unwrap().windows(64).any(|bytes| bytes == [b'b'; 64]));
    assert!(machine.disk.files().iter().all(|file| file.extension().is_none_or(|kind| kind != "new")));
}

#[test]
fn a_replay_that_fails_changes_nothing() {
    let machine = crashed();
    let fs = machine.environment().fs;
    let id = Directory::open_read_only(&fs, &dir()).unwrap().identity.wal;
    let mut wal = LocalWal::open(fs, &dir().join("segments"), id, 64 << 10).unwrap();
    append(&mut wal, b"whole");
    append(&mut wal, &[b'c'; 3000]);
    lose_a_sector(&machine, SEGMENT, b'c');
    check_refused(&machine, Machine::open, "damaged");
}

#[test]
fn a_flushed_frame_that_looks_torn_is_not_cut() {
    let machine = crashed();
    machine.open().unwrap().close().unwrap();
    lose_a_sector(&machine, SEGMENT, b'b');
    let before = machine.disk.contents(SEGMENT);
    let keyspace = machine.open().unwrap();
    assert_eq!(keyspace.status().opened.damage.len(), 1);
    assert!(machine.disk.contents(SEGMENT) == before);
    keyspace.put(put("c", "1")).wait().unwrap();
    let keyspace = machine.after_power_cut(CrashStyle::KeepNone).open().unwrap();
    assert!(["a", "b", "c"].iter().all(|name| get(&keyspace, name).is_some()));
}

#[test]
fn the_log_of_a_member_is_repaired_by_its_first_record() {
    let machine = Machine::new(1);
    let records = "/data/raft/0000000000000001.seg";
    let lock = || MemberDirectory::lock(&dir(), small(), &machine.environment()).unwrap();
    let mut directory = lock();
    append(&mut directory.open_records().unwrap(), &[b'c'; 9000]);
    directory.become_member(1, MemberId(1)).unwrap();
    drop(directory);
    lose_a_sector(&machine, records, b'c');
    let before = files(&machine);
    drop(lock().open_records().unwrap());
    assert!(files(&machine) == before);
    append(&mut lock().open_records().unwrap(), b"short");
    let wal = lock().open_records().unwrap();
    assert_eq!((wal.recovery().frames, wal.recovery().cut), (1, None));
}

#[test]
fn a_first_start_takes_a_directory_unless_it_holds_data() {
    let machine = Machine::new(1);
    let strangers = ["/data/.keep", "/data/ca.pem", "/data/tls/server.key", "/data/log/.keep", "/data/wal/.gitkeep"];
    strangers.iter().for_each(|file| write(&machine, file, b"not ours"));
    ["/data/version-2", "/data/raft/lost+found"]
        .iter()
        .for_each(|empty| machine.disk.create_dir(Path::new(empty)).unwrap());
    assert_eq!(Contents::read(&machine.disk, &dir()).map(|contents| contents.is_new()), Ok(true));
    assert!(machine.open().unwrap().status().opened.created);
    assert!(strangers.iter().all(|file| machine.disk.contents(file).unwrap() == b"not ours"));

    for (names, reason) in [
        (&["ballast", "base.redb"][..], "base.redb but no identity file; put /data/identity back"),
        (&["base.new"], "base.new, a name that the server reserves"),
        (&["ballast"], "ballast, a name that the server reserves"),
        (&["lock"], "a file lock that a start would overwrite"),
        (&["lock/inner"], "a file lock"),
        (&["identity.new"], "a file identity.new"),
        (&["wal/.keep", "wal/0.wal"], "an etcd"),
        (&["log"], "log, a name that the server reserves"),
        (&["segments"], "segments, a name that the server reserves"),
        (&["log/0000000000000001.log"], "no identity"),
        (&["log/7.log"], "log/7.log, a name that the server reserves"),
        (&["log/0000000000000001.val"], "no identity"),
        (&["raft/0000000000000001.seg"], "no identity"),
        (&["member/wal/0.wal"], "an etcd"),
        (&["default.etcd/member/snap/db"], "sternpost import etcd /data/default.etcd/member/snap/db"),
        (&["member", "etcd-member/snap/db"], "an etcd from before an adoption"),
        (&["state.db"], "kine"),
        (&["inner/identity", "inner/base.redb"], "the data directory /data/inner"),
    ] {
        let machine = Machine::new(1);
        names.iter().for_each(|name| write(&machine, &format!("/data/{name}"), b"data"));
        assert_eq!(Contents::read(&machine.disk, &dir()).map(|contents| contents.is_new()), Ok(false));
        check_refused(&machine, Machine::open, reason);
    }
}

#[test]
fn the_operators_files_beside_the_segments_stop_no_start() {
    let machine = Machine::new(1);
    let strangers = ["/data/log/etcd.log", "/data/segments/etcd.log", "/data/log/messages", "/data/raft/.old.log"];
    strangers.iter().for_each(|file| write(&machine, file, b"not ours"));
    let keyspace = machine.open().unwrap();
    keyspace.put(put("key", "value")).wait().unwrap();
    keyspace.close().unwrap();
    drop(keyspace);
    assert_eq!(get(&machine.open().unwrap(), "key").unwrap().value, "value");
    assert!(strangers.iter().all(|file| machine.disk.contents(file).unwrap() == b"not ours"));
}

#[test]
fn a_first_start_takes_the_lock_file_of_an_interrupted_one() {
    for note in [&b""[..], b"\0\0\0\0", b"/data was la"] {
        let machine = Machine::new(1);
        write(&machine, "/data/lock", note);
        assert!(machine.open().unwrap().status().opened.created);
    }
}

#[test]
fn a_start_puts_the_guard_against_etcd_into_new_and_old_directories() {
    let mut machine = Machine::new(1);
    let guard = Path::new("/data/member");
    for _ in 0..2 {
        machine.open().unwrap().close().unwrap();
        machine = machine.after_power_cut(CrashStyle::KeepNone);
        assert_eq!(machine.disk.contents(guard), Some(Vec::new()));
        machine.disk.remove(guard).unwrap();
        machine.disk.sync_dir(&dir()).unwrap();
    }
}

#[test]
fn becoming_a_member_removes_only_the_files_of_the_log() {
    let machine = Machine::new(1);
    machine.open().unwrap().close().unwrap();
    let strangers = ["/data/segments/.keep", "/data/segments/notes.txt", "/data/raft/.keep"];
    strangers.iter().for_each(|file| write(&machine, file, b"not ours"));
    let mut directory = MemberDirectory::lock(&dir(), small(), &machine.environment()).unwrap();
    directory.open_records().unwrap();
    directory.become_member(1, MemberId(1)).unwrap();
    assert_eq!(machine.disk.list(Path::new("/data/segments")).unwrap(), [".keep", "notes.txt"]);
    assert!(strangers.iter().all(|file| machine.disk.contents(file).unwrap() == b"not ours"));
}
