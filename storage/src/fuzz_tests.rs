//! The fuzz targets of the WAL, and the list of this crate's targets. `tests/simulation/fuzz/README.md` has their rules.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]

use std::path::Path;
use std::sync::Arc;

use crate::db::file::fuzz_tests as pages;
use crate::db::fuzz_tests as db;
use crate::fs::{FileSystem, OpenMode, SimFs};
use crate::model::access::{AccessChange, Caller, PasswordHash, Permission};
use crate::mvcc::apply::branches::Branches;
use crate::mvcc::apply::command::Command;
use crate::offline::snapshot::fuzz_tests as snapshots;
use crate::wal::frame::{CRC_LEN, Frame, FrameBuffer, FrameHeader, HEADER_LEN};
use crate::wal::{LocalWal, Wal};
use crate::*;

/// A name, a parser that returns whether it accepts its input, and the seeds.
pub type FuzzTarget = (&'static str, fn(&[u8]) -> bool, fn() -> Vec<Vec<u8>>);

/// The targets of this crate.
pub const TARGETS: [FuzzTarget; 10] = [
    ("command", command, command_seeds),
    ("wal-frame", frame, frame_seeds),
    ("wal-segment", segment, segment_seeds),
    db::CODEC,
    db::ROWS,
    pages::REDB_PAGE,
    snapshots::ETCD_SNAPSHOT,
    snapshots::ETCD_IMPORT,
    snapshots::ETCD_WAL_FRAMES,
    snapshots::OLD_SNAPSHOT,
];

const WAL: WalId = WalId(7);
const SEGMENT: &str = "/in/0000000000000001.seg";
const SEGMENT_BYTES: usize = 16 << 10;
/// The header of a segment: its bytes under the checksum, and the bytes up to the first frame.
const SEGMENT_HEAD_BYTES: usize = 56;
const FRAMES_AT: usize = 4096;

/// A simulated disk with one file in the folder `/in`.
pub(crate) fn disk_with(path: &str, bytes: &[u8]) -> SimFs {
    let fs = SimFs::new();
    fs.create_dir(Path::new("/in")).unwrap();
    fs.open(Path::new(path), OpenMode::CreateNew).unwrap().write_at(0, bytes).unwrap();
    fs
}

pub(crate) fn without_last_zeros(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)]
}

/// The input is a record's kind and its payload.
fn command(input: &[u8]) -> bool {
    let Some((kind, payload)) = input.split_first() else { return false };
    let Ok(command) = Command::decode(*kind, &Bytes::copy_from_slice(payload)) else { return false };
    if let Command::Txn(txn, _) = command.action() {
        assert_eq!(txn.check_nesting(), Ok(()), "a deeper transaction can overflow the stack");
    }

    let mut written = Vec::new();
    command.write(&mut written, 1);
    assert!(Command::decode(command.kind(), &written.into()) == Ok(command));
    true
}

fn commands() -> Vec<Command> {
    let put = Put::new("key", "value").unwrap().with_lease(LeaseId(7));
    let delete = DeleteRange::prefix("k").unwrap();
    let inner = Txn::new().when(Compare::value("key", "old").unwrap()).then(put.clone());
    let txn = Txn::new().then(Op::Txn(inner)).then(RangeRequest::prefix("k").unwrap()).otherwise(delete.clone());
    let mut branches = Branches::default();
    branches.take(&txn, true);
    let permission = Permission { kind: 2, key: "a".into(), range_end: "b".into() };
    let source_put = SourcePut { create: 2, version: 1, lease: 7, value: "value".into() };
    let change = SourceChange { key: "key".into(), sub: 0, put: Some(source_put) };

    vec![
        Command::Put(put.clone()),
        Command::DeleteRange(delete),
        Command::Txn(txn.clone(), None),
        Command::Txn(txn, Some(branches)),
        Command::Compact(300),
        Command::Forget(KeyRange::all(), 7),
        Command::Raise { compacted: -1, to: 1 << 40 },
        Command::LeaseGrant(LeaseId(7), 60),
        Command::LeaseExpire(LeaseId(7), Position(300)),
        Command::SetAlarm(MemberId(1), AlarmKind::NoSpace, true),
        Command::ChangeAccess(Box::new(AccessChange::AddUser("ann".into(), Some(PasswordHash("hash".into()))))),
        Command::ChangeAccess(Box::new(AccessChange::GrantPermission("reader".into(), permission))),
        Command::Undo(Box::new(Command::OnBehalf(Caller::LoggedIn("ann".into(), 3), Box::new(Command::Put(put))))),
        Command::Replicate(Box::new(SourceRecord::Revision(2, vec![change]))),
    ]
}

