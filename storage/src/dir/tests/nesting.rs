//! The move into `member/` leaves a whole directory, or one that every release refuses.

use super::*;
use crate::dir::{Layout, Migration, Nesting, NestingOutcome};
use crate::fs::sim::Op;

fn ours() -> Files {
    let mut ours = files("ours", &["backup-line", "base.redb", "diverged/1/base.redb", "identity", "terms", SEGMENT]);
    // The simulated disk writes the note at once.
    ours.insert("lock".to_owned(), b"a move by process".to_vec());
    ours
}

fn flat() -> Files {
    all([&ours(), &files("", &["member"])])
}

/// As a start with `--adopt-etcd-data`.
fn start(disk: &SimFs) -> Result<(), crate::Error> {
    Migration::finish_interrupted(&shared(disk), dir())?;
    if state(disk).layout == Layout::Flat {
        Nesting::of(disk, dir()).run()?;
    }
    Ok(())
}

fn without_lock(mut files: Files) -> Files {
    files.retain(|path, _| !path.ends_with("lock"));
    files
}

#[test]
fn the_move_survives_a_power_cut_at_every_step() {
    let others = files("others", &["etcd-member/snap/db", "fixtures/peer/cert.pem", "server.key"]);
    let after = without_lock(all([&nested("member", &ours()), &others]));

    // 0.2.0 has written no guard.
    for before in [flat(), ours()] {
        let mut pending = 0;
        for disk in interruptions(&disk_with(&all([&before, &others])), |disk| start(disk).is_ok()) {
            let has = |path: &str| disk.contents(dir().join(path)).is_some();
            assert!(has("member") || has("member/snap") || before == ours(), "etcd would start empty");
            if has("identity") {
                assert!(holds(&disk, &without_lock(ours())));
            } else if has("member/identity") {
                assert!(holds(&disk, &after));
            } else {
                assert!(has("member/snap"), "etcd would start empty");
                assert!(matches!(state(&disk).contents, Contents::Unreadable(_)));
                pending += 1;
            }

            start(&disk).unwrap();
            assert_eq!(without_lock(files_on(&disk)), after);
            assert_eq!(state(&disk).contents, Contents::Member);
        }
        assert!(pending > 0);
    }
}

#[test]
fn a_move_that_cannot_end_is_undone() {
    let mount_point = Fault::new(FaultKind::Io, 1).on(Op::Rename).in_file("member/terms").lasting();
    let full_disk = Fault::new(FaultKind::NoSpace, 1).on(Op::CreateDir).lasting();

    for fault in [mount_point, full_disk] {
        let run = |disk: &SimFs| {
            disk.inject(fault.clone());
            matches!(Nesting::of(disk, dir()).run(), Ok(NestingOutcome::StaysFlat(_)))
        };
        let disk = disk_with(&flat());
        assert!(run(&disk) && holds(&disk, &ours()));
        assert_eq!((state(&disk).contents, state(&disk).layout), (Contents::Member, Layout::Flat));

        for disk in interruptions(&disk_with(&flat()), run) {
            start(&disk).unwrap();
            assert_eq!(without_lock(files_on(&disk)), without_lock(nested("member", &ours())));
        }
    }
}

#[test]
fn the_files_of_a_running_server_do_not_move() {
    let disk = disk_with(&flat());
    let _held = disk.lock(&dir().join("lock"), "held by process 7").unwrap();
    let before = files_on(&disk);

    let refusal = start(&disk).unwrap_err().to_string();
    assert!(refusal.contains("held by process 7"), "{refusal}");
    assert_eq!(files_on(&disk), before);
}

#[test]
fn the_files_of_a_server_whose_lock_file_is_deleted_do_not_move() {
    for wal in ["segments", "log", "raft"] {
        let disk = disk_with(&files("ours", &["base.redb", "identity", &format!("{wal}/00000000000000000001.seg")]));
        let _held = disk.lock_dir(&dir().join(wal)).unwrap();
        let before = files_on(&disk);

        assert_eq!(Nesting::of(&disk, dir()).run().unwrap_err().kind(), crate::ErrorKind::Locked);
        assert_eq!(files_on(&disk), before);
    }
}
