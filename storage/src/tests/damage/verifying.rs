//! What a look from outside says of a data directory, and that it leaves everything as it is.

use super::*;
use crate::fs::sim::{CrashStyle, Prng};
use crate::fs::{FileSystem, OpenMode};

fn look(machine: &Machine) -> Result<VerifyReport, Error> {
    let disk: Arc<dyn FileSystem> = Arc::new(machine.disk.clone());
    verify(&dir(), &disk, 1 << 20)
}

/// A directory whose process lost power, with data in the database file and in the WAL; of each key the last value.
fn after_a_crash(seed: u64) -> Machine {
    let machine = Machine::new(seed);
    let keyspace = machine.open().unwrap();
    keyspace.lease_grant(Some(LeaseId(5)), 1000).wait().unwrap();
    for n in 0..330 {
        let lease = if n % 3 == 0 { PutLease::Attach(LeaseId(5)) } else { PutLease::Detach };
        keyspace.put(Put { lease, ..put(&format!("key {}", n % 70), vec![b'v'; n % 150]) }).wait().unwrap();
    }
    keyspace.flush().unwrap();
    keyspace.put(put("last", "in the log alone")).wait().unwrap();
    machine.after_power_cut(CrashStyle::KeepNone)
}

fn files(machine: &Machine) -> Vec<(PathBuf, Vec<u8>)> {
    let names = machine.disk.files().into_iter();
    names.map(|name| (name.clone(), machine.disk.contents(&name).unwrap())).collect()
}

#[test]
fn a_sound_directory_is_counted_and_left_as_it_is() {
    let machine = after_a_crash(1);
    let before = files(&machine);
    let report = look(&machine).unwrap();
    assert_eq!(report.damage, []);
    assert_eq!((report.versions, report.ahead, report.torn_bytes), (330, 1, 0));
    assert!(report.rows > 330 + 70 && report.frames > 0 && report.revision == Revision(331));
    assert_eq!(files(&machine), before);
    let keyspace = machine.open().unwrap();
    assert!(look(&machine).unwrap_err().to_string().contains("this process holds it"));
    keyspace.close().unwrap();
    drop(keyspace);
    let report = look(&machine).unwrap();
    assert_eq!((report.damage, report.ahead, report.versions), (vec![], 0, 331));
}

#[test]
fn what_is_no_data_directory_is_not_looked_at() {
    let machine = Machine::new(1);
    assert!(look(&machine).unwrap_err().to_string().contains("not a data directory"));
    assert!(machine.disk.files().is_empty());
    let import = Import::begin(&dir(), Revision(-1), &small(), &machine.environment()).unwrap();
    assert!(look(&machine).unwrap_err().to_string().contains("never completed"));
    drop(import);
}

#[test]
fn a_flipped_bit_in_a_value_and_a_cut_log_are_named() {
    let mut rng = Prng::new(3);
    let (mut db, mut wal) = (0, 0);
    for seed in 0..40 {
        let machine = after_a_crash(seed);
        let name = if seed % 2 == 0 { "base.redb" } else { "segments" };
        let is_spare = |file: &PathBuf| file.extension().is_some_and(|end| end == "new");
        let mut files_there = machine.disk.files().into_iter().filter(|file| !is_spare(file));
        let target = files_there.find(|file| file.starts_with(dir().join(name))).unwrap();
        let bytes = machine.disk.contents(&target).unwrap();
        // A value of the data, or a sector of a frame.
        let offsets: Vec<usize> = bytes
            .windows(24)
            .enumerate()
            .filter(|(_, window)| window.iter().all(|byte| *byte == b'v'))
            .map(|(at, _)| at)
            .collect();
        let at = offsets[rng.below(offsets.len() as u64) as usize] + 12;
        machine.disk.damage(&target, at as u64, b"w").unwrap();
        let before = files(&machine);
        let report = look(&machine).unwrap();
        assert_eq!(files(&machine), before);
        match report.damage.first() {
            Some(Error::Corrupt { place, .. }) if place.contains("offset") => wal += 1,
            Some(Error::Corrupt { place, .. }) if ["index", "history"].iter().any(|table| place.contains(table)) => {
                assert!(place.starts_with("/data/base.redb, "), "{place}");
                db += 1
            }
            // A page that is no longer in use.
            None if name == "base.redb" => {}
            other => panic!("{target:?} at {at}: {other:?}"),
        }
    }
    println!("{db} found in base, {wal} in the log");
    assert!(db >= 8 && wal >= 15, "{db}, {wal}");
}

#[test]
fn a_db_of_another_history_is_named() {
    let (one, other) = (after_a_crash(1), after_a_crash(2));
    let db = dir().join("base.redb");
    let bytes = other.disk.contents(&db).unwrap();
    one.disk.damage(&db, 0, &bytes).unwrap();
    let report = look(&one).unwrap();
    assert!(matches!(report.damage.as_slice(), [Error::WalMismatch { .. }]), "{report:?}");
}

#[test]
fn a_database_file_that_is_cut_short_is_named() {
    let machine = after_a_crash(1);
    machine.disk.open(&dir().join("base.redb"), OpenMode::ReadWrite).unwrap().set_len(10_000).unwrap();
    let at_the_start = machine.open().map(drop).unwrap_err();
    let by_verify = look(&machine).unwrap().damage.remove(0);
    for error in [at_the_start, by_verify] {
        assert!(error.to_string().starts_with("/data/base.redb is damaged: "), "{error}");
    }
}

#[test]
fn a_lost_identity_is_named_and_a_salvage_saves_every_key() {
    for is_missing in [true, false] {
        let machine = after_a_crash(1);
        let identity = dir().join("identity");
        if is_missing {
            machine.disk.remove(&identity).unwrap();
        } else {
            machine.disk.flip_bit(&identity, 8 * 20).unwrap();
        }
        let before = files(&machine);
        let error = look(&machine).unwrap_err();
        assert!(matches!(error, Error::Corrupt { .. }) && error.to_string().contains("identity"), "{error}");
        let report = super::salvaging::salvaged(&machine).unwrap();
        assert_eq!(report.lost.iter().map(|lost| lost.table).collect::<Vec<_>>(), ["identity"]);
        assert_eq!((report.keys, report.versions), (71, 331));
        let keyspace = Keyspace::open(&super::salvaging::out(), small(), machine.environment()).unwrap();
        assert_eq!(get(&keyspace, "last").unwrap().value, "in the log alone");
        assert!(before.iter().all(|(name, bytes)| machine.disk.contents(name).unwrap() == *bytes));
    }
}

#[test]
fn a_salvage_does_not_take_a_member_without_identity_for_a_single_node() {
    let machine = after_a_crash(1);
    machine.disk.remove(&dir().join("identity")).unwrap();
    machine.disk.create_dir(&dir().join("raft")).unwrap();
    machine.disk.open(&dir().join("raft/0000000000000001.seg"), OpenMode::CreateNew).unwrap();
    assert!(super::salvaging::salvaged(&machine).unwrap_err().to_string().contains("replace this member"));
}
