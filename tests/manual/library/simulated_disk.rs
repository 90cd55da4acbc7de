//! `KeyspaceBuilder::simulated_disk`.

use std::path::PathBuf;
use std::time::Duration;

use sternpost::fs::SimFs;
use sternpost::fs::sim::CrashStyle;
use sternpost::{BoxError, Clock, Keyspace, LeaseId, ManualClock, Put, WatchSpec};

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
    assert_eq!(builder().open().unwrap().server().wall_ms(), 1_767_225_600_000);
    assert_eq!(builder().clock(OwnClock).open().unwrap().server().wall_ms(), 7);
}

#[test]
fn a_manual_clock_expires_a_lease_that_has_survived_a_power_cut() -> Result<(), BoxError> {
    let clock = ManualClock::new();
    let open = |disk: &SimFs| Keyspace::builder("/data").simulated_disk(disk).clock(clock.clone()).open();
    let disk = SimFs::new();
    let keyspace = open(&disk)?;
    let lease = keyspace.lease_grant(None, 3600).wait()?.id;
    keyspace.put(Put::new("leader", "a")?.with_lease(lease)).wait()?;

    let disk = disk.crash(CrashStyle::KeepNone, 0);
    drop(keyspace);
    let keyspace = open(&disk)?;
    let mut watch = keyspace.watch(WatchSpec::key("leader")?)?;
    clock.advance(Duration::from_secs(60));
    put(&keyspace, "other", "");
    assert!(keyspace.get("leader")?.is_some());

    // Only the clock wakes the keyspace now: in real time, the lease has almost an hour left.
    clock.advance(Duration::from_secs(7200));
    assert_eq!(watch.next_batch().wait()?.events[0].value(), None);
    assert!(open(&disk.crash(CrashStyle::KeepNone, 0))?.get("leader")?.is_none());
    Ok(())
}

#[test]
fn a_manual_clock_fires_a_timeout() -> Result<(), BoxError> {
    let clock = ManualClock::new();
    let keyspace = Keyspace::builder("/data").simulated_disk(&SimFs::new()).clock(clock.clone()).open()?;
    let mut watch = keyspace.watch(WatchSpec::key("quiet")?)?;

    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| watch.next_batch_timeout(Duration::from_secs(3600)).wait());
        while !waiter.is_finished() {
            clock.advance(Duration::from_secs(600));
            std::thread::yield_now();
        }
        assert!(waiter.join().unwrap()?.is_none());
        Ok(())
    })
}
