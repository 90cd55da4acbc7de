//! Why a data directory was not opened.

use std::io;
use std::path::Path;

use crate::fs::HeldHere;
use crate::model::error::Error;

/// [`Error`] is a closed enum in which these cases look alike. Each case contains the error that callers see.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// Another handle or process has the directory open.
    Locked(Error),
    /// A newer release wrote it.
    NewerFormat(Error),
    /// It is not the kind of directory that the caller has asked for.
    Foreign(Error),
    /// The disk failed, or the data is corrupt.
    Failure(Error),
}

impl Refusal {
    pub(super) fn foreign(dir: &Path, reason: &str) -> Refusal {
        Refusal::Foreign(Error::foreign_directory(dir, reason))
    }

    /// `refusal` is the error of the lock. Its text is the note in the lock file.
    pub(super) fn locked(dir: &Path, refusal: &io::Error) -> Refusal {
        Refusal::locked_by(dir, refusal, refusal.to_string().trim())
    }

    /// The same for a lock without a note. `holder` stands in for it.
    pub(super) fn locked_by(dir: &Path, refusal: &io::Error, holder: &str) -> Refusal {
        let locked = if HeldHere::is_cause_of(refusal) { Error::locked_here } else { Error::locked_elsewhere };
        Refusal::Locked(locked(dir, holder))
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        Refusal::Failure(error)
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        let (Refusal::Locked(error) | Refusal::NewerFormat(error) | Refusal::Foreign(error) | Refusal::Failure(error)) =
            refusal;
        error
    }
}
