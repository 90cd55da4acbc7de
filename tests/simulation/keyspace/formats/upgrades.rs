//! The upgrade of a directory that a release wrote survives a power cut, and a refused start does not begin it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::dir::write_atomic;
use storage::fs::FileSystem;
use storage::fs::sim::{CrashStyle, Fault, FaultKind, Op, SimFs};
use storage::wal::Wal;
use storage::{Environment, Error, KeyRange, Keyspace, MemberDirectory, Options, RangeRequest};

const DIR: &str = "/data";
const STRANGER: &str = "/data/log/etcd.log";

/// Of 0.1.0; of 0.2.0, with large values in the WAL; and of 0.5.0.
const SINGLE_NODES: [&str; 3] =
    ["formats/log2_file3_snapshot2/data", "formats/file6_all_features", "formats/file7_counted"];
/// Of 0.2.0; and of 0.3.0, with a value file.
const MEMBERS: [&str; 2] = ["../../process/members/format1_all_features", "../../process/members/format1_value_files"];

fn load(from: &Path, disk: &SimFs, to: &Path) {
    disk.create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            load(&entry.path(), disk, &target);
        } else {
            // `write_atomic` cannot write a name that ends with `.new`, as that of a spare segment does.
            write_atomic(disk, &to.join("loading"), &std::fs::read(entry.path()).unwrap()).unwrap();
            disk.rename(&to.join("loading"), &target).unwrap();
        }
    }
    disk.sync_dir(to).unwrap();
}

fn disk_with(fixture: &str) -> SimFs {
    let disk = SimFs::new();
    load(&Path::new(env!("CARGO_MANIFEST_DIR")).join(fixture), &disk, Path::new(DIR));
    disk
}

fn on(disk: &SimFs) -> Environment {
    Environment { fs: Arc::new(disk.clone()), ..super::environment() }
}

fn options() -> Options {
    Options { segment_bytes: 1 << 14, ballast_bytes: 0, ..Options::standard() }
}

fn open(disk: &SimFs) -> Result<Keyspace, Error> {
    Keyspace::open(Path::new(DIR), options(), on(disk))
}

fn lock_member(disk: &SimFs) -> MemberDirectory {
    MemberDirectory::lock(Path::new(DIR), options(), &on(disk)).unwrap()
}

/// Opens a single node, and describes its state.
fn start_single(disk: &SimFs) -> String {
    let keyspace = open(disk).unwrap();
    keyspace.verify().unwrap();
    let found = keyspace.range(&RangeRequest::new(KeyRange::all())).unwrap();
    assert!(!found.kvs.is_empty());
    format!("{:?}", (keyspace.revision(), found.kvs, keyspace.leases()))
}

/// Opens a member's files, and describes them. The digest covers every frame of the WAL.
fn start_member(disk: &SimFs) -> String {
    let directory = lock_member(disk);
    let wal = directory.open_records().unwrap();
    directory.check_value_files().unwrap();
    format!("{:?}", (directory.ids(), directory.flushed(), wal.first(), wal.end(), wal.recovery().digest))
}

/// The simulated disk writes the note of a lock at once, so that file is left out.
fn contents(disk: &SimFs) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = disk.files().into_iter().filter(|path| !path.ends_with("lock"));
    paths.map(|path| (path.clone(), disk.contents(path).unwrap())).collect()
}

fn is_due(disk: &SimFs) -> bool {
    storage::upgrade::is_due(disk, Path::new(DIR))
}

/// Segments, spares and value files.
fn wal_files(disk: &SimFs) -> Vec<String> {
    let paths = disk.files().into_iter().map(|path| path.display().to_string());
    paths.filter(|path| path.contains("/0000")).collect()
}

/// Cuts the power after each disk operation of the first start. `check_notes` looks at the disk after the next one.
fn check_power_cuts(disk: &SimFs, start: fn(&SimFs) -> String, check_notes: fn(&SimFs)) {
    let former_files = wal_files(disk);
    disk.record();
    let expected = start(disk);
    let tape = disk.take_tape().unwrap();

    let mut player = tape.play();
    let mut half_done = 0;
    for step in 1..=tape.steps().len() {
        player.advance_to(step);
        for style in [CrashStyle::KeepNone, CrashStyle::KeepAll, CrashStyle::Sectors] {
            let disk = player.crash(style, step as u64);
            let has_former_names = || wal_files(&disk).iter().any(|path| path.contains(".log"));
            if is_due(&disk) {
                assert_eq!(wal_files(&disk), former_files, "the former release would open this, and miss a file");
            } else if has_former_names() {
                half_done += 1;
            }
            assert_eq!(storage::verify(Path::new(DIR), &on(&disk).fs, 1 << 20).unwrap().damage, []);

            assert!(start(&disk) == expected, "step {step}, {style:?}");
            assert!(!is_due(&disk) && !has_former_names(), "step {step}, {style:?}");
            check_notes(&disk);
        }
    }
    assert!(half_done > 0);
}

