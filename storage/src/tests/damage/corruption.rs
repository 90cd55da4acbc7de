//! A corrupt database file under an open keyspace: what is refused, what goes on, and how long the verdict lasts.

use super::*;
use crate::fs::{FileSystem, OpenMode};
use crate::tests::damage::scrubbing::scrub;
use crate::tests::gate::within;

const KEYS: usize = 600;
const HIT: &str = "key 0300";
const LEASE: LeaseId = LeaseId(5);

fn db_file() -> PathBuf {
    dir().join("base.redb")
}

fn name(number: usize) -> String {
    format!("key {number:04}")
}

/// A closed store without unused pages, in which `HIT` has a lease.
fn filled() -> Machine {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    keyspace.lease_grant(Some(LEASE), 10).wait().unwrap();
    for number in 0..KEYS {
        let lease = if name(number) == HIT { PutLease::Attach(LEASE) } else { PutLease::Detach };
        keyspace.put(Put { lease, ..put(&name(number), format!("value {number:04}")) }).wait().unwrap();
    }
    keyspace.defragment().wait().unwrap();
    keyspace.close().unwrap();
    machine
}

/// Flips a bit in the last of these bytes, wherever the file has them.
fn flip(machine: &Machine, bytes: &[u8]) {
    let file = machine.disk.contents(db_file()).unwrap();
    let offsets: Vec<usize> = (0..file.len()).filter(|at| file[*at..].starts_with(bytes)).collect();
    assert!(!offsets.is_empty());
    offsets.iter().for_each(|at| machine.disk.flip_bit(db_file(), 8 * (at + bytes.len()) as u64 - 2).unwrap());
}

fn is_corrupt<T>(outcome: Result<T, Error>) -> bool {
    matches!(outcome, Err(Error::Corrupt { .. }))
}

fn has_alarm(keyspace: &Keyspace) -> bool {
    keyspace.status().alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt)
}

/// The number of keys that are refused. The others must be right.
fn refused_keys(keyspace: &Keyspace) -> usize {
    let mut refused = 0;
    for number in 0..KEYS {
        match keyspace.get(name(number)) {
            Err(Error::Corrupt { .. }) => refused += 1,
            found => assert_eq!(found.unwrap().unwrap().value, format!("value {number:04}")),
        }
    }
    refused
}

fn await_end_of_writes(keyspace: &Keyspace) -> Error {
    let keyspace = keyspace.clone();
    within("the end of writes", move || Pending::new(async move { Ok(keyspace.failed().await) }).wait().unwrap())
}

#[test]
fn a_write_to_a_corrupt_row_is_refused_alone_and_before_the_log() {
    let mut machine = filled();
    flip(&machine, b"value 0300");

    for start in 0..3 {
        let keyspace = machine.open().unwrap();
        assert_eq!(has_alarm(&keyspace), start > 0);

        let applied = keyspace.status().applied;
        let nested = Txn::new().then(Txn::new().then(put(HIT, "again")));
        assert!(is_corrupt(keyspace.put(put(HIT, "again")).wait()));
        assert!(is_corrupt(keyspace.delete(HIT).wait()));
        assert!(is_corrupt(keyspace.delete_range(DeleteRange::prefix("key").unwrap()).wait()));
        assert!(is_corrupt(keyspace.txn(nested.clone()).wait()));
        assert!(is_corrupt(keyspace.txn(nested.when(Compare::missing("none").unwrap())).wait()));
        assert!(is_corrupt(keyspace.lease_revoke(LEASE).wait()));
        assert_eq!(keyspace.status().applied, applied);

        // The flush copies the damaged row into a page with a new checksum.
        keyspace.put(put(&name(301), "value 0301")).wait().unwrap();
        keyspace.flush().unwrap();
        assert_eq!(refused_keys(&keyspace), 1);
        assert!(has_alarm(&keyspace) && keyspace.corruption().unwrap().to_string().starts_with("/data/base.redb"));
        machine = machine.after_power_cut(fs::sim::CrashStyle::KeepNone);
    }
}

/// A closed store in which `HIT` has index rows from three lives, and `gone` is deleted.
fn with_old_versions(keeps_history: bool) -> Machine {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    keyspace.compress_values(keeps_history).unwrap();
    keyspace.keep_history(keeps_history.then(|| HistoryPolicy::new(Duration::from_secs(3600)))).unwrap();
    for life in ["first life", "second life", "third life"] {
        keyspace.delete(HIT).wait().unwrap();
        keyspace.put(put(HIT, life)).wait().unwrap();
    }
    keyspace.put(put("gone", "long ".repeat(200))).wait().unwrap();
    keyspace.delete("gone").wait().unwrap();
    keyspace.put(put("last", "1")).wait().unwrap();
    keyspace.defragment().wait().unwrap();
    keyspace.close().unwrap();
    machine
}

