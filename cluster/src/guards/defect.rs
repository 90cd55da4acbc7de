//! Never destroy the last copy: what is wrong with a member's directory, and what must be stored or kept for that.
//!
//! A defect has one of two remedies. With an intact log, the member fetches a snapshot and keeps its id. Without one,
//! it needs a new id.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use storage::dir::{DivergedFiles, Entry, StartBan};
use storage::fs::FileSystem;
use storage::wal::LocalWal;
use storage::{Error, MemberDirectory, Position, WalId};

use super::identity::PeerGreeting;
use crate::node::Departure;
use crate::records::LogPoint;
use crate::store::RaftStore;

/// Why a member restarts. Only a lost log and an outvoted state are recorded on the disk. Every other defect shows
/// again at the next start, unless it has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Defect {
    /// The leader lacks the entries that the member needs, or the member was outvoted.
    Behind,
    /// The database file has a corrupt row. The member can go on with it if no snapshot comes.
    CorruptRows,
    /// The database file cannot be used.
    CorruptFile,
    /// The log is lost, corrupt or contradicted, or the member was removed.
    Unusable,
}

impl Defect {
    /// False if a snapshot under the same id is the remedy.
    pub fn needs_new_id(self) -> bool {
        self == Defect::Unusable
    }

    /// The defect behind a departure; `None` if no remedy helps.
    pub fn of_departure(departure: &Departure) -> Option<Defect> {
        match departure {
            Departure::Behind => Some(Defect::Behind),
            Departure::Removed | Departure::Forgetful | Departure::Diverged(_) => Some(Defect::Unusable),
            Departure::Failed(_) => None,
        }
    }

    /// The defect behind an error of a keyspace whose log could be read; `None` if no remedy helps.
    pub fn of_keyspace(error: &Error) -> Option<Defect> {
        match error {
            Error::Corrupt { .. } => Some(Defect::CorruptFile),
            // The file may be another store's, so it is not overwritten.
            Error::WalMismatch { .. } => Some(Defect::Unusable),
            _ => None,
        }
    }
}

/// Stores that a member's log is lost or contradicted, so that no later start votes. Errors: `Io`, `NoSpace`.
///
/// Nothing is stored for a directory that no quorum has accepted, because it has lost nothing. The other members refuse
/// it anyway, and it may have been restored before them.
pub fn store_departure(
    departure: &Departure,
    own: &PeerGreeting,
    store: &RaftStore,
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<(), Error> {
    let has_lost_log = *departure == Departure::Forgetful && own.is_published_in(&store.table());
    if has_lost_log || departure.is_divergence() { StartBan::impose(fs, dir, &departure.to_string()) } else { Ok(()) }
}

/// Opens the log of a locked directory. Also returns the error of the database file, if that file is corrupt. Errors:
/// `Corrupt` is about the log; `Io`.
pub fn open_log(directory: &mut MemberDirectory, defect: Option<Defect>) -> Result<(LocalWal, Option<Error>), Error> {
    if defect == Some(Defect::CorruptFile) && directory.is_member() {
        directory.overlook_database_file();
    }

    match directory.open_records() {
        Err(error @ Error::Corrupt { .. }) if directory.is_member() => {
            directory.overlook_database_file();
            Ok((directory.open_records()?, Some(error)))
        }
        opened => Ok((opened?, None)),
    }
}

/// Copies the files of an outvoted member to `diverged/`, and returns that folder. The member then lacks its database
/// file. Errors: `Io`, `NoSpace`, `Corrupt`.
pub fn keep_outvoted(
    directory: &MemberDirectory,
    store: &RaftStore,
    fs: &dyn FileSystem,
    dir: &Path,
) -> Result<PathBuf, Error> {
    assert!(store.awaits_state(), "the member was outvoted");

    let folder = keep_files(fs, dir, store.log_id(), &store.last_committed(Position(u64::MAX)))?;
    directory.remove_database_file()?;
    Ok(folder)
}

/// The folder is named after the log and its last entry. So one log is copied once, whichever guard asks first, and the
/// folder of an earlier log never passes for its copy.
pub(super) fn keep_files(fs: &dyn FileSystem, dir: &Path, log: WalId, last: &LogPoint) -> Result<PathBuf, Error> {
    let name = format!("term-{}-entry-{}-log-{log}", last.term, last.index);
    DivergedFiles::of(fs, dir).keep(&name).map_err(|error| {
        Error::io(format!("copy this member's files to {}", Entry::Diverged.path(dir).display()), &error)
    })
}
