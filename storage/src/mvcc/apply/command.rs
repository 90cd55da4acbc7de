//! The commands that the WAL records, and their only encoder and decoder.
//!
//! The WAL is logical: a record contains the request, such as a put, and not its result. A replay applies the request
//! again. A record's payload is the command's fields in bincode, and its kind is one of the numbers in `kind`.
//!
//! Five commands share the kind `LEASE_EXPIRE`, whose payload is a lease id and a number. No lease has the id 0, and no
//! WAL position or Raft term has one of the three highest bits. No other file knows this encoding:
//!
//! | lease id | number | command |
//! |---|---|---|
//! | not 0 | a position | `LeaseExpire` |
//! | not 0 | bit 63, and a position | `LeaseBeginExpiry` |
//! | 0 | a term | `LeaseCheckpoint` |
//! | 0 | 0 | `TimeTick` |
//! | 0 | bit 61 | `CorrectTime`, with a doubt |
//! | 0 | bit 62, and a time | `CorrectTime`, with a set-back |

use std::io::{self, Write};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::model::access::{AccessChange, Caller};
use crate::model::error::Error;
use crate::model::request::{AlarmKind, DeleteRange, KeyRange, Op, Put, PutValue, Txn};
use crate::model::types::{LeaseId, MemberId, Position};
use crate::mvcc::apply::branches::Branches;
use crate::mvcc::apply::replica::SourceRecord;
use crate::mvcc::apply::time::TimeCorrection;
use crate::mvcc::apply::value_span::{TxnOperation, ValueSpan};
use crate::wal::frame::{LARGE_FRAME_LEN_MAX, MAX_FRAME_LEN};

/// A deterministic state change: it does not depend on a clock, on randomness or on the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Put(Put),
    DeleteRange(DeleteRange),
    /// A transaction, with its branches if the planner chose them before it was logged.
    Txn(Txn, Option<Branches>),
    /// The revision to compact to.
    Compact(i64),
    /// Compacts to the revision unless the store is compacted that far, and drops the kept history of the range.
    Forget(KeyRange, i64),
    /// Raises the revision after a recovery, unless the compacted revision has changed since its writer looked.
    Raise {
        compacted: i64,
        to: i64,
    },
    /// Raises the revision of a running store to this one, and compacts nothing.
    Bump(i64),
    /// A lease and its TTL in seconds.
    LeaseGrant(LeaseId, i64),
    LeaseRevoke(LeaseId),
    /// A logged renewal. The first one after a grant or a start is logged, and all are while leases have checkpoints.
    LeaseRenew(LeaseId),
    /// Expires a lease, but only if its last grant or logged renewal is still the one at this position.
    LeaseExpire(LeaseId, Position),
    /// Marks a lease as expiring, on the same condition. Its keys are too many for one revision, so later commands
    /// delete them in stages.
    LeaseBeginExpiry(LeaseId, Position),
    /// A checkpoint of the leases' remaining times, by the leader of this term. It changes no stored state.
    LeaseCheckpoint {
        term: u64,
    },
    /// Changes nothing. Its frame records the time.
    TimeTick,
    /// Says that the writer's clock is behind the store's time; see `time.rs`.
    CorrectTime(TimeCorrection),
    /// An alarm, raised or cleared by an operator.
    SetAlarm(MemberId, AlarmKind, bool),
    /// NOSPACE, raised or cleared by the store itself. Does not affect an alarm that an operator raised.
    OutOfSpace(MemberId, bool),
    ChangeAccess(Box<AccessChange>),
    /// A command that RBAC must authorize for this caller. The record contains the caller, the command's kind and the
    /// command.
    OnBehalf(Caller, Box<Command>),
    /// A command whose revision is remembered as an undo's. The record contains the command's kind and the command.
    Undo(Box<Command>),
    /// What a replica has read from its source.
    Replicate(Box<SourceRecord>),
}

