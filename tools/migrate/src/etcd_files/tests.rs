//! The reader of etcd's log, on random logs and on corrupt ones.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use prost::Message;
use storage::fs::sim::Prng;
use storage::{Error, MemberId, StoppedEtcd};

use super::records::{
    self, ConfChange, ConfState, HardState, RaftEntry, RaftSnapshot, SnapFile, SnapshotMetadata, WalIds, WalSnapshot,
};
use super::wal::{WalEnding, WalWriter};
use super::{RaftMembers, V2Request, V2Store, table_of};
use rpc_members::protocol::EntryId;

const IDS: WalIds = WalIds { member: 7, cluster: 9 };

/// The files of a log, each with its first index, and the entries that are left in it.
#[derive(Default)]
struct RandomLog {
    files: Vec<(usize, Vec<u8>)>,
    entries: Vec<RaftEntry>,
}

fn random_log(rng: &mut Prng) -> RandomLog {
    let mut log = RandomLog::default();
    let mut writer = WalWriter::default();
    let mut first = 0;
    let mut term = 2;
    writer.begin(&IDS);
    for _ in 0..=rng.below(30) {
        if rng.chance(15) {
            log.files.push((first, std::mem::take(&mut writer.bytes)));
            first = log.entries.len() + 1;
            writer.begin(&IDS);
        }
        if rng.chance(15) {
            term += 1;
            log.entries.truncate(log.entries.len().saturating_sub(rng.below(4) as usize));
        }
        let data = vec![0x22; [0, 1, 9, 2000][rng.below(4) as usize]].into();
        log.entries.push(RaftEntry { kind: 0, term, index: log.entries.len() as u64 + 1, data });
        writer.push(records::HARD_STATE, &HardState { term, vote: 0, commit: 0 });
        writer.push(records::ENTRY, log.entries.last().unwrap());
    }
    log.files.push((first, writer.bytes));
    log
}

fn read(files: &[(usize, Vec<u8>)], applied: EntryId) -> Result<WalEnding, Error> {
    let dir = tempfile::tempdir().unwrap();
    for (sequence, (first, bytes)) in files.iter().enumerate() {
        std::fs::write(dir.path().join(format!("{sequence:016x}-{first:016x}.wal")), bytes).unwrap();
    }
    WalEnding::read(dir.path(), applied)
}

#[test]
fn the_entries_behind_the_database_file_are_found() {
    for seed in 0..200 {
        let mut rng = Prng::new(seed);
        let log = random_log(&mut rng);
        let applied = rng.below(log.entries.len() as u64) as usize;
        let ending = read(&log.files, log.entries[applied].id()).unwrap();
        assert_eq!(ending.entries, log.entries[applied + 1..], "seed {seed}");
        assert_eq!((ending.cluster, ending.member, ending.last), (9, MemberId(7), log.entries.last().unwrap().id()));
        assert!(ending.is_whole() && !ending.is_as_restored(), "seed {seed}");
    }
}

#[test]
fn a_torn_last_record_is_left_out_and_other_damage_is_named() {
    let entry = |index| RaftEntry { kind: 0, term: 2, index, data: vec![0x22; 2000].into() };
    let mut writer = WalWriter::default();
    writer.begin(&IDS);
    (1..=2).for_each(|index| writer.push(records::ENTRY, &entry(index)));
    let whole = writer.bytes;
    let zeroed = [&whole[..3072], &[0; 4096]].concat();
    for torn in [whole[..whole.len() - 9].to_vec(), zeroed] {
        assert_eq!(read(&[(0, torn.clone())], EntryId::default()).unwrap().entries, [entry(1)]);
        assert!(matches!(read(&[(0, torn), (3, Vec::new())], EntryId::default()), Err(Error::Corrupt { .. })));
    }
    let mut flipped = whole;
    flipped[3000] ^= 1;
    assert!(read(&[(0, flipped)], EntryId::default()).unwrap_err().to_string().contains(".wal at offset"));
}

