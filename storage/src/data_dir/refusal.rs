//! Why a data directory was not opened.

use std::path::Path;

use crate::api::error::Error;

/// [`Error`] is a closed enum in which these cases look alike. Each case holds the error that callers see.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// Another handle or process has the directory open.
    Locked(Error),
    /// A newer release wrote it.
    NewerFormat(Error),
    /// It is not the kind of directory that the caller has asked for.
    Foreign(Error),
    /// The disk failed, or the data is damaged.
    Failure(Error),
}

impl Refusal {
    pub(super) fn foreign(dir: &Path, reason: &str) -> Refusal {
        Refusal::Foreign(not_opened(dir, reason.to_owned()))
    }

    /// `holder` is the note in the lock file.
    pub(super) fn locked(dir: &Path, holder: &str) -> Refusal {
        Refusal::Locked(not_opened(dir, format!("{HELD} ({holder})")))
    }
}

/// The words of a locked directory, for callers that have only the text of an error.
pub const HELD: &str = "another process holds it";

fn not_opened(dir: &Path, reason: String) -> Error {
    Error::Io { doing: format!("open data directory {}", dir.display()), reason }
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
