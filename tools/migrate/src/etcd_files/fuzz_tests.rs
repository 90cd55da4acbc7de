//! The fuzz target of the records in etcd's WAL, and of its `.snap` file. `tests/simulation/fuzz/README.md` has its rules.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use std::fs;

use bytes::Bytes;
use prost::Message;
use storage::migration::push_wal_frame;

use super::records::{
    self, ConfChange, ConfState, HardState, RaftSnapshot, SnapFile, SnapshotMetadata, WalIds, WalRecord, WalSnapshot,
};
use super::{EntryId, EtcdMemberChange, RaftEntry, RaftMembers, V2Request, V2Store, WalEnding};

/// A name, a parser that returns whether it accepts its input, and the seeds.
pub type FuzzTarget = (&'static str, fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// The targets of this crate.
pub const TARGETS: [FuzzTarget; 1] = [("etcd-wal", member_folder, seeds)];

/// A record of this kind becomes the `.snap` file.
const SNAP_FILE: i64 = 0;
const APPLIED: EntryId = EntryId { term: 1, index: 2 };

/// The input is a list of records: the kind and the length, each as a u8, and the data. Frames and checksums are added.
fn member_folder(mut input: &[u8]) -> bool {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    fs::create_dir(folder.join("snap")).unwrap();

    let mut wal = Vec::new();
    let mut checksum = 0;
    while let [kind, len, rest @ ..] = input
        && let Some((data, rest)) = rest.split_at_checked(usize::from(*len))
    {
        if i64::from(*kind) == SNAP_FILE {
            let file = SnapFile { checksum: crc32c::crc32c(data), snapshot: data.to_vec() };
            fs::write(folder.join("snap/1.snap"), file.encode_to_vec()).unwrap();
        } else {
            checksum = crc32c::crc32c_append(checksum, data);
            let record = WalRecord { kind: i64::from(*kind), checksum, data: Bytes::copy_from_slice(data) };
            push_wal_frame(&mut wal, &record.encode_to_vec());
        }
        input = rest;
    }
    fs::write(folder.join("0-0.wal"), wal).unwrap();

    let _ = (RaftMembers::read(folder, folder, APPLIED.index), V2Store::read(folder, folder, APPLIED.index));
    let Ok(ending) = WalEnding::read(folder, APPLIED) else { return false };
    ending.entries.iter().for_each(|entry| drop(EtcdMemberChange::of(entry)));
    ending.is_whole()
}

fn record(kind: i64, message: &impl Message) -> Vec<u8> {
    [vec![u8::try_from(kind).unwrap(), u8::try_from(message.encoded_len()).unwrap()], message.encode_to_vec()].concat()
}

fn entry(kind: i32, index: u64, message: &impl Message) -> Vec<u8> {
    record(records::ENTRY, &RaftEntry { kind, term: 1, index, data: message.encode_to_vec().into() })
}

fn seeds() -> Vec<Vec<u8>> {
    let members = Some(ConfState { voters: vec![1], learners: vec![2] });
    let snapshot = RaftSnapshot {
        store: br#"{"Root":{"Children":{"a":{"Path":"/0/members/1/attributes","Value":"{\"name\":\"a\"}"}}}}"#.into(),
        metadata: Some(SnapshotMetadata { members: members.clone(), index: 1, term: 1 }),
    };
    let change = |kind| ConfChange { kind, member: 3, row: br#"{"peerURLs":["http://c:2380"]}"#.into() };
    let request = |method: &str| V2Request { method: method.into(), path: b"/1/a".into(), ..V2Request::default() };

    let records = [
        record(SNAP_FILE, &snapshot),
        record(records::IDS, &WalIds { member: 1, cluster: 9 }),
        record(records::SNAPSHOT, &WalSnapshot { index: 1, term: 1, members }),
        entry(1, 2, &change(records::ADD_VOTER)),
        entry(1, 3, &change(records::UPDATE)),
        entry(0, 4, &request("PUT")),
        entry(0, 5, &request("DELETE")),
        record(records::HARD_STATE, &HardState { term: 1, vote: 1, commit: 5 }),
    ];
    vec![records.concat()]
}

#[test]
fn no_mutation_of_a_seed_breaks_a_parser() {
    TARGETS.into_iter().for_each(|target| kit::fuzz::replay(target, 300));
}
