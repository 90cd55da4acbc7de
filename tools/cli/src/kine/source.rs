//! A database with kine's table, and how to start its client program.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::SystemTime;

use super::query::Dialect;

/// It has no `Debug`, because `variables` may contain a password.
pub(super) struct Source {
    /// The name in messages. It never has a password.
    pub(super) name: String,
    pub(super) dialect: &'static Dialect,
    /// Other users can see a command line, so it never has a password.
    pub(super) arguments: Vec<OsString>,
    pub(super) variables: Vec<(&'static str, OsString)>,
    /// The remedy if the table cannot be read.
    pub(super) advice: &'static str,
    /// Printed after the import.
    pub(super) warning: Option<String>,
    /// Files that are read without locks, as they were before the first read.
    pub(super) files: Vec<FileStamp>,
}

impl Source {
    /// A database behind a server.
    pub(super) fn server(name: String, dialect: &'static Dialect) -> Source {
        Source {
            name,
            dialect,
            arguments: Vec::new(),
            variables: Vec::new(),
            advice: "give the --datastore-endpoint and the certificates that k3s has",
            warning: None,
            files: Vec::new(),
        }
    }

    /// Fails if a file of the database has changed.
    pub(super) fn check_files(&self) -> Result<(), String> {
        let unchanged = self.files.iter().all(|file| *file == FileStamp::take(file.path.clone()));
        if unchanged { Ok(()) } else { Err(self.still_changes()) }
    }

    pub(super) fn still_changes(&self) -> String {
        format!("{} still changes: stop k3s or kine on every server, then run the import again", self.name)
    }
}

/// The length of a file and the time of its last write. A missing file has neither.
#[derive(PartialEq, Eq)]
pub(super) struct FileStamp {
    path: PathBuf,
    pub(super) bytes: Option<u64>,
    modified: Option<SystemTime>,
}

impl FileStamp {
    pub(super) fn take(path: PathBuf) -> FileStamp {
        let metadata = path.metadata().ok();
        let bytes = metadata.as_ref().map(std::fs::Metadata::len);
        FileStamp { path, bytes, modified: metadata.and_then(|metadata| metadata.modified().ok()) }
    }
}