#[test]
fn a_damaged_log_never_gives_an_entry_that_was_not_written() {
    let mut refused = 0;
    for seed in 0..300 {
        let mut rng = Prng::new(seed);
        let mut log = random_log(&mut rng);
        let bytes = &mut log.files[0].1;
        let at = rng.below(bytes.len() as u64) as usize;
        bytes.iter_mut().skip(at).take(4).for_each(|byte| *byte = rng.next_u64() as u8);
        match read(&log.files, EntryId::default()) {
            Ok(ending) => assert!(ending.entries.iter().all(|entry| entry.data.iter().all(|byte| *byte == 0x22))),
            Err(_) => refused += 1,
        }
    }
    assert!(refused > 200, "{refused}");
}

#[test]
fn a_snapshot_or_a_database_file_beyond_the_log_replaces_it() {
    let mut writer = WalWriter::default();
    writer.begin(&IDS);
    (1..=3).for_each(|index| writer.push(records::ENTRY, &RaftEntry { term: 2, index, ..RaftEntry::default() }));
    let ahead = read(&[(0, writer.bytes.clone())], EntryId { term: 3, index: 2 }).unwrap();
    assert!(ahead.is_whole() && ahead.entries.is_empty() && ahead.last == EntryId { term: 3, index: 2 });
    writer.push(records::SNAPSHOT, &WalSnapshot { index: 90, term: 3, members: None });
    let receiving = read(&[(0, writer.bytes)], EntryId { term: 2, index: 1 }).unwrap();
    assert!(!receiving.is_whole() && receiving.last == EntryId { term: 3, index: 90 });
}

/// The members of a database file with the rows 1, 2 and 3. The snapshot is at index 1; a change is index, kind and member.
fn members(snapshot: &[u64], changes: &[(u64, i32, u64)], applied_index: u64) -> Result<Vec<u64>, String> {
    let folder = tempfile::tempdir().unwrap();
    let snap = folder.path().join("snap");
    std::fs::create_dir(&snap).unwrap();
    let state = ConfState { voters: snapshot.to_vec(), learners: Vec::new() };
    let metadata = Some(SnapshotMetadata { members: Some(state), index: 1, term: 1 });
    let snapshot = RaftSnapshot { store: Vec::new(), metadata }.encode_to_vec();
    let file = SnapFile { checksum: crc32c::crc32c(&snapshot), snapshot };
    std::fs::write(snap.join("1-1.snap"), file.encode_to_vec()).unwrap();
    let mut writer = WalWriter::default();
    writer.begin(&IDS);
    for &(index, kind, member) in changes {
        let data = ConfChange { kind, member, row: b"{}".to_vec() }.encode_to_vec().into();
        writer.push(records::ENTRY, &RaftEntry { kind: 1, term: 1, index, data });
    }
    std::fs::write(folder.path().join("0-0.wal"), writer.bytes).unwrap();
    let mut etcd = StoppedEtcd::default();
    etcd.members.rows = [1, 2, 3].map(|id| (MemberId(id), b"{}".to_vec())).into();
    let (table, _) = table_of(&etcd, RaftMembers::read(folder.path(), folder.path(), applied_index).as_ref(), None)?;
    Ok(table.members.keys().map(|id| id.0).collect())
}

#[test]
fn raft_corrects_the_rows_of_the_database_file() {
    use records::{ADD_LEARNER, ADD_VOTER, REMOVE};
    assert_eq!(members(&[4], &[(1, ADD_VOTER, 4)], 1), Ok(vec![4]), "restored by 3.4");
    assert_eq!(members(&[1], &[(2, ADD_LEARNER, 2), (3, ADD_VOTER, 5)], 3), Ok(vec![1, 2]), "one addition refused");
    assert_eq!(members(&[1, 2, 3], &[(2, REMOVE, 2), (3, REMOVE, 3)], 2), Ok(vec![1, 3]), "one removal applied");
    assert_eq!(members(&[1, 2], &[(2, REMOVE, 2), (2, ADD_VOTER, 3)], 2), Ok(vec![1, 2, 3]), "a replaced entry");
    assert_eq!(members(&[1], &[(3, ADD_VOTER, 2)], 3), Ok(vec![1, 2, 3]), "a gap in the log");
    assert_eq!(members(&[1], &[], 2), Ok(vec![1, 2, 3]), "the file is ahead of the log");
    assert!(members(&[1, 4], &[], 1).unwrap_err().contains("lacks its member 4"));
}