fn compact_all(keyspace: &Keyspace) {
    keyspace.put(put("last", "2")).wait().unwrap();
    let revision = keyspace.revision();
    keyspace.compact(revision.0).wait().unwrap();
    keyspace.maintenance().wait_swept(revision).unwrap();
}

#[test]
fn a_compaction_passes_an_altered_index_row_and_brings_no_deleted_key_back() {
    for (life, keeps_history) in
        [("first life", false), ("first life", true), ("third life", false), ("third life", true)]
    {
        let machine = with_old_versions(keeps_history);
        flip(&machine, life.as_bytes());

        for _ in 0..2 {
            let keyspace = machine.open().unwrap();
            let is_newest = life == "third life";
            assert_eq!(is_corrupt(keyspace.delete(HIT).wait()), is_newest);
            compact_all(&keyspace);

            assert!(if is_newest { is_corrupt(keyspace.get(HIT)) } else { keyspace.get(HIT) == Ok(None) });
            assert_eq!(scrub(&keyspace, 5000).unwrap().damage.len(), 1, "{life} {keeps_history}");
            assert!(has_alarm(&keyspace) && !keyspace.server().is_read_only());
            keyspace.close().unwrap();
        }
    }
}

#[test]
fn a_compaction_drops_an_old_version_whichever_of_its_bytes_is_altered() {
    let sound = with_old_versions(false);
    let keyspace = sound.open().unwrap();
    // The deletion of `gone`.
    let mut row = Vec::new();
    let mut note_last = |_: &[u8], found: &[u8]| {
        if found.windows(4).any(|bytes| bytes == b"gone") {
            row = found.to_vec();
        }
        Ok(())
    };
    keyspace.inner.shared.view().sources.db.each_row(crate::db::TableId::Changes, &mut note_last).unwrap();
    assert!(!row.is_empty());
    keyspace.close().unwrap();

    for byte in 0..row.len() {
        let machine = sound.after_power_cut(fs::sim::CrashStyle::KeepAll);
        let file = machine.disk.contents(db_file()).unwrap();
        for at in (0..file.len()).filter(|at| file[*at..].starts_with(&row)) {
            machine.disk.flip_bit(db_file(), 8 * (at + byte) as u64).unwrap();
        }

        let keyspace = machine.open().unwrap();
        assert_eq!(scrub(&keyspace, 5000).unwrap().damage.len(), 1, "byte {byte}");
        compact_all(&keyspace);
        assert_eq!(scrub(&keyspace, 5000).unwrap().damage, [], "byte {byte}");
        keyspace.verify().unwrap();
        assert!(!has_alarm(&keyspace) && keyspace.get("gone") == Ok(None));
    }
}

#[test]
fn a_condition_that_only_an_earlier_write_leads_to_is_read_before_the_log() {
    let machine = filled();
    flip(&machine, b"value 0300");
    let keyspace = machine.open().unwrap();

    let txn = Txn::new().when(Compare::exists("new").unwrap()).when(Compare::missing(HIT).unwrap());
    keyspace.hooks().hold(true);
    let (first, second) = (keyspace.put(put("new", "1")), keyspace.txn(txn));
    keyspace.hooks().hold(false);

    first.wait().unwrap();
    assert!(is_corrupt(second.wait()));
    assert!(!keyspace.server().is_read_only());
}

#[test]
fn a_lease_with_a_corrupt_row_stays_while_others_expire() {
    let machine = filled();
    flip(&machine, b"value 0300");
    let keyspace = machine.open().unwrap();
    keyspace.lease_grant(Some(LeaseId(6)), 20).wait().unwrap();

    machine.clock.advance(30_000);
    keyspace.put(put("other", "1")).wait().unwrap();
    keyspace.put(put("other", "2")).wait().unwrap();
    assert_eq!(keyspace.leases(), [LEASE]);
    keyspace.close().unwrap();
    machine.open().unwrap().put(put("other", "3")).wait().unwrap();
}

