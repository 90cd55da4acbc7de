//! Replies of a keyspace.

use bytes::Bytes;
pub use storage_types::DataLimit;

use crate::model::error::Error;
use crate::model::request::AlarmKind;
use crate::model::types::{Digest, LeaseId, MemberId, Position, Revision};

/// A key with its value and its numbers, at one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The revision of the put that created it.
    pub create_revision: i64,
    /// The revision of its last put.
    pub mod_revision: i64,
    /// 1 when created, one more per put.
    pub version: i64,
    /// The value.
    pub value: Bytes,
    /// The lease it is attached to; 0 if none.
    pub lease: i64,
}

/// A range, read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeReply {
    /// The store's revision when it was read.
    pub revision: Revision,
    /// The keys, in the order asked for.
    pub kvs: Vec<KeyValue>,
    /// True if the limit cut keys off.
    pub more: bool,
    /// The number of keys in the range, regardless of limit and filters.
    pub count: i64,
}

/// A put, done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutReply {
    /// The revision that the put made.
    pub revision: Revision,
    /// The key before, if asked for and if there was one.
    pub prev_kv: Option<KeyValue>,
}

/// A deletion, done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteRangeReply {
    /// The revision that the deletion made; the current one if nothing was deleted.
    pub revision: Revision,
    /// How many keys.
    pub deleted: i64,
    /// The keys before, if asked for.
    pub prev_kvs: Vec<KeyValue>,
}

/// The answer to one operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpReply {
    /// To a read.
    Range(RangeReply),
    /// To a write.
    Put(PutReply),
    /// To a deletion.
    DeleteRange(DeleteRangeReply),
    /// To a transaction within.
    Txn(TxnReply),
}

/// A transaction, done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TxnReply {
    /// The revision that it made; the current one if nothing changed.
    pub revision: Revision,
    /// True if all conditions were true.
    pub succeeded: bool,
    /// One answer per operation of the branch taken, in order.
    pub responses: Vec<OpReply>,
}

/// A lease, granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseGrantReply {
    /// The store's revision.
    pub revision: Revision,
    /// The lease's id.
    pub id: LeaseId,
    /// Its TTL in seconds.
    pub ttl: i64,
}

/// A lease's time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseTimeToLive {
    /// The store's revision.
    pub revision: Revision,
    /// Whole seconds left; may be 0 or negative while an expired lease is being revoked.
    pub ttl: i64,
    /// The TTL it was granted, in seconds.
    pub granted_ttl: i64,
    /// The keys attached to it, in key order, if asked for.
    pub keys: Vec<Bytes>,
}

/// An alarm that is raised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Alarm {
    /// The member that raised it.
    pub member: MemberId,
    /// Which.
    pub kind: AlarmKind,
}

/// The state of a keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The current revision.
    pub revision: Revision,
    /// The compacted revision; -1 if nothing was ever compacted.
    pub compacted: Revision,
    /// Compaction has deleted unreadable versions up to this revision, except those that `keep_history` keeps.
    pub swept: Revision,
    /// The last position applied.
    pub applied: Position,
    /// The chain of digests over all frames up to there. Equal histories have equal digests.
    pub digest: Digest,
    /// The bytes of disk that the database file and the WAL take.
    pub size_bytes: u64,
    /// The bytes that count against the quota: used pages of the database file, and an estimate for changes in memory.
    /// An upper bound as long as no limit is near.
    pub used_bytes: u64,
    /// The bytes of disk that the database file takes.
    pub db_bytes: u64,
    /// An estimate of its size after a defragmentation.
    pub db_bytes_if_rewritten: u64,
    /// The id of this member.
    pub member: MemberId,
    /// The cluster's id.
    pub cluster: u64,
    /// The alarms raised.
    pub alarms: Vec<Alarm>,
    /// How the keyspace was opened.
    pub opened: OpenReport,
}

/// The result of a defragmentation of the database file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shrunk {
    /// The bytes of disk that it took before.
    pub bytes_before: u64,
    /// The bytes that it takes now.
    pub bytes_after: u64,
}

/// The result of one step of a scrub.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubStep {
    /// Rows of the database file that were read.
    pub rows: u64,
    /// Frames of the WAL that were read.
    pub frames: u64,
    /// Bytes that were read.
    pub bytes_read: u64,
    /// Corruption that causes no wrong answer: `Corrupt`, with the file; `Io` for a WAL that cannot be read.
    pub damage: Vec<Error>,
    /// True if nothing is left: the next step begins anew.
    pub done: bool,
}

/// How a keyspace was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OpenReport {
    /// Bytes read from the WAL and the database file.
    pub bytes_read: u64,
    /// Frames of the WAL that were applied.
    pub frames_replayed: u64,
    /// True if the directory was created by this open.
    pub created: bool,
    /// Corruption in the WAL that does not matter, because the database file has those changes.
    pub damage: Vec<Error>,
    /// A line for each step that converted files of an earlier release.
    pub upgrades: Vec<String>,
}
