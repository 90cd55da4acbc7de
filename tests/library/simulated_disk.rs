//! `KeyspaceBuilder::simulated_disk`.

use std::path::PathBuf;
use std::time::Duration;

use sternpost::fs::SimFs;
use sternpost::fs::sim::CrashStyle;
use sternpost::{Clock, Keyspace, LeaseId};

use crate::put;

fn open(disk: &SimFs) -> Keyspace {
    Keyspace::builder("/data").simulated_disk(disk).open().unwrap()
}

fn grant(keyspace: &Keyspace) -> LeaseId {
    keyspace.lease_grant(None, 1).wait().unwrap().id
}

fn files_after_two_starts() -> Vec<(PathBuf, Option<Vec<u8>>)> {
    let disk = SimFs::new();
    for _ in 0..2 {
        let keyspace = open(&disk);
        grant(&keyspace);
        (0..20).for_each(|number| _ = put(&keyspace, format!("key/{number}"), "value"));
        keyspace.close().unwrap();
    }
    disk.files().into_iter().map(|file| (file.clone(), disk.contents(file))).collect()
}

#[test]
fn the_same_writes_give_the_same_bytes() {
    let files = files_after_two_starts();
    assert!(files == files_after_two_starts());

    // The id of the real process would differ in the next run.
    let (_, note) = files.iter().find(|(file, _)| file.ends_with("lock")).unwrap();
    assert!(note.as_ref().unwrap().ends_with(b"process 1\n"));
}

#[test]
fn no_start_repeats_the_lease_id_of_an_earlier_one() {
    let mut disk = SimFs::new();
    let mut ids = std::collections::BTreeSet::new();
    for _ in 0..4 {
        let keyspace = open(&disk);
        let id = grant(&keyspace);
        assert!(ids.insert(id));

        keyspace.lease_revoke(id).wait().unwrap();
        disk = disk.crash(CrashStyle::KeepNone, 0);
    }
}

#[test]
fn the_clock_is_fixed_unless_another_is_added() {
    #[derive(Debug)]
    struct OwnClock;

    impl Clock for OwnClock {
        fn monotonic(&self) -> Duration {
            Duration::ZERO
        }

        fn wall_ms(&self) -> u64 {
            7
        }
    }

    let builder = || Keyspace::builder("/data").simulated_disk(&SimFs::new());
    assert_eq!(builder().open().unwrap().wall_ms(), 1_767_225_600_000);
    assert_eq!(builder().clock(OwnClock).open().unwrap().wall_ms(), 7);
}
