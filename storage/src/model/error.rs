//! The one error type of the store. Its variants include the numbers that explain them.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::model::io_cause::IoCause;
use crate::model::types::{LeaseId, Position, Revision, WatchId};

/// Why a request failed, or why the keyspace cannot continue.
///
/// Most variants refuse a request, which has then written nothing. The [final](Error::is_final) ones may end the
/// keyspace: it refuses all further writes, and its published data stays readable. `OutcomeUnknown` after a timeout
/// does not end it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Error {
    /// A key is empty.
    KeyNotProvided,
    /// A put asks to keep the value or the lease of a key that does not exist.
    KeyNotFound,
    /// A put asks to keep the key's value, but also gives a value.
    ValueProvided,
    /// A put asks to keep the key's lease, but also gives a lease.
    LeaseProvided,
    /// A transaction has too many conditions or operations, or is nested too deep.
    TooManyOps {
        /// The length of the longest list, or the depth.
        found: usize,
        /// The limit.
        limit: usize,
    },
    /// A deletion or revocation does not fit into memory, or into the free disk space.
    DeletionTooLarge {
        /// The number of keys that would fit.
        fitting_keys: usize,
    },
    /// A server has ended a read, because it lacks memory or the caller is gone.
    ReadRefused {
        /// The further bytes that the read asked for.
        bytes: usize,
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
    /// The requested revision is compacted.
    Compacted {
        /// The revision asked for.
        asked: i64,
        /// The lowest revision that can be read: the compacted revision. From a `HistoryView`, it is the oldest
        /// retained revision.
        compacted: i64,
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
    /// A watch's range is empty: its end is at or below its start.
    WatchRangeEmpty,
    /// The watch id is in use on the stream.
    WatchIdTaken(WatchId),
    /// A watch asks to start at a negative revision.
    WatchStartNegative(i64),
    /// The quota or the disk is full. Deletions and compaction still work.
    NoSpace,
    /// A defragmentation needs space for a second database file, and the disk lacks it. Nothing has changed.
    NoRoomToShrink {
        /// The bytes that must be free.
        needed: u64,
        /// The bytes that are free.
        free: u64,
    },
    /// A defragmentation failed. The database file is unchanged.
    ShrinkFailed {
        /// The cause.
        reason: String,
    },
    /// A CORRUPT alarm is raised: writes are refused.
    CorruptAlarm,
    /// The directory is a replica of an etcd, which alone takes writes.
    ReadOnlyReplica,
    /// The queue of commands is full.
    TooManyRequests {
        /// The number of queued commands.
        queued: usize,
    },
    /// The keyspace is stopping or stopped; the command was not begun.
    Stopped,
    /// The command may or may not take effect: the WAL failed while the command was being written, or the [disk is
    /// stalled](crate::Keyspace::disk_stall).
    OutcomeUnknown,
    /// The directory is open already. A later attempt may succeed.
    Locked {
        /// The data directory.
        directory: PathBuf,
        /// The note in its lock file.
        holder: String,
        /// True if this process has it open.
        is_held_here: bool,
    },
    /// The directory contains something else than the caller has asked for, such as the data of a cluster's member or
    /// an unfinished import.
    ForeignDirectory {
        /// The path that was given.
        directory: PathBuf,
        /// What it contains.
        reason: String,
    },
    /// A newer release wrote the data.
    NewerFormat {
        /// The operation, with the file.
        doing: String,
        /// The format or feature that this release does not know.
        obstacle: String,
    },
    /// A thread of the keyspace has panicked, which ends the keyspace.
    Panicked {
        /// The thread's name.
        thread: String,
    },
    /// An input/output error that ends the keyspace.
    Io {
        /// The operation, with the file.
        doing: String,
        /// The system's error, which is also the [`source`](std::error::Error::source).
        cause: IoCause,
    },
    /// Stored data is corrupt: the disk returned bytes that were never written.
    Corrupt {
        /// The location of the corruption: a file, or a table within it.
        place: String,
        /// What is wrong, with offsets and numbers.
        reason: String,
    },
    /// The WAL does not continue where the database file ends.
    WalMismatch {
        /// The WAL position at which they disagree.
        position: Position,
        /// How they disagree.
        reason: String,
    },
}

impl Error {
    /// The error for the value of a put at `revision` that kept history lacks.
    pub(crate) fn value_not_kept(revision: Revision, compacted: Revision) -> Error {
        Error::Compacted { asked: revision.0, compacted: compacted.max(revision.next()).0 }
    }

    /// An input/output error while `doing` something to a named file.
    pub fn io(doing: impl Into<String>, error: &std::io::Error) -> Error {
        Error::Io { doing: doing.into(), cause: IoCause::copy_of(error) }
    }

    /// An input/output error that the system has not reported. Its kind is `Other`.
    pub fn other_io(doing: impl Into<String>, reason: impl Into<String>) -> Error {
        Error::io(doing, &std::io::Error::other(reason.into()))
    }

    /// Corruption at the location `place`.
    pub fn corrupt(place: impl Into<String>, reason: impl Into<String>) -> Error {
        Error::Corrupt { place: place.into(), reason: reason.into() }
    }

    pub(crate) fn foreign_directory(directory: &Path, reason: &str) -> Error {
        Error::ForeignDirectory { directory: directory.to_owned(), reason: reason.to_owned() }
    }

    /// True if this error may have ended the keyspace, so that it accepts no more writes. It has not if a write only
    /// timed out, or if only the reads of a write's reply failed.
    pub fn is_final(&self) -> bool {
        matches!(
            self,
            Error::OutcomeUnknown
                | Error::Panicked { .. }
                | Error::Io { .. }
                | Error::Corrupt { .. }
                | Error::WalMismatch { .. }
        )
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::KeyNotProvided => write!(f, "a key is empty"),
            Error::KeyNotFound => write!(f, "a put keeps the value or the lease of a key that does not exist"),
            Error::ValueProvided => write!(f, "a put keeps the key's value, but also gives a value"),
            Error::LeaseProvided => write!(f, "a put keeps the key's lease, but also gives a lease"),
            Error::DeletionTooLarge { fitting_keys } => {
                write!(f, "too many keys to delete at once: only {fitting_keys} fit; delete them in smaller ranges")
            }
            Error::TooManyOps { found, limit } => write!(f, "{found} operations in a transaction, {limit} allowed"),
            Error::DuplicateKey => write!(f, "a transaction puts a key twice, or puts and deletes it"),
            Error::InvalidSortOption => write!(f, "unknown sort order or target"),
            Error::ReadRefused { bytes } => {
                write!(f, "a read was refused {bytes} more bytes of memory, or its caller is gone")
            }
            Error::RequestTooLarge { size, limit } => write!(f, "request of {size} bytes, {limit} allowed"),
            Error::Compacted { asked, compacted } if asked == compacted => {
                write!(f, "revision {asked} is compacted already")
            }
            Error::Compacted { asked, compacted } => {
                write!(f, "revision {asked} is below the compacted revision {compacted}")
            }
            Error::Future { asked, current } => write!(f, "revision {asked} is above the current revision {current}"),
            Error::LeaseNotFound(id) => write!(f, "lease {id} does not exist"),
            Error::LeaseExists(id) => write!(f, "lease {id} exists already"),
            Error::LeaseTtlTooLarge { ttl, limit } => write!(f, "lease TTL of {ttl} s, {limit} s allowed"),
            Error::WatchRangeEmpty => write!(f, "the range of a watch is empty"),
            Error::WatchIdTaken(id) => write!(f, "watch id {id} is in use on this stream"),
            Error::WatchStartNegative(start) => write!(f, "a watch cannot start at the negative revision {start}"),
            Error::ReadOnlyReplica => write!(f, "the store is a read-only replica of an etcd"),
            Error::NoSpace => write!(f, "no space left for more data"),
            Error::NoRoomToShrink { needed, free } => {
                write!(f, "no disk space to rewrite the database file: {needed} bytes needed, {free} free")
            }
            Error::ShrinkFailed { reason } => write!(f, "the database file was not rewritten: {reason}"),
            Error::CorruptAlarm => write!(f, "a CORRUPT alarm is raised"),
            Error::TooManyRequests { queued } => write!(f, "{queued} commands are waiting already"),
            Error::Stopped => write!(f, "the keyspace is stopped"),
            Error::OutcomeUnknown => write!(f, "the log failed or hangs: the command may or may not take effect"),
            Error::Locked { directory, holder, is_held_here: true } => write!(
                f,
                "open data directory {}: this process holds it ({holder}): call `close`, or drop every Keyspace, \
                 Objects and embedded server that has it open",
                directory.display()
            ),
            Error::Locked { directory, holder, is_held_here: false } => {
                write!(f, "open data directory {}: another process holds it ({holder})", directory.display())
            }
            Error::ForeignDirectory { directory, reason } => {
                write!(f, "open data directory {}: {reason}", directory.display())
            }
            Error::NewerFormat { doing, obstacle } => write!(f, "{doing}: {obstacle}; use a newer release"),
            Error::Panicked { thread } => write!(f, "the {thread} thread panicked"),
            Error::Io { doing, cause } => write!(f, "{doing}: {cause}"),
            Error::Corrupt { place, reason } => write!(f, "{place} is damaged: {reason}"),
            Error::WalMismatch { position, reason } => {
                write!(f, "the log does not fit at position {position}: {reason}")
            }
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Error::Io { cause, .. } => Some(cause.as_ref()),
            _ => None,
        }
    }
}
