//! Why a keyspace was not opened, in the cases that a caller treats differently.

use std::fmt;

use crate::model::error::Error;
use crate::model::error_kind::ErrorKind;

/// Why [`KeyspaceBuilder::open`](crate::KeyspaceBuilder::open) failed. Each case contains the error, whose text names
/// the directory or file. The first three cases leave the directory unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OpenError {
    /// The directory is open already, in this process or in another. A later attempt may succeed.
    Locked(Error),
    /// A newer release wrote the directory.
    NewerFormat(Error),
    /// The path is not the directory of a single keyspace. It contains, for example, the data of another store or of a
    /// cluster's member, or an unfinished import.
    Foreign(Error),
    /// The disk failed or is full, or the data is corrupt.
    Store(Error),
}

impl OpenError {
    pub(crate) fn of(error: Error) -> OpenError {
        match error {
            Error::Locked { .. } => OpenError::Locked(error),
            Error::NewerFormat { .. } => OpenError::NewerFormat(error),
            Error::ForeignDirectory { .. } => OpenError::Foreign(error),
            _ => OpenError::Store(error),
        }
    }

    /// The cause; see [`Error::kind`].
    pub fn kind(&self) -> ErrorKind {
        self.error().kind()
    }

    /// The error that [`Keyspace::open`](crate::Keyspace::open) gives in this case.
    pub fn error(&self) -> &Error {
        match self {
            OpenError::Locked(error)
            | OpenError::NewerFormat(error)
            | OpenError::Foreign(error)
            | OpenError::Store(error) => error,
        }
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.error().fmt(f)
    }
}

impl std::error::Error for OpenError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.error())
    }
}

/// Lets `?` pass a failed open on in a function that returns [`Error`].
impl From<OpenError> for Error {
    fn from(error: OpenError) -> Error {
        error.error().clone()
    }
}