/// The numbers of the record kinds in the WAL. A number is never reused for another kind.
mod kind {
    pub(super) const PUT: u8 = 1;
    pub(super) const DELETE_RANGE: u8 = 2;
    pub(super) const TXN: u8 = 3;
    pub(super) const COMPACT: u8 = 4;
    pub(super) const LEASE_GRANT: u8 = 5;
    pub(super) const LEASE_REVOKE: u8 = 6;
    pub(super) const LEASE_RENEW: u8 = 7;
    pub(super) const LEASE_EXPIRE: u8 = 8;
    pub(super) const SET_ALARM: u8 = 9;
    pub(super) const OUT_OF_SPACE: u8 = 10;
    pub(super) const DECIDED_TXN: u8 = 11;
    pub(super) const CHANGE_ACCESS: u8 = 12;
    pub(super) const ON_BEHALF: u8 = 13;
    pub(super) const FORGET: u8 = 14;
    pub(super) const RAISE: u8 = 15;
    pub(super) const BUMP: u8 = 16;
    pub(super) const UNDO: u8 = 17;
    pub(super) const REPLICATE: u8 = 18;
}

// What tells the commands of the kind `LEASE_EXPIRE` apart. The table at the top of this file explains them.
const NO_LEASE: LeaseId = LeaseId(0);
const BEGINS_EXPIRY: u64 = 1 << 63;
const SETS_BACK: u64 = 1 << 62;
const DOUBTS: u64 = 1 << 61;

/// The variant numbers of `Op::Put` and `Op::Txn`. `write_txn` writes them by hand, so they must match the derived
/// decoder.
const OP_PUT: u32 = 1;
const OP_TXN: u32 = 3;

impl Command {
    /// The command without its caller and its mark.
    pub(crate) fn action(&self) -> &Command {
        if let Command::OnBehalf(_, inner) | Command::Undo(inner) = self { inner.action() } else { self }
    }

    pub(crate) fn action_mut(&mut self) -> &mut Command {
        if let Command::OnBehalf(_, inner) | Command::Undo(inner) = self { inner.action_mut() } else { self }
    }

    pub(crate) fn caller(&self) -> Option<&Caller> {
        match self {
            Command::OnBehalf(caller, _) => Some(caller),
            Command::Undo(inner) => inner.caller(),
            _ => None,
        }
    }

    /// The number that names its kind in the WAL.
    pub(crate) fn kind(&self) -> u8 {
        match self {
            Command::Put(_) => kind::PUT,
            Command::DeleteRange(_) => kind::DELETE_RANGE,
            Command::Txn(_, None) => kind::TXN,
            Command::Txn(_, Some(_)) => kind::DECIDED_TXN,
            Command::Compact(_) => kind::COMPACT,
            Command::Forget(..) => kind::FORGET,
            Command::Raise { .. } => kind::RAISE,
            Command::Bump(_) => kind::BUMP,
            Command::LeaseGrant(..) => kind::LEASE_GRANT,
            Command::LeaseRevoke(_) => kind::LEASE_REVOKE,
            Command::LeaseRenew(_) => kind::LEASE_RENEW,
            Command::LeaseExpire(..)
            | Command::LeaseBeginExpiry(..)
            | Command::LeaseCheckpoint { .. }
            | Command::TimeTick
            | Command::CorrectTime(_) => kind::LEASE_EXPIRE,
            Command::SetAlarm(..) => kind::SET_ALARM,
            Command::OutOfSpace(..) => kind::OUT_OF_SPACE,
            Command::ChangeAccess(_) => kind::CHANGE_ACCESS,
            Command::OnBehalf(..) => kind::ON_BEHALF,
            Command::Undo(_) => kind::UNDO,
            Command::Replicate(_) => kind::REPLICATE,
        }
    }

    /// The encoded size. Errors: `RequestTooLarge` if the command fits into no frame.
    pub(crate) fn bytes(&self) -> Result<usize, Error> {
        self.bytes_within(COMMAND_BYTES_MAX)
    }

