//! The causes of errors without their details, as values to compare.

use crate::model::error::Error;

/// The cause of an [`Error`]; see [`Error::kind`]. Later releases may add causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// See [`Error::DeletionTooLarge`].
    DeletionTooLarge,
    /// See [`Error::ReadRefused`].
    ReadRefused,
    /// See [`Error::Locked`].
    Locked,
    /// See [`Error::ForeignDirectory`].
    ForeignDirectory,
    /// See [`Error::NewerFormat`].
    NewerFormat,
    /// See [`Error::Panicked`].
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
    /// See [`Error::ReadOnlyReplica`].
    ReadOnlyReplica,
    /// See [`Error::TooManyRequests`].
    TooManyRequests,
    /// See [`Error::Stopped`].
    Stopped,
    /// See [`Error::OutcomeUnknown`].
    OutcomeUnknown,
    /// See [`Error::Io`].
    Io,
    /// See [`Error::Corrupt`].
    Corrupt,
    /// See [`Error::WalMismatch`].
    WalMismatch,
}

impl Error {
    /// The variant without its fields.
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
            Error::DeletionTooLarge { .. } => ErrorKind::DeletionTooLarge,
            Error::ReadRefused { .. } => ErrorKind::ReadRefused,
            Error::Locked { .. } => ErrorKind::Locked,
            Error::ForeignDirectory { .. } => ErrorKind::ForeignDirectory,
            Error::NewerFormat { .. } => ErrorKind::NewerFormat,
            Error::Panicked { .. } => ErrorKind::Panicked,
            Error::Io { .. } => ErrorKind::Io,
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
            Error::ReadOnlyReplica => ErrorKind::ReadOnlyReplica,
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
}