#[test]
fn the_upgrade_of_a_single_node_survives_a_power_cut_at_every_step() {
    for fixture in SINGLE_NODES {
        let disk = disk_with(fixture);
        write_atomic(&disk, Path::new(STRANGER), b"mine").unwrap();

        check_power_cuts(&disk, start_single, |disk| {
            assert_eq!(disk.contents(STRANGER).unwrap(), b"mine");
            assert!(wal_files(disk).iter().all(|path| path.starts_with("/data/segments/")));
        });
    }
}

#[test]
fn the_upgrade_of_a_member_survives_a_power_cut_at_every_step() {
    for fixture in MEMBERS {
        let disk = disk_with(fixture);
        write_atomic(&disk, Path::new("/data/lost-log"), b"it lacks entries").unwrap();
        write_atomic(&disk, Path::new("/data/terms"), b"").unwrap();

        check_power_cuts(&disk, start_member, |disk| {
            assert_eq!(disk.contents("/data/never-vote").unwrap(), b"it lacks entries");
            assert_eq!((disk.contents("/data/lost-log"), disk.contents("/data/terms")), (None, None));
        });
    }
}

#[test]
fn each_step_is_reported_once() {
    let disk = disk_with(SINGLE_NODES[2]);
    let lines = open(&disk).unwrap().status().opened.upgrades;
    assert!(lines.len() == 3 && lines.iter().all(|line| line.contains("0.5.0")), "{lines:?}");
    assert_eq!(open(&disk).unwrap().status().opened.upgrades, [""; 0]);

    assert_eq!(lock_member(&disk_with(SINGLE_NODES[2])).upgrades(), lines);
    assert_eq!(lock_member(&disk_with(MEMBERS[0])).upgrades().len(), 2);
}

#[test]
fn a_refused_start_upgrades_nothing() {
    let damages: [fn(&SimFs) -> std::io::Result<()>; 3] = [
        |disk| disk.zero("/data/base.redb", 0, 512),
        |disk| disk.zero("/data/log/0000000000000011.log", 0, 512),
        |disk| disk.remove(Path::new("/data/log/0000000000000001.val")),
    ];
    for damage in damages {
        let disk = disk_with("formats/file6");
        damage(&disk).unwrap();
        let before = contents(&disk);

        assert!(matches!(open(&disk), Err(Error::Corrupt { .. })));
        assert!(contents(&disk) == before);
    }

    let disk = disk_with(MEMBERS[0]);
    disk.zero("/data/raft/0000000000000004.log", 0, 512).unwrap();
    let before = contents(&disk);
    assert!(matches!(lock_member(&disk).open_records(), Err(Error::Corrupt { .. })));
    assert!(contents(&disk) == before);
}

#[test]
fn a_mount_point_keeps_its_name() {
    let expected = start_single(&disk_with(SINGLE_NODES[1]));
    let disk = disk_with(SINGLE_NODES[1]);
    // The simulated disk reports a rename under its target.
    disk.inject(Fault::new(FaultKind::Io, 1).on(Op::Rename).in_file("/data/segments"));

    assert!(start_single(&disk) == expected);
    assert!(wal_files(&disk).iter().all(|path| path.starts_with("/data/log/") && !path.contains(".log")));
}

#[test]
fn a_full_disk_stops_the_start_until_there_is_space() {
    let expected = start_single(&disk_with(SINGLE_NODES[1]));
    for (operation, file) in [(Op::Write, "segments.new"), (Op::Write, "identity.new"), (Op::Rename, "17.seg")] {
        let disk = disk_with(SINGLE_NODES[1]);
        disk.inject(Fault::new(FaultKind::NoSpace, 1).on(operation).in_file(file).lasting());

        let refusal = open(&disk).unwrap_err().to_string();
        assert!(refusal.contains("upgrade the files") && refusal.contains("free 1 MiB"), "{refusal}");
        assert!(start_single(&disk.restart()) == expected);
    }
}