    /// Like `bytes`, with another limit.
    pub(crate) fn bytes_within(&self, limit: usize) -> Result<usize, Error> {
        let mut counter = ByteCounter(0);
        self.write(&mut counter, usize::MAX);
        match counter.0 {
            size if size > limit => Err(Error::RequestTooLarge { size, limit }),
            size => Ok(size),
        }
    }

    /// Encodes the command in the WAL's format.
    ///
    /// Returns where in `out` the values of its puts lie, for each value of at least `value_min` bytes, in the order of
    /// the puts. A flush can leave such a value in the WAL's segment instead of copying it.
    pub(crate) fn write(&self, out: &mut impl Output, value_min: usize) -> Vec<ValueSpan> {
        let mut values = ValueReport { value_min, spans: Vec::new() };
        self.write_reporting(out, &mut values);
        values.spans
    }

    fn write_reporting(&self, out: &mut impl Output, values: &mut ValueReport) {
        match self {
            Command::Put(put) => write_put(put, out, values),
            Command::DeleteRange(delete) => encode(delete, out),
            Command::Txn(txn, None) => write_txn(txn, out, values),
            Command::Txn(txn, Some(branches)) => {
                encode(branches, out);
                write_txn(txn, out, values);
            }
            Command::Compact(revision) | Command::Bump(revision) => encode(revision, out),
            Command::Forget(range, upto) => encode(&(range, upto), out),
            Command::Raise { compacted, to } => encode(&(compacted, to), out),
            Command::LeaseGrant(id, ttl) => encode(&(id, ttl), out),
            Command::LeaseRevoke(id) => encode(id, out),
            Command::LeaseRenew(id) => encode(id, out),
            Command::LeaseExpire(id, renewed_at) => encode(&(id, renewed_at.0), out),
            Command::LeaseBeginExpiry(id, renewed_at) => encode(&(id, BEGINS_EXPIRY | renewed_at.0), out),
            Command::LeaseCheckpoint { term } => encode(&(NO_LEASE, term), out),
            Command::TimeTick => encode(&(NO_LEASE, 0_u64), out),
            Command::CorrectTime(TimeCorrection::Doubt) => encode(&(NO_LEASE, DOUBTS), out),
            Command::CorrectTime(TimeCorrection::SetBack { from_ms }) => encode(&(NO_LEASE, SETS_BACK | from_ms), out),
            Command::SetAlarm(member, alarm, raised) => encode(&(member, alarm, raised), out),
            Command::OutOfSpace(member, raised) => encode(&(member, raised), out),
            Command::ChangeAccess(change) => encode(change, out),
            Command::Replicate(record) => encode(record, out),
            Command::OnBehalf(caller, action) => {
                encode(&(caller, action.kind()), out);
                action.write_reporting(out, values);
            }
            Command::Undo(inner) => {
                encode(&inner.kind(), out);
                inner.write_reporting(out, values);
            }
        }
    }

