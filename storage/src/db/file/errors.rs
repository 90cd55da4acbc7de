//! Translates redb's errors: corruption into `Corrupt`, everything else into `Io`, both with the table's name.

use std::io::{self, ErrorKind};
use std::path::Path;

use crate::db::file::page::DEAD_END_WORDS;
use crate::model::error::Error;

/// Says where a redb call failed.
pub(crate) trait InTable<T> {
    /// `location` names a table or an operation.
    fn in_table(self, location: &str) -> Result<T, Error>;
}

impl<T, E: Into<redb::Error>> InTable<T> for Result<T, E> {
    fn in_table(self, location: &str) -> Result<T, Error> {
        self.map_err(|error| fault(location, error.into()))
    }
}

pub(crate) fn fault(location: &str, error: redb::Error) -> Error {
    let reason = match &error {
        redb::Error::Io(cause) if cause.kind() == ErrorKind::InvalidData => cause.to_string(),
        redb::Error::Corrupted(cause) if cause.contains(DEAD_END_WORDS) => {
            "a page of the database file does not match its checksum".to_owned()
        }
        _ => error.to_string(),
    };
    if is_corruption(&error) {
        return Error::corrupt(location, reason);
    }

    let kind = if let redb::Error::Io(cause) = &error { cause.kind() } else { ErrorKind::Other };
    Error::io(format!("base, {location}"), &io::Error::new(kind, reason))
}

/// The error of a call that concerns the whole file.
pub(crate) fn file_fault(doing: &str, file: &Path, error: impl Into<redb::Error>) -> Error {
    match fault(&file.display().to_string(), error.into()) {
        Error::Io { cause, .. } => Error::Io { doing: doing.to_owned(), cause },
        corruption => corruption,
    }
}

/// Puts the file before an error's location that names only a table.
pub(crate) fn name_file(file: &Path, error: Error) -> Error {
    let file = file.display().to_string();
    match error {
        Error::Corrupt { place: location, reason } if !location.starts_with(&file) => {
            Error::Corrupt { place: format!("{file}, {location}"), reason }
        }
        other => other,
    }
}

fn is_corruption(error: &redb::Error) -> bool {
    match error {
        // A file that ends before a page that it must contain, or that is not redb's.
        redb::Error::Io(error) => matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::InvalidData),
        redb::Error::Corrupted(_)
        | redb::Error::UpgradeRequired(_)
        | redb::Error::TableTypeMismatch { .. }
        | redb::Error::TableIsMultimap(_)
        | redb::Error::TableIsNotMultimap(_)
        | redb::Error::TypeDefinitionChanged { .. }
        | redb::Error::TableDoesNotExist(_) => true,
        _ => false,
    }
}
