//! The crash test, and the simulated disk as `std::io` and relative paths see it.

use std::error::Error;
use std::io::{Read, Seek, SeekFrom, Write};

use sternpost::fs::sim::{CrashStyle, CrashTest};
use sternpost::fs::{FileSystem, IoFile, RealFs, SimFs};
use sternpost::{BoxError, Keyspace, Put};

use crate::builder_on;

type Verdict = Result<(), Box<dyn Error>>;

#[test]
fn a_failure_says_what_was_lost_and_its_seed_gives_it_again() {
    let workload = |disk: &SimFs| -> Verdict {
        let mut log = IoFile::create(disk, "log")?;
        log.write_all(b"synced")?;
        log.sync_all()?;
        disk.sync_dir(".".as_ref())?;
        Ok(log.write_all(&[1; 5000])?)
    };
    let is_whole = |disk: &SimFs, _: &[u64]| -> Verdict {
        let ones = disk.contents("log").unwrap_or_default().iter().filter(|byte| **byte == 1).count();
        if [0, 5000].contains(&ones) { Ok(()) } else { Err("torn".into()) }
    };

    let dir = tempfile::tempdir().unwrap();
    let run = |seed| CrashTest::new().seed(seed).save_in(dir.path()).run(workload, is_whole);
    let failure = run(0).unwrap_err();
    assert_eq!(run(0).as_ref(), Err(&failure));

    let text = failure.to_string();
    assert!(text.contains("log: 6 bytes long at its last sync, 5006 at the cut"), "{text}");
    assert!(text.contains("  torn: the unsynced write of 5000 bytes at 6\n"), "{text}");
}

#[test]
fn a_failure_of_a_store_with_threads_replays_from_its_file() {
    // It acknowledges a put that is only queued.
    let workload = |disk: &SimFs| -> Verdict {
        let keyspace = builder_on(disk).open()?;
        keyspace.hooks().hold(true);
        let queued = keyspace.put(Put::new("a", "1")?);
        disk.mark(1);
        keyspace.hooks().hold(false);
        Ok(queued.wait().map(drop)?)
    };
    let check = |disk: &SimFs, marks: &[u64]| -> Verdict {
        let bytes: Vec<u8> = disk.files().iter().flat_map(|file| disk.contents(file).unwrap()).collect();
        let is_lost = builder_on(disk).open()?.get("a")?.is_none() && !marks.is_empty();
        assert!(!is_lost, "lost on the disk {:x}", crc32fast::hash(&bytes));
        Ok(())
    };

    let dir = tempfile::tempdir().unwrap();
    let failure = CrashTest::new().save_in(dir.path()).run(workload, check).unwrap_err();
    assert!(failure.reason.starts_with("lost on the disk"), "{failure}");
    let file = failure.cut.clone().unwrap().file.unwrap();
    assert_eq!(CrashTest::replay(&file, check), Err(failure));
    assert_eq!(CrashTest::replay(&file, |_, _| Ok(())), Ok(()));
}

#[test]
fn a_test_that_could_not_fail_is_refused() {
    let reason = |workload: fn(&SimFs) -> Verdict| CrashTest::new().run(workload, |_, _| Ok(())).unwrap_err().reason;
    assert_eq!(reason(|_| Ok(())), "the workload has changed nothing on the disk that it was given");
    let restarts = reason(|disk| Ok(disk.restart().create_dir("a".as_ref())?));
    assert_eq!(restarts, "the workload has a call of `restart`, which a crash test cannot follow");
    assert_eq!(reason(|_| Err("no".into())), "the workload failed: no");
    assert!(
        CrashTest::replay("Cargo.toml", |_, _| Ok(())).unwrap_err().reason.ends_with("not the file of a power cut")
    );
}

#[test]
fn a_file_reads_writes_and_seeks_on_both_disks() {
    let dir = tempfile::tempdir().unwrap();
    let simulated = SimFs::new();
    for (fs, path) in [(&RealFs as &dyn FileSystem, dir.path().join("file")), (&simulated, "file".into())] {
        IoFile::create(fs, &path).unwrap().write_all(b"old and long").unwrap();
        IoFile::create(fs, &path).unwrap().write_all(b"one").unwrap();
        let mut file = IoFile::at_end(fs, &path).unwrap();
        file.write_all(b" two").unwrap();

        assert_eq!(file.seek(SeekFrom::End(-5)).unwrap(), 2);
        assert_eq!(std::io::read_to_string(&mut file).unwrap(), "e two");
        assert!(file.seek(SeekFrom::Current(-8)).is_err());
        file.seek(SeekFrom::Start(100)).unwrap();
        assert_eq!(file.read(&mut [0]).unwrap(), 0);
        assert!(IoFile::open(fs, &path).unwrap().write(b"x").is_err());
    }
}

#[test]
fn a_keyspace_at_a_relative_path_survives_a_power_cut_under_any_spelling() {
    let disk = SimFs::new();
    let keyspace = Keyspace::builder("./data").file_system(disk.clone()).open().unwrap();
    crate::put(&keyspace, "a", "1");

    let after = disk.crash(CrashStyle::KeepNone, 0);
    assert_eq!(after.list(".".as_ref()).unwrap(), ["data"]);
    assert!(Keyspace::builder("data/../data").file_system(after).open().unwrap().get("a").unwrap().is_some());
}

#[test]
fn a_workload_and_a_check_pass_on_a_box_error() {
    fn save(disk: &SimFs) -> Result<(), BoxError> {
        Ok(IoFile::create(disk, "value")?.write_all(b"blue")?)
    }
    fn check(disk: &SimFs, marks: &[u64]) -> Result<(), BoxError> {
        if marks.is_empty() || disk.contents("value").is_some() { Ok(()) } else { Err("lost".into()) }
    }

    let dir = tempfile::tempdir().unwrap();
    let outcome = CrashTest::new().save_in(dir.path()).run_with(
        |disk| {
            save(disk)?;
            disk.mark(1);
            Ok(())
        },
        check,
    );
    let failure = outcome.unwrap_err();
    assert_eq!(failure.reason, "lost");
    let file = failure.cut.clone().unwrap().file.unwrap();
    assert_eq!(CrashTest::replay_with(&file, check), Err(failure));
}