    /// Decodes a record of the WAL. Errors: `Corrupt` for an unknown kind or a malformed payload.
    pub(crate) fn decode(kind: u8, payload: &Bytes) -> Result<Command, Error> {
        Ok(match kind {
            kind::PUT => Command::Put(from_bytes(kind, payload)?),
            kind::DELETE_RANGE => Command::DeleteRange(from_bytes(kind, payload)?),
            kind::TXN => Command::Txn(from_bytes(kind, payload)?, None),
            kind::DECIDED_TXN => from_bytes(kind, payload).map(|(branches, txn)| Command::Txn(txn, Some(branches)))?,
            kind::COMPACT => Command::Compact(from_bytes(kind, payload)?),
            kind::FORGET => from_bytes(kind, payload).map(|(range, upto)| Command::Forget(range, upto))?,
            kind::RAISE => from_bytes(kind, payload).map(|(compacted, to)| Command::Raise { compacted, to })?,
            kind::BUMP => Command::Bump(from_bytes(kind, payload)?),
            kind::LEASE_GRANT => from_bytes(kind, payload).map(|(id, ttl)| Command::LeaseGrant(id, ttl))?,
            kind::LEASE_REVOKE => Command::LeaseRevoke(from_bytes(kind, payload)?),
            kind::LEASE_RENEW => Command::LeaseRenew(from_bytes(kind, payload)?),
            kind::LEASE_EXPIRE => from_bytes(kind, payload).map(|(id, number)| of_lease_expire_kind(id, number))?,
            kind::SET_ALARM => {
                from_bytes(kind, payload).map(|(member, alarm, raised)| Command::SetAlarm(member, alarm, raised))?
            }
            kind::OUT_OF_SPACE => {
                from_bytes(kind, payload).map(|(member, raised)| Command::OutOfSpace(member, raised))?
            }
            kind::CHANGE_ACCESS => Command::ChangeAccess(from_bytes(kind, payload)?),
            kind::REPLICATE => Command::Replicate(from_bytes(kind, payload)?),
            kind::ON_BEHALF => match from_front(kind, payload)? {
                ((_, kind::ON_BEHALF | kind::UNDO), _) => {
                    return Err(Error::corrupt("log", "a record has two callers"));
                }
                ((caller, kind), used) => {
                    Command::OnBehalf(caller, Box::new(Command::decode(kind, &payload.slice(used..))?))
                }
            },
            kind::UNDO => match from_front(kind, payload)? {
                (kind::UNDO, _) => return Err(Error::corrupt("log", "a record has two marks")),
                (kind, used) => Command::Undo(Box::new(Command::decode(kind, &payload.slice(used..))?)),
            },
            _ => return Err(Error::corrupt("log", format!("record kind {kind} is unknown to this version"))),
        })
    }

    /// True if the command is accepted even when the memtables are full: it uses almost no memory and may free space.
    pub(crate) fn needs_no_memory(&self) -> bool {
        matches!(
            self.action(),
            Command::Compact(_)
                | Command::Raise { .. }
                | Command::ChangeAccess(_)
                | Command::SetAlarm(..)
                | Command::OutOfSpace(..)
        )
    }

    /// True if the command adds data, which a full store refuses.
    pub(crate) fn needs_space(&self) -> bool {
        match self.action() {
            Command::Put(_) | Command::LeaseGrant(..) => true,
            Command::Txn(txn, _) => txn.puts_anything(),
            Command::Replicate(record) => record.needs_space(),
            _ => false,
        }
    }
}

/// The command that a record of the kind `LEASE_EXPIRE` stands for.
fn of_lease_expire_kind(id: LeaseId, number: u64) -> Command {
    match (id, number) {
        (NO_LEASE, 0) => Command::TimeTick,
        (NO_LEASE, DOUBTS) => Command::CorrectTime(TimeCorrection::Doubt),
        (NO_LEASE, _) if number & SETS_BACK != 0 => {
            Command::CorrectTime(TimeCorrection::SetBack { from_ms: number ^ SETS_BACK })
        }
        (NO_LEASE, term) => Command::LeaseCheckpoint { term },
        _ if number & BEGINS_EXPIRY != 0 => Command::LeaseBeginExpiry(id, Position(number ^ BEGINS_EXPIRY)),
        _ => Command::LeaseExpire(id, Position(number)),
    }
}

/// A bump raises the revision to a multiple of this. So a backup can tell the skipped revisions from lost ones.
pub const BUMP_UNIT: i64 = 1_000_000;

/// The largest command, in bytes: it fits a frame of its own. A request takes about its own size in the WAL.
pub const COMMAND_BYTES_MAX: usize = MAX_FRAME_LEN - 1024;

/// The largest command that `KeyspaceBuilder::allow_commands_up_to` can allow, in bytes.
pub const LARGE_COMMAND_BYTES_MAX: usize = LARGE_FRAME_LEN_MAX - 1024;

