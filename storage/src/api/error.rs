//! Everything that can go wrong, with the numbers that matter.

use std::fmt;

use crate::api::error_kind::ErrorKind;
use crate::api::types::{LeaseId, Position, WatchId};

/// Why a request was not carried out, or why the keyspace cannot go on.
///
/// A refused request has written nothing. `OutcomeUnknown`, `Io` and `Corrupt` are final: the keyspace refuses all
/// further writes, and published data stays readable. Only after a write that timed out, the keyspace goes on.
///
/// Some variants stand for several causes. [`Error::kind`] tells them apart.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// A key is empty.
    KeyNotProvided,
    /// A put that keeps the value or the lease met no key.
    KeyNotFound,
    /// A put that keeps the value carries one.
    ValueProvided,
    /// A put that keeps the lease carries one.
    LeaseProvided,
    /// A transaction's list is longer than the limit, or transactions are nested deeper than it allows. Or a
    /// deletion does not fit; see [`Error::deletable_keys`].
    TooManyOps {
        /// The length of the longest list, or the depth; `usize::MAX` for a deletion.
        found: usize,
        /// The limit.
        limit: usize,
    },
    /// A transaction puts a key twice, or puts a key that it also deletes.
    DuplicateKey,
    /// A sort order or target outside the known ones.
    InvalidSortOption,
    /// A request is larger than the limit, in bytes.
    RequestTooLarge {
        /// The request's size.
        size: usize,
        /// The limit.
        limit: usize,
    },
    /// The revision asked for was compacted away.
    Compacted {
        /// The revision asked for.
        asked: i64,
        /// The compacted revision: the lowest that can be read.
        floor: i64,
    },
    /// The revision asked for does not exist yet.
    Future {
        /// The revision asked for.
        asked: i64,
        /// The store's revision.
        current: i64,
    },
    /// No such lease.
    LeaseNotFound(LeaseId),
    /// The lease id is taken.
    LeaseExists(LeaseId),
    /// The TTL is above the limit, in seconds.
    LeaseTtlTooLarge {
        /// The TTL asked for.
        ttl: i64,
        /// The largest TTL.
        limit: i64,
    },
    /// A watch's range holds no key.
    WatchRangeEmpty,
    /// The watch id is in use on the stream.
    WatchIdTaken(WatchId),
    /// A watch asks to start at a negative revision.
    WatchStartNegative(i64),
    /// No room: the quota or the disk is full. Deletes and compaction still work.
    NoSpace,
    /// The database file cannot be rewritten: the disk has no room for a second one. Nothing has changed.
    NoRoomToShrink {
        /// The bytes that must be free.
        needed: u64,
        /// The bytes that are.
        free: u64,
    },
    /// The database file could not be rewritten; it is unchanged.
    ShrinkFailed {
        /// The cause.
        reason: String,
    },
    /// A CORRUPT alarm is raised: writes are refused.
    CorruptAlarm,
    /// The queue of commands is full.
    TooManyRequests {
        /// The commands that wait.
        queued: usize,
    },
    /// The keyspace is stopping or stopped; the command was not begun.
    Stopped,
    /// The command may or may not take effect: the log failed while it was being written, or the
    /// [disk is stalled](crate::Keyspace::disk_stall).
    OutcomeUnknown,
    /// An input/output error that ends the keyspace.
    Io {
        /// The operation, with the file.
        doing: String,
        /// The system's message.
        reason: String,
    },
    /// The disk gave back something that was never written.
    Corrupt {
        /// The file, or the table within it.
        place: String,
        /// The damage, with offsets and numbers.
        reason: String,
    },
    /// The log does not continue the database file.
    LogMismatch {
        /// The position concerned.
        position: Position,
        /// The difference.
        reason: String,
    },
}

impl Error {
    /// An input/output error while `doing` something to a named file.
    pub fn io(doing: impl Into<String>, error: &std::io::Error) -> Error {
        Error::Io { doing: doing.into(), reason: error.to_string() }
    }

    /// Damage at a place.
    pub fn corrupt(place: impl Into<String>, reason: impl Into<String>) -> Error {
        Error::Corrupt { place: place.into(), reason: reason.into() }
    }

    /// True if the keyspace may accept no other write after this error. It goes on if only the answer of a write could
    /// not be read.
    pub fn is_final(&self) -> bool {
        matches!(self, Error::OutcomeUnknown | Error::Io { .. } | Error::Corrupt { .. } | Error::LogMismatch { .. })
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::KeyNotProvided => write!(f, "a key is empty"),
            Error::KeyNotFound => write!(f, "a put that keeps the value or the lease met no key"),
            Error::ValueProvided => write!(f, "a put that keeps the value carries one"),
            Error::LeaseProvided => write!(f, "a put that keeps the lease carries one"),
            Error::TooManyOps { limit, .. } if self.kind() == ErrorKind::DeletionTooLarge => {
                write!(f, "too many keys to delete at once: only {limit} fit; delete them in smaller ranges")
            }
            Error::TooManyOps { found, limit } => write!(f, "{found} operations in a transaction, {limit} allowed"),
            Error::DuplicateKey => write!(f, "a transaction puts a key twice, or puts and deletes it"),
            Error::InvalidSortOption => write!(f, "unknown sort order or target"),
            Error::RequestTooLarge { size, .. } if self.kind() == ErrorKind::ReadRefused => {
                write!(f, "a read was refused {size} more bytes of memory, or its caller is gone")
            }
            Error::RequestTooLarge { size, limit } => write!(f, "request of {size} bytes, {limit} allowed"),
            Error::Compacted { asked, floor: compacted } if asked == compacted => {
                write!(f, "revision {asked} is compacted already")
            }
            Error::Compacted { asked, floor: compacted } => {
                write!(f, "revision {asked} is below the compacted revision {compacted}")
            }
            Error::Future { asked, current } => write!(f, "revision {asked} is above the current revision {current}"),
            Error::LeaseNotFound(id) => write!(f, "lease {id} does not exist"),
            Error::LeaseExists(id) => write!(f, "lease {id} exists already"),
            Error::LeaseTtlTooLarge { ttl, limit } => write!(f, "lease TTL of {ttl} s, {limit} s allowed"),
            Error::WatchRangeEmpty => write!(f, "the range of a watch holds no key"),
            Error::WatchIdTaken(id) => write!(f, "watch id {id} is in use on this stream"),
            Error::WatchStartNegative(start) => write!(f, "a watch asks to start at revision {start}"),
            Error::NoSpace => write!(f, "no space left for more data"),
            Error::NoRoomToShrink { needed, free } => {
                write!(f, "no room to rewrite the database file: {needed} bytes needed, {free} free")
            }
            Error::ShrinkFailed { reason } => write!(f, "the database file was not rewritten: {reason}"),
            Error::CorruptAlarm => write!(f, "a CORRUPT alarm is raised"),
            Error::TooManyRequests { queued } => write!(f, "{queued} commands are waiting already"),
            Error::Stopped => write!(f, "the keyspace is stopped"),
            Error::OutcomeUnknown => write!(f, "the log failed or hangs: the command may or may not take effect"),
            Error::Io { doing, reason } => write!(f, "{doing}: {reason}"),
            Error::Corrupt { place, reason } => write!(f, "{place} is damaged: {reason}"),
            Error::LogMismatch { position, reason } => {
                write!(f, "the log does not fit at position {position}: {reason}")
            }
        }
    }
}

impl std::error::Error for Error {}
