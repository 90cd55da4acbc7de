//! The cause of an error.
//!
//! [`Error`] cannot gain variants, so newer causes travel in older ones, marked by a number or by fixed words. Only
//! this file writes and reads those marks.

use std::path::Path;

use crate::model::error::Error;
use crate::model::types::Position;

/// The words of a locked directory, for callers that have only the text of an error.
pub const HELD: &str = "process holds it";
const HELD_HERE: &str = "this process holds it";
const HELD_ELSEWHERE: &str = "another process holds it";
const OPENING: &str = "open data directory ";
const NEWER_FORMAT: &str = "; use a newer release";
const RUNNING: &str = "run";

/// The cause of an [`Error`]; see [`Error::kind`]. Later releases may add causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A deletion or revocation does not fit into memory or on the disk; see [`Error::deletable_keys`]. The variant is
    /// `TooManyOps`.
    DeletionTooLarge,
    /// A server has ended a read, because it lacks memory or the caller is gone. The variant is `RequestTooLarge`.
    ReadRefused,
    /// The directory is open already, in this process or in another. The variant is `Io`.
    Locked,
    /// The directory contains something else than the caller has asked for. The variant is `Io`.
    ForeignDirectory,
    /// A newer release wrote the directory. The variant is `Io` or `WalMismatch`.
    NewerFormat,
    /// A thread of the keyspace has panicked. The variant is `Io`.
    Panicked,
    /// See [`Error::KeyNotProvided`].
    KeyNotProvided,
    /// See [`Error::KeyNotFound`].
    KeyNotFound,
    /// See [`Error::ValueProvided`].
    ValueProvided,
    /// See [`Error::LeaseProvided`].
    LeaseProvided,
    /// A transaction is too long, nested too deep, or its conditions cost too much.
    TooManyOps,
    /// See [`Error::DuplicateKey`].
    DuplicateKey,
    /// See [`Error::InvalidSortOption`].
    InvalidSortOption,
    /// A request is larger than the limit.
    RequestTooLarge,
    /// See [`Error::Compacted`].
    Compacted,
    /// See [`Error::Future`].
    Future,
    /// See [`Error::LeaseNotFound`].
    LeaseNotFound,
    /// See [`Error::LeaseExists`].
    LeaseExists,
    /// See [`Error::LeaseTtlTooLarge`].
    LeaseTtlTooLarge,
    /// See [`Error::WatchRangeEmpty`].
    WatchRangeEmpty,
    /// See [`Error::WatchIdTaken`].
    WatchIdTaken,
    /// See [`Error::WatchStartNegative`].
    WatchStartNegative,
    /// See [`Error::NoSpace`].
    NoSpace,
    /// See [`Error::NoRoomToShrink`].
    NoRoomToShrink,
    /// See [`Error::ShrinkFailed`].
    ShrinkFailed,
    /// See [`Error::CorruptAlarm`].
    CorruptAlarm,
    /// See [`Error::TooManyRequests`].
    TooManyRequests,
    /// See [`Error::Stopped`].
    Stopped,
    /// See [`Error::OutcomeUnknown`].
    OutcomeUnknown,
    /// Any other [`Error::Io`], such as a failed call to the disk.
    Io,
    /// See [`Error::Corrupt`].
    Corrupt,
    /// See [`Error::WalMismatch`].
    WalMismatch,
}