#[test]
fn a_header_that_calls_the_last_commit_unsynced_changes_nothing() {
    let machine = filled();
    let keyspace = machine.open().unwrap();
    keyspace.put(put("last", "1")).wait().unwrap();
    keyspace.close().unwrap();
    drop(keyspace);

    machine.disk.flip_bit(db_file(), 8 * 9 + 3).unwrap();
    let report = salvaging::salvaged(&machine).unwrap();
    assert_eq!((report.keys, report.frames, report.lost), (KEYS as u64 + 1, 0, Vec::new()));
    assert!(machine.open().unwrap().get("last").unwrap().is_some());
}

#[test]
fn a_damaged_key_makes_the_store_read_only_until_the_file_is_restored() {
    let machine = filled();
    flip(&machine, b"key 0300\0\x01");

    for start in 0..2 {
        let keyspace = machine.open().unwrap();
        assert_eq!(has_alarm(&keyspace), start > 0);
        let refusal = keyspace.get(HIT).unwrap_err().to_string();
        assert!(refusal.ends_with("a page of the database file does not match its checksum"), "{refusal}");
        assert!((1..KEYS / 4).contains(&refused_keys(&keyspace)));

        let cause = await_end_of_writes(&keyspace);
        assert!(cause.to_string().starts_with("/data/base.redb is damaged: the page at offset"), "{cause}");
        assert_eq!(keyspace.put(put("other", "1")).wait(), Err(Error::CorruptAlarm));
        assert_eq!((keyspace.server().barrier(), keyspace.close()), (Ok(()), Err(cause)));
    }

    flip(&machine, b"key 0300\0\x41");
    let keyspace = machine.open().unwrap();
    assert!(!has_alarm(&keyspace) && machine.disk.contents(dir().join("corrupt")).is_none());
    keyspace.put(put("other", "1")).wait().unwrap();
}

#[test]
fn reads_go_on_after_a_flush_has_met_a_damaged_page() {
    let machine = filled();
    // The last rows of `changes`, behind which a flush appends.
    let last = (KEYS as i64 + 1).to_be_bytes();
    flip(&machine, &[&last[..], &[0; 8]].concat());

    let keyspace = machine.open().unwrap();
    keyspace.put(put("new", "1")).wait().unwrap();
    assert_eq!(keyspace.flush(), Err(Error::CorruptAlarm));
    assert_eq!(refused_keys(&keyspace), 0);
    assert_eq!(get(&keyspace, "new").unwrap().value, "1");
    assert_eq!(get(&machine.after_power_cut(fs::sim::CrashStyle::KeepNone).open().unwrap(), "new").unwrap().value, "1");
}

#[test]
fn a_scrub_that_finds_nothing_ends_the_verdict() {
    let machine = filled();
    let keyspace = machine.open().unwrap();
    flip(&machine, b"value 0300");
    assert_eq!(scrub(&keyspace, 5000).unwrap().damage.len(), 1);
    assert!(has_alarm(&keyspace) && machine.disk.contents(dir().join("corrupt")).is_some());

    flip(&machine, b"value 030p");
    assert_eq!(scrub(&keyspace, 5000).unwrap().damage, []);
    assert!(!has_alarm(&keyspace) && machine.disk.contents(dir().join("corrupt")).is_none());
}

#[test]
fn no_flush_counts_once_the_file_has_left_its_place() {
    fn replace(disk: &SimFs, bytes: &[u8]) {
        disk.remove(&db_file()).unwrap();
        disk.open(&db_file(), OpenMode::CreateNew).unwrap().write_at(0, bytes).unwrap();
    }
    let accidents: [fn(&SimFs, &[u8]); 4] = [
        |disk, _| disk.remove(&db_file()).unwrap(),
        |disk, _| disk.open(&db_file(), OpenMode::ReadWrite).unwrap().set_len(8192).unwrap(),
        |disk, _| replace(disk, &disk.contents(db_file()).unwrap()),
        |disk, older| disk.damage(db_file(), 0, older).unwrap(),
    ];

    for accident in accidents {
        let machine = filled();
        let older = machine.disk.contents(db_file()).unwrap();
        let keyspace = machine.open().unwrap();
        keyspace.put(put("new", "1")).wait().unwrap();
        keyspace.flush().unwrap();
        keyspace.put(put("new", "2")).wait().unwrap();
        let flushed = || keyspace.inner.shared.published().sources.db.applied();
        let before = flushed();

        accident(&machine.disk, &older);
        assert!(keyspace.flush().is_err() && keyspace.put(put("new", "3")).wait().is_err());
        assert_eq!(flushed(), before);
        assert_eq!(get(&keyspace, "new").unwrap().value, "2");
    }
}