fn command_seeds() -> Vec<Vec<u8>> {
    let deepest = (1..Txn::NESTING_MAX).fold(Txn::new(), |inner, _| Txn::new().then(Op::Txn(inner)));
    let record = |command: Command| {
        let mut record = vec![command.kind()];
        command.write(&mut record, usize::MAX);
        record
    };
    commands().into_iter().chain([Command::Txn(deepest, None)]).map(record).collect()
}

/// The input is a frame without its last checksum. Both checksums are corrected.
fn frame(input: &[u8]) -> bool {
    let mut bytes = input.to_vec();
    if let Some((covered, crc)) = bytes.get_mut(..HEADER_LEN).and_then(<[u8]>::split_last_chunk_mut) {
        *crc = crc32fast::hash(covered).to_le_bytes();
    }
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());

    let bytes = Bytes::from(bytes);
    let decoded = Frame::decode(&bytes);
    assert_eq!(FrameBuffer::from_stamped(&bytes).is_ok(), decoded.is_ok());
    let Ok(frame) = decoded else { return false };

    let mut again = FrameBuffer::new(&frame.header);
    frame.records.iter().for_each(|record| again.push(record.kind, |out| out.extend(&record.payload)));
    assert_eq!(again.stamp(frame.wal, frame.position), bytes);
    true
}

fn frame_of(commands: &[Command]) -> FrameBuffer {
    let mut frame = FrameBuffer::new(&FrameHeader {
        member: MemberId(1),
        generation: 2,
        writer: WriterId(3),
        number: 4,
        applied: Position(0),
        applied_digest: Digest::default(),
        time_ms: 5,
    });
    commands.iter().for_each(|command| frame.push(command.kind(), |out| drop(command.write(out, usize::MAX))));
    frame
}

fn frame_seeds() -> Vec<Vec<u8>> {
    let seed = |commands: &[Command]| {
        frame_of(commands).stamp(WAL, Position(1)).split_last_chunk::<CRC_LEN>().unwrap().0.to_vec()
    };
    commands().chunks(4).map(seed).collect()
}

/// The input is a segment without its zeros and its header's checksum. The frames keep their checksums, so this tests
/// the header, the sectors and the search for the WAL's end.
fn segment(input: &[u8]) -> bool {
    let Some((head, frames)) = input.split_at_checked(SEGMENT_HEAD_BYTES) else { return false };
    let mut bytes = [head, &crc32fast::hash(head).to_le_bytes()].concat();
    bytes.resize(FRAMES_AT, 0);
    bytes.extend(frames);
    bytes.resize(SEGMENT_BYTES, 0);

    let fs = Arc::new(disk_with(SEGMENT, &bytes));
    let Ok(mut wal) = LocalWal::open(fs, Path::new("/in"), WAL, SEGMENT_BYTES as u64) else { return false };
    let Ok(frames) = wal.read(wal.first(), usize::MAX) else { return false };
    assert!(frames.iter().all(|frame| Frame::decode(&frame.bytes).is_ok()), "a corrupt frame is replayed");
    true
}

fn segment_seeds() -> Vec<Vec<u8>> {
    let seed = |frames: usize| {
        let fs = SimFs::new();
        fs.create_dir(Path::new("/in")).unwrap();
        let mut wal = LocalWal::create(Arc::new(fs.clone()), Path::new("/in"), WAL, SEGMENT_BYTES as u64).unwrap();
        for repeats in 1..=frames {
            wal.append(&mut frame_of(&vec![commands(); repeats].concat()), Digest::default()).unwrap();
        }

        let bytes = fs.contents(SEGMENT).unwrap();
        [&bytes[..SEGMENT_HEAD_BYTES], without_last_zeros(&bytes[FRAMES_AT..])].concat()
    };
    [0, 1, 3].map(seed).into()
}

#[test]
fn no_mutation_of_a_seed_breaks_a_parser() {
    let replay_all = || {
        for target in TARGETS {
            kit::fuzz::replay(target, if target.0 == snapshots::ETCD_IMPORT.0 { 100 } else { 1000 });
        }
    };
    // The WAL's commands are decoded on a stack of this size.
    let thread = std::thread::Builder::new().stack_size(crate::keyspace::lifecycle::open::COMMITTER_STACK);
    thread.spawn(replay_all).unwrap().join().unwrap();
}
