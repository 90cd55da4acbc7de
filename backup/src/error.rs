//! Everything that can go wrong with a backup. Each error prints as one line.

use std::{fmt, io};

/// Why a backup was not written or read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    /// The bucket did not answer, or refused. A later attempt may succeed.
    #[error("{0}")]
    Bucket(String),
    /// An object is corrupt: it is missing, truncated or changed.
    #[error("{object} is damaged: {why}")]
    Damaged {
        /// The object, with its revisions.
        object: String,
        /// What is wrong with it.
        why: String,
    },
    /// None of the identities opens this object.
    #[error("{0} is encrypted, and no identity that was given opens it")]
    WrongIdentity(String),
    /// The settings or the request are invalid, or cannot be satisfied.
    #[error("{0}")]
    Refused(String),
    /// The keyspace or a local file failed.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// The caller has ended the work.
    #[error("cancelled")]
    Cancelled,
}

impl BackupError {
    pub(crate) fn corrupt(object: impl fmt::Display, why: impl fmt::Display) -> BackupError {
        BackupError::Damaged { object: object.to_string(), why: why.to_string() }
    }

    pub(crate) fn local(doing: impl Into<String>, error: &io::Error) -> BackupError {
        BackupError::Storage(storage::Error::io(doing.into(), error))
    }

    /// The cause of a failed read of an object. A bucket's error passes through the decoders unchanged. Any other error
    /// comes from a decoder, and so means corruption.
    pub(crate) fn of_reading(object: impl fmt::Display, error: io::Error) -> BackupError {
        error.downcast().unwrap_or_else(|error| BackupError::corrupt(object, error))
    }

    /// Two stores wrote different changes into one timeline, so `object` does not continue the `revision` before it.
    pub(crate) fn forked(object: impl fmt::Display, revision: storage::Revision) -> BackupError {
        let why = format!(
            "two stores wrote one timeline, and it is of another past than revision {revision} before it; \
             restore an earlier moment with --at, or another --line"
        );
        BackupError::corrupt(object, why)
    }

    /// True if another object may stand in for the one that failed.
    pub(crate) fn concerns_one_object(&self) -> bool {
        matches!(self, BackupError::Damaged { .. } | BackupError::WrongIdentity(_))
    }
}