/// The limit for decoding a record that fits an ordinary frame, in bytes. bincode counts each number at the width of its
/// type, up to eight bytes, even if it is encoded in one. With a limit near the payload size, a transaction of many
/// small operations could be logged but never decoded.
const DECODE_LIMIT: usize = 16 * MAX_FRAME_LEN;
/// The same for a longer record.
const LARGE_DECODE_LIMIT: usize = 16 * LARGE_FRAME_LEN_MAX;

/// Variable-length integers keep records small. bincode allocates a string's stated length before it reads the bytes,
/// so only the limit stops a corrupt length from causing a huge allocation. The encoder ignores it.
fn config<const LIMIT: usize>() -> impl bincode::config::Config {
    bincode::config::standard().with_limit::<LIMIT>()
}

fn encode<T: Serialize>(value: &T, out: &mut impl Write) {
    bincode::serde::encode_into_std_write(value, out, config::<LARGE_DECODE_LIMIT>())
        .expect("writing to memory cannot fail");
}

/// The large values that were written so far.
struct ValueReport {
    value_min: usize,
    spans: Vec<ValueSpan>,
}

/// Encodes a put exactly as `encode` would, and reports the span of a large value.
fn write_put(put: &Put, out: &mut impl Output, values: &mut ValueReport) {
    let Put { key, value, lease, prev_kv } = put;
    encode(&(key, value), out);
    if let PutValue::Set(value) = value
        && value.len() >= values.value_min
    {
        // bincode writes a byte string as its length and then its bytes, so the output now ends with the value.
        let bytes = out.written() - value.len()..out.written();
        values.spans.push(ValueSpan { bytes, key: key.clone(), path: Vec::new() });
    }
    encode(&(lease, prev_kv), out);
}

/// Encodes a transaction exactly as `encode` would, and reports the spans of large values in all its branches.
fn write_txn(txn: &Txn, out: &mut impl Output, values: &mut ValueReport) {
    let Txn { compares, success, failure } = txn;
    encode(compares, out);
    for (succeeded, ops) in [(true, success), (false, failure)] {
        encode(&(ops.len() as u64), out);
        for (number, op) in ops.iter().enumerate() {
            let earlier = values.spans.len();
            match op {
                Op::Put(put) => {
                    encode(&OP_PUT, out);
                    write_put(put, out, values);
                }
                Op::Txn(nested) => {
                    encode(&OP_TXN, out);
                    write_txn(nested, out, values);
                }
                Op::Range(_) | Op::DeleteRange(_) => encode(op, out),
            }
            for span in values.spans.iter_mut().skip(earlier) {
                span.path.push(TxnOperation { succeeded, op: number });
            }
        }
    }
}

/// A writer that cannot fail.
pub(crate) trait Output: Write {
    /// The number of bytes written so far.
    fn written(&self) -> usize;
}

impl Output for Vec<u8> {
    fn written(&self) -> usize {
        self.len()
    }
}

/// A writer that counts bytes and discards them.
pub(crate) struct ByteCounter(pub(crate) usize);

impl Output for ByteCounter {
    fn written(&self) -> usize {
        self.0
    }
}

impl Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn from_bytes<T: DeserializeOwned>(kind: u8, payload: &Bytes) -> Result<T, Error> {
    match from_front(kind, payload)? {
        (value, used) if used == payload.len() => Ok(value),
        (_, used) => Err(Error::corrupt(
            "log",
            format!("a record of kind {kind} uses only {used} of its {} bytes", payload.len()),
        )),
    }
}