#[test]
fn only_a_leader_that_closed_its_log_vouches_for_an_uncommitted_entry() {
    for (vote, commit, beside, expected) in
        [(7, 0, "other", true), (8, 0, "other", false), (7, 1, "other", false), (7, 0, "0.tmp", false)]
    {
        let entry = RaftEntry { term: 2, index: 1, ..RaftEntry::default() };
        let mut writer = WalWriter::default();
        writer.begin(&IDS);
        writer.push(records::ENTRY, &entry);
        writer.push(records::HARD_STATE, &HardState { term: 2, vote, commit });
        writer.push(records::HARD_STATE, &HardState { term: 3, vote: IDS.member, commit });
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("0-0.wal"), writer.bytes).unwrap();
        std::fs::write(dir.path().join(beside), "").unwrap();

        let log = WalEnding::read(dir.path(), EntryId::default()).unwrap();
        assert_eq!(log.has_left_uncommitted(entry.id()), expected, "{vote} {commit} {beside}");
    }
}

/// The store after these entries, which are applied up to index 5.
fn v2_store(entries: &[RaftEntry]) -> V2Store {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("snap")).unwrap();
    let mut writer = WalWriter::default();
    writer.begin(&IDS);
    entries.iter().for_each(|entry| writer.push(records::ENTRY, entry));
    std::fs::write(folder.path().join("0-0.wal"), writer.bytes).unwrap();

    V2Store::read(folder.path(), folder.path(), 5).unwrap()
}

#[test]
fn a_v2_key_counts_until_it_is_surely_deleted() {
    let request =
        |method: &str, path: &str| V2Request { method: method.into(), path: path.into(), ..Default::default() };
    let log = [
        (1, request("PUT", "/0/version")),
        (2, request("PUT", "/1/a/b")),
        (3, request("POST", "/1/a")),
        (4, request("PUT", "/1/ab")),
        (5, V2Request { is_recursive: true, ..request("DELETE", "/1/a") }),
        (6, V2Request { prev_index: 9, ..request("DELETE", "/1/ab") }),
        (7, request("DELETE", "/1/ab")),
        (7, V2Request { is_dir: true, ..request("PUT", "/1/folder") }),
    ];
    let log = log.map(|(index, request)| RaftEntry { kind: 0, term: 2, index, data: request.encode_to_vec().into() });

    let counts: Vec<_> = (1..=log.len()).map(|len| v2_store(&log[..len]).keys.len()).collect();
    assert_eq!(counts, [0, 1, 2, 3, 1, 1, 0, 1]);
}

#[test]
fn a_member_has_the_last_url_that_etcd_accepted() {
    use records::{ADD_VOTER, UPDATE};
    let log = [
        (1, ADD_VOTER, 1, "a"),
        (2, ADD_VOTER, 2, "b"),
        (3, UPDATE, 1, "c"),
        (4, UPDATE, 2, "c"),
        (5, UPDATE, 3, "of no member"),
        (6, UPDATE, 1, "not applied"),
    ];
    let log = log.map(|(index, kind, member, url)| {
        let row = format!(r#"{{"peerURLs":["{url}"]}}"#).into();
        RaftEntry { kind: 1, term: 2, index, data: ConfChange { kind, member, row }.encode_to_vec().into() }
    });

    let urls: Vec<_> = v2_store(&log).members.into_values().flat_map(|row| row.peer_urls).collect();
    assert_eq!(urls, ["c", "b"]);
}
