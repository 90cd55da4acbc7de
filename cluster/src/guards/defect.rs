//! Never destroy the last copy: what is wrong with a member's directory, and what must be stored or kept for that.
//!
//! A defect has two exits. With an intact log the member fetches a snapshot under its id; without one it needs a new id.

use std::path::{Path, PathBuf};

use storage::data_dir::{DivergedFiles, Entry, write_atomic};
use storage::fs::FileSystem;
use storage::log::LocalLog;
use storage::{Error, MemberDirectory};

use super::identity::PeerGreeting;
use crate::node::Departure;
use crate::store::RaftStore;

const LOST_LOG: &str = "This directory lacks entries that its member has confirmed, so the member must not vote again.\n\
                        Remove the member, and add it again with an empty directory.\n";

/// Why a member starts again. Only a lost log and a disowned state are stored: every other defect shows again by itself,
/// unless it has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// The leader lacks the entries that the member needs, or the member has disowned its state.
    Behind,
    /// The database file has a corrupt row. The member can go on with it if no snapshot comes.
    CorruptRows,
    /// The database file cannot be used.
    CorruptFile,
    /// The log is lost or corrupt, or the member was removed.
    Unusable,
}

impl Defect {
    /// Every defect.
    pub const ALL: [Defect; 4] = [Defect::Behind, Defect::CorruptRows, Defect::CorruptFile, Defect::Unusable];

    /// False if a snapshot under the same id is the remedy.
    pub fn needs_new_id(self) -> bool {
        self == Defect::Unusable
    }

    /// The defect behind a departure; `None` if no remedy helps.
    pub fn of_departure(departure: &Departure) -> Option<Defect> {
        match departure {
            Departure::Behind => Some(Defect::Behind),
            Departure::Removed | Departure::Forgetful => Some(Defect::Unusable),
            Departure::Failed(_) => None,
        }
    }

    /// The defect behind an error of a keyspace whose log could be read; `None` if no remedy helps.
    pub fn of_keyspace(error: &Error) -> Option<Defect> {
        match error {
            Error::Corrupt { .. } => Some(Defect::CorruptFile),
            // The file may be another store's, so it is not overwritten.
            Error::LogMismatch { .. } => Some(Defect::Unusable),
            _ => None,
        }
    }
}

/// Stores that a running member was found to have lost its log, so that no later start votes. Errors: `Io`, `NoSpace`.
///
/// A directory that no quorum has accepted is not marked. The others refuse it anyway, and it may be a restored one whose
/// colleagues are yet to be restored.
pub fn store_departure(
    departure: &Departure,
    own: &PeerGreeting,
    store: &RaftStore,
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<(), Error> {
    if *departure != Departure::Forgetful || !own.is_published_in(&store.table()) {
        return Ok(());
    }

    let path = Entry::LostLog.path(dir);
    write_atomic(fs, &path, LOST_LOG.as_bytes()).map_err(|error| Error::io(format!("write {}", path.display()), &error))
}

/// The log of a locked directory.
#[derive(Debug)]
pub struct OpenedLog {
    /// The files of the records.
    pub log: LocalLog,
    /// Why the database file counts as missing, if this open has found that out.
    pub corrupt_file: Option<Error>,
}

/// Opens the log, also beside a corrupt database file. Errors: `Corrupt` is about the log; `Io`.
pub fn open_log(directory: &mut MemberDirectory, defect: Option<Defect>) -> Result<OpenedLog, Error> {
    if defect == Some(Defect::CorruptFile) && directory.is_member() {
        directory.overlook_database_file();
    }

    match directory.open_records() {
        Err(error @ Error::Corrupt { .. }) if directory.is_member() => {
            directory.overlook_database_file();
            Ok(OpenedLog { log: directory.open_records()?, corrupt_file: Some(error) })
        }
        opened => Ok(OpenedLog { log: opened?, corrupt_file: None }),
    }
}

/// Copies the files of a member that has disowned its state, before a snapshot replaces them. Answers the folder; `None`
/// if an earlier start has begun the replacement. Errors: `Io`, `NoSpace`, `Corrupt`.
pub fn keep_disowned(
    directory: &MemberDirectory,
    store: &RaftStore,
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<Option<PathBuf>, Error> {
    assert!(store.awaits_state(), "the member has disowned its state");

    let flushed = directory.flushed()?;
    if flushed.is_some_and(|flushed| flushed < store.log_start()) {
        return Ok(None);
    }

    let name = format!("term-{}-position-{}", store.hard().term, flushed.unwrap_or_default());
    keep_files(fs, dir, &name).map(Some)
}

pub(super) fn keep_files(fs: &dyn FileSystem, dir: &Path, name: &str) -> Result<PathBuf, Error> {
    DivergedFiles::of(fs, dir).keep(name).map_err(|error| {
        Error::io(format!("copy this member's files to {}", Entry::Diverged.path(dir).display()), &error)
    })
}