/// Decodes the value at the front of a payload. Also returns the number of bytes that it takes.
fn from_front<T: DeserializeOwned>(kind: u8, payload: &Bytes) -> Result<(T, usize), Error> {
    let decoded = if payload.len() <= MAX_FRAME_LEN {
        bincode::serde::decode_from_slice(payload, config::<DECODE_LIMIT>())
    } else {
        bincode::serde::decode_from_slice(payload, config::<LARGE_DECODE_LIMIT>())
    };
    decoded.map_err(|error| Error::corrupt("log", format!("record of kind {kind}: {error}")))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use crate::model::request::{Compare, CompareResult, CompareTarget, Key, PutLease};

    fn put(value: Vec<u8>) -> Put {
        let value = PutValue::Set(value.into());
        Put { key: Key::new("key").unwrap(), value, lease: PutLease::Attach(LeaseId(7)), prev_kv: true }
    }

    fn txn(success: Vec<Op>) -> Command {
        Command::Txn(Txn { compares: Vec::new(), success, failure: Vec::new() }, None)
    }

    fn decided(txn: Command) -> Command {
        let Command::Txn(txn, _) = txn else { return txn };
        let mut branches = Branches::default();
        branches.take(&txn, true);
        Command::Txn(txn, Some(branches))
    }

    #[test]
    fn a_command_of_each_kind_writes_as_many_bytes_as_it_counts_and_is_read_back() {
        let mut kinds = Vec::new();
        for command in [
            Command::Put(put(vec![1; 300])),
            Command::DeleteRange(DeleteRange { range: KeyRange::all(), prev_kv: false }),
            txn(vec![Op::Put(put(Vec::new())), Op::Put(put(vec![1; 70_000]))]),
            Command::Compact(i64::MAX),
            Command::LeaseGrant(LeaseId(i64::MAX), 10),
            Command::LeaseRevoke(LeaseId(1)),
            Command::LeaseRenew(LeaseId(1 << 40)),
            Command::LeaseExpire(LeaseId(1), Position(300)),
            Command::SetAlarm(MemberId(u64::MAX), AlarmKind::NoSpace, true),
            Command::OutOfSpace(MemberId(1), false),
            decided(txn(vec![Op::Put(put(vec![1; 300]))])),
            Command::ChangeAccess(Box::new(AccessChange::GrantRole("ann".into(), "reader".into()))),
            Command::OnBehalf(Caller::LoggedIn("ann".into(), 300), Box::new(decided(txn(Vec::new())))),
            Command::Forget(KeyRange::all(), 7),
            Command::Raise { compacted: -1, to: 1 << 40 },
            Command::Bump(1 << 40),
            Command::Undo(Box::new(Command::OnBehalf(Caller::Named("ann".into()), Box::new(txn(Vec::new()))))),
            Command::Replicate(Box::new(SourceRecord::Leases(vec![(LeaseId(7), 60)], Vec::new()))),
        ] {
            let mut written = Vec::new();
            command.write(&mut written, usize::MAX);
            assert_eq!(command.bytes(), Ok(written.len()), "{command:?}");
            assert_eq!(Command::decode(command.kind(), &written.into()).unwrap(), command);
            kinds.push(command.kind());
        }
        assert_eq!(kinds, (1..=18).collect::<Vec<u8>>());
    }

    #[test]
    fn the_commands_that_share_the_kind_of_an_expiry_keep_their_bytes() {
        let set_back = TimeCorrection::SetBack { from_ms: 5 };
        let pinned: [(Command, &[u8]); 6] = [
            (Command::LeaseExpire(LeaseId(7), Position(5)), &[14, 5]),
            (Command::LeaseBeginExpiry(LeaseId(7), Position(5)), &[14, 253, 5, 0, 0, 0, 0, 0, 0, 0x80]),
            (Command::LeaseCheckpoint { term: 5 }, &[0, 5]),
            (Command::TimeTick, &[0, 0]),
            (Command::CorrectTime(TimeCorrection::Doubt), &[0, 253, 0, 0, 0, 0, 0, 0, 0, 0x20]),
            (Command::CorrectTime(set_back), &[0, 253, 5, 0, 0, 0, 0, 0, 0, 0x40]),
        ];
        for (command, bytes) in pinned {
            let mut written = Vec::new();
            command.write(&mut written, usize::MAX);
            assert_eq!((command.kind(), written.as_slice()), (8, bytes), "{command:?}");
            assert_eq!(Command::decode(8, &written.into()).unwrap(), command);
        }
    }

    #[test]
    fn the_encoder_reports_the_large_values_of_puts_and_writes_what_the_derived_one_would() {
        let long_key = Key::new(vec![9; 500]).unwrap();
        let range = KeyRange::single(long_key);
        let target = CompareTarget::Value(vec![9; 500].into());
        let compares = vec![Compare { range: range.clone(), result: CompareResult::Equal, target }];
        let nested =
            Txn { compares, success: vec![Op::Put(put(vec![1; 99]))], failure: vec![Op::Put(put(vec![2; 100]))] };
        let success = vec![Op::DeleteRange(DeleteRange { range, prev_kv: true }), Op::Txn(nested)];
        let outer = Txn { compares: Vec::new(), success, failure: vec![Op::Put(put(vec![3; 70_000])); 300] };
        let mut derived = vec![0; 7];
        encode(&outer, &mut derived);
        let mut written = vec![0; 7];
        let spans = Command::Txn(outer, None).write(&mut written, 100);
        assert!(written == derived);
        let [first, second, ..] = spans.as_slice() else { panic!("{spans:?}") };
        assert_eq!(spans.len(), 301);
        assert_eq!(written.get(first.bytes.clone()), Some([2; 100].as_slice()));
        assert_eq!(first.path, [TxnOperation { succeeded: false, op: 0 }, TxnOperation { succeeded: true, op: 1 }]);
        assert_eq!(written.get(second.bytes.clone()), Some(vec![3; 70_000].as_slice()));
        assert_eq!(second.path, [TxnOperation { succeeded: false, op: 0 }]);
    }

    #[test]
    fn a_short_record_cannot_reserve_the_memory_of_a_large_one() {
        let key_of_a_gibibyte = Bytes::from_static(&[252, 0, 0, 0, 0x40]);
        let refused = Command::decode(kind::PUT, &key_of_a_gibibyte).unwrap_err();
        assert_eq!(refused, Error::corrupt("log", "record of kind 1: LimitExceeded"));
    }

    #[test]
    fn a_command_above_the_limit_for_ordinary_records_is_read_back() {
        let command = Command::Put(put(vec![1; DECODE_LIMIT]));
        let mut written = Vec::new();
        command.write(&mut written, usize::MAX);
        assert!(Command::decode(kind::PUT, &written.into()) == Ok(command));
    }

    #[test]
    fn a_record_that_is_nested_too_deep_is_corrupt() {
        // Each outer level has no conditions, and one transaction in one of its two lists.
        let in_success = |depth: usize| [[0, 1, 3].repeat(depth - 1), vec![0; 3 + depth - 1]].concat();
        let in_failure = |depth: usize| [[0, 0, 1, 3].repeat(depth - 1), vec![0; 3]].concat();
        let check = move || {
            for depth in [Txn::NESTING_MAX + 1, 500_000, Txn::NESTING_MAX] {
                for payload in [in_success(depth), in_failure(depth)] {
                    match Command::decode(kind::TXN, &payload.into()) {
                        Ok(_) => assert_eq!(depth, Txn::NESTING_MAX),
                        Err(error) => assert!(depth > Txn::NESTING_MAX && error.to_string().contains("nested deeper")),
                    }
                }
            }
        };
        let thread = std::thread::Builder::new().stack_size(crate::keyspace::lifecycle::open::COMMITTER_STACK);
        thread.spawn(check).unwrap().join().unwrap();
    }

    #[test]
    fn a_command_that_no_frame_can_hold_is_refused_with_its_size() {
        let beside = Command::Put(put(vec![1; 70_000])).bytes().unwrap() - 70_000;
        let fits = COMMAND_BYTES_MAX - beside;
        assert_eq!(Command::Put(put(vec![1; fits])).bytes(), Ok(COMMAND_BYTES_MAX));
        let error = Error::RequestTooLarge { size: COMMAND_BYTES_MAX + 1, limit: COMMAND_BYTES_MAX };
        assert_eq!(Command::Put(put(vec![1; fits + 1])).bytes(), Err(error));
    }
}
