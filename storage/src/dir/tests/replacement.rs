//! A replacement loses no file of the old member, and leaves none to the new one.

use super::*;
use crate::dir::{ReplacedFiles, Replacement};

const NOW: u64 = 1000;

fn replace(disk: &SimFs) -> bool {
    Replacement::of(disk, dir()).set_aside(NOW).is_ok()
}

/// The files with the numbers of the folders in `replaced/` left out: an interrupted replacement makes two.
fn merged(disk: &SimFs) -> Files {
    let merge = |path: String| path.replace("replaced/1001/", "replaced/1000/");
    files_on(disk).into_iter().map(|(path, content)| (merge(path), content)).collect()
}

fn check_every_step(members: &Files) {
    let staying = files("the directory", &["backup-line", "member", "server.key"]);
    let etcds = files("etcd", &["etcd-member/snap/db"]);
    let before = all([members, &staying, &etcds, &files("", &["ballast"])]);
    let after = all([&within("replaced/1000", members), &staying, &within("replaced", &etcds)]);
    let unusable = state(&disk_with(&before)).contents;

    for disk in interruptions(&disk_with(&before), replace) {
        let found = state(&disk).contents;
        if found != Contents::Empty {
            assert_eq!(found, unusable, "the next start would not ask for a replacement");
            if found == Contents::Member {
                assert!(holds(&disk, members) || disk.contents(dir().join(SEGMENT)).is_none(), "the WAL goes first");
            }
            assert!(replace(&disk));
        }
        assert_eq!(merged(&disk), after);
    }
}

#[test]
fn a_replacement_survives_a_power_cut_at_every_step() {
    check_every_step(&files("ours", &["base.redb", "forced", "identity", SEGMENT]));
}

#[test]
fn so_does_that_of_a_member_whose_identity_is_damaged() {
    let mut members = files("ours", &["base.redb", "forced", SEGMENT]);
    members.insert("identity".to_owned(), b"noise".to_vec());
    check_every_step(&members);
}

#[test]
fn so_does_that_of_a_member_whose_identity_is_missing() {
    check_every_step(&files("ours", &["base.redb", "forced", SEGMENT]));
}

#[test]
fn a_finished_replacement_is_durable_and_etcds_files_are_not_listed_with_it() {
    let disk = disk_with(&files("ours", &["base.redb", "etcd-member/snap/db", "identity"]));
    assert_eq!(Replacement::of(&disk, dir()).list().unwrap(), []);
    assert!(replace(&disk));

    let disk = disk.crash(CrashStyle::KeepNone, 0);
    let expected = ReplacedFiles { path: dir().join("replaced/1000"), seconds: NOW };
    assert_eq!(Replacement::of(&disk, dir()).list().unwrap(), [expected]);
    assert_eq!(disk.list(dir()).unwrap(), ["replaced"]);
}