impl Error {
    /// The cause. It is more exact than the variant: an `Io`, for example, may be a locked directory.
    ///
    /// ```
    /// # use storage::{ErrorKind, Keyspace, fs::SimFs};
    /// # let builder = Keyspace::builder("/data").simulated_disk(&SimFs::new());
    /// let keyspace = builder.clone().open()?;
    /// assert_eq!(builder.open().unwrap_err().kind(), ErrorKind::Locked);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn kind(&self) -> ErrorKind {
        match self {
            Error::TooManyOps { found: usize::MAX, .. } => ErrorKind::DeletionTooLarge,
            Error::RequestTooLarge { limit: 0, .. } => ErrorKind::ReadRefused,
            Error::WalMismatch { reason, .. } if reason.ends_with(NEWER_FORMAT) => ErrorKind::NewerFormat,
            Error::Io { doing, reason } => kind_of_io(doing, reason),
            Error::KeyNotProvided => ErrorKind::KeyNotProvided,
            Error::KeyNotFound => ErrorKind::KeyNotFound,
            Error::ValueProvided => ErrorKind::ValueProvided,
            Error::LeaseProvided => ErrorKind::LeaseProvided,
            Error::TooManyOps { .. } => ErrorKind::TooManyOps,
            Error::DuplicateKey => ErrorKind::DuplicateKey,
            Error::InvalidSortOption => ErrorKind::InvalidSortOption,
            Error::RequestTooLarge { .. } => ErrorKind::RequestTooLarge,
            Error::Compacted { .. } => ErrorKind::Compacted,
            Error::Future { .. } => ErrorKind::Future,
            Error::LeaseNotFound(_) => ErrorKind::LeaseNotFound,
            Error::LeaseExists(_) => ErrorKind::LeaseExists,
            Error::LeaseTtlTooLarge { .. } => ErrorKind::LeaseTtlTooLarge,
            Error::WatchRangeEmpty => ErrorKind::WatchRangeEmpty,
            Error::WatchIdTaken(_) => ErrorKind::WatchIdTaken,
            Error::WatchStartNegative(_) => ErrorKind::WatchStartNegative,
            Error::NoSpace => ErrorKind::NoSpace,
            Error::NoRoomToShrink { .. } => ErrorKind::NoRoomToShrink,
            Error::ShrinkFailed { .. } => ErrorKind::ShrinkFailed,
            Error::CorruptAlarm => ErrorKind::CorruptAlarm,
            Error::TooManyRequests { .. } => ErrorKind::TooManyRequests,
            Error::Stopped => ErrorKind::Stopped,
            Error::OutcomeUnknown => ErrorKind::OutcomeUnknown,
            Error::Corrupt { .. } => ErrorKind::Corrupt,
            Error::WalMismatch { .. } => ErrorKind::WalMismatch,
        }
    }

    /// The refusal of a deletion or revocation, of which only the first `keys` fit into memory and the free disk space.
    pub fn deletion_too_large(keys: usize) -> Error {
        Error::TooManyOps { found: usize::MAX, limit: keys }
    }

    /// The number of keys that would fit, if this error refuses a deletion or revocation for its memory.
    pub fn deletable_keys(&self) -> Option<usize> {
        if let Error::TooManyOps { found: usize::MAX, limit } = self { Some(*limit) } else { None }
    }

    /// The error with which a [`ReadPermit`](crate::ReadPermit) ends a read that has asked for `bytes` more.
    #[doc(hidden)]
    pub fn read_refused(bytes: usize) -> Error {
        Error::RequestTooLarge { size: bytes, limit: 0 }
    }

    /// `holder` is the note in the lock file.
    pub(crate) fn locked_here(dir: &Path, holder: &str) -> Error {
        let remedy = "call `close`, or drop every Keyspace, Objects and embedded server that has it open";
        not_opened(dir, format!("{HELD_HERE} ({holder}): {remedy}"))
    }

    pub(crate) fn locked_elsewhere(dir: &Path, holder: &str) -> Error {
        not_opened(dir, format!("{HELD_ELSEWHERE} ({holder})"))
    }

    pub(crate) fn foreign_directory(dir: &Path, reason: &str) -> Error {
        not_opened(dir, reason.to_owned())
    }

    /// `obstacle` names the format or feature that this release does not know.
    pub(crate) fn newer_format(doing: impl Into<String>, obstacle: &str) -> Error {
        Error::Io { doing: doing.into(), reason: format!("{obstacle}{NEWER_FORMAT}") }
    }

    pub(crate) fn newer_wal_format(position: Position, obstacle: &str) -> Error {
        Error::WalMismatch { position, reason: format!("{obstacle}{NEWER_FORMAT}") }
    }

    pub(crate) fn panicked(thread: &str) -> Error {
        Error::Io { doing: RUNNING.to_owned(), reason: format!("the {thread} thread panicked") }
    }
}

fn not_opened(dir: &Path, reason: String) -> Error {
    Error::Io { doing: format!("{OPENING}{}", dir.display()), reason }
}

fn kind_of_io(doing: &str, reason: &str) -> ErrorKind {
    if reason.starts_with(HELD_HERE) || reason.starts_with(HELD_ELSEWHERE) {
        ErrorKind::Locked
    } else if reason.ends_with(NEWER_FORMAT) {
        ErrorKind::NewerFormat
    } else if doing.starts_with(OPENING) {
        ErrorKind::ForeignDirectory
    } else if doing == RUNNING {
        ErrorKind::Panicked
    } else {
        ErrorKind::Io
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_mark_gives_its_cause_and_a_plain_variant_gives_its_own() {
        let dir = Path::new("/this process holds it");
        for (error, kind) in [
            (Error::deletion_too_large(5), ErrorKind::DeletionTooLarge),
            (Error::TooManyOps { found: 6, limit: 5 }, ErrorKind::TooManyOps),
            (Error::read_refused(0), ErrorKind::ReadRefused),
            (Error::RequestTooLarge { size: 6, limit: 5 }, ErrorKind::RequestTooLarge),
            (Error::locked_here(dir, ""), ErrorKind::Locked),
            (Error::locked_elsewhere(dir, ""), ErrorKind::Locked),
            (Error::foreign_directory(dir, "it is etcd's"), ErrorKind::ForeignDirectory),
            (Error::newer_format("open", "it has format 99"), ErrorKind::NewerFormat),
            (Error::newer_wal_format(Position(1), "it has format 99"), ErrorKind::NewerFormat),
            (Error::panicked("hub"), ErrorKind::Panicked),
            (Error::io("read", &std::io::ErrorKind::NotFound.into()), ErrorKind::Io),
        ] {
            assert_eq!(error.kind(), kind, "{error}");
        }
    }

    #[test]
    fn the_text_of_either_lock_has_the_shared_words() {
        for error in [Error::locked_here(Path::new("/data"), ""), Error::locked_elsewhere(Path::new("/data"), "")] {
            assert!(error.to_string().contains(HELD), "{error}");
        }
    }
}
