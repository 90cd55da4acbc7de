//! Classifies the defects of a member's data directory, and saves files that may hold the only copy of a write.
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

/// A fault that a member restarts to repair. Only a lost or diverged log, and a state that differs from the quorum's,
/// are recorded on the disk. Every other defect is found again at the next start, if it still exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Defect {
    /// The leader has trimmed the log entries that the member needs, or the member's state differs from the quorum's.
    Behind,
    /// The database file has a corrupt row. The member can keep using the file if it gets no snapshot.
    CorruptRows,
    /// The database file cannot be used.
    CorruptFile,
    /// The member's Raft log is lost, is corrupt, or contradicts the cluster's log or the database file; or the member
    /// was removed. It must rejoin under a new id.
    Unusable,
}

impl Defect {
    /// True if the member must rejoin under a new id; false if fetching a snapshot repairs it.
    pub fn needs_new_id(self) -> bool {
        self == Defect::Unusable
    }

    /// Returns the defect behind `departure`, the reason for which the member has stopped; `None` if there is no
    /// automatic remedy.
    pub fn of_departure(departure: &Departure) -> Option<Defect> {
        match departure {
            Departure::Behind => Some(Defect::Behind),
            Departure::Removed | Departure::Forgetful | Departure::Diverged(_) => Some(Defect::Unusable),
            Departure::Failed(_) => None,
        }
    }

    /// Classifies an `error` of the keyspace of a member whose Raft log is readable. Returns `None` if the error has no
    /// automatic remedy.
    pub fn of_keyspace(error: &Error) -> Option<Defect> {
        match error {
            Error::Corrupt { .. } => Some(Defect::CorruptFile),
            // The database file does not match the log, and may belong to another store. `CorruptFile` would let a
            // snapshot overwrite it, so the member rejoins under a new id instead.
            Error::WalMismatch { .. } => Some(Defect::Unusable),
            _ => None,
        }
    }
}

/// Writes a `StartBan` into `dir` if `departure` shows that the member's Raft log is lost, or contradicts the
/// cluster's. The ban keeps the member from voting again after a restart. Errors: `Io`, `NoSpace`.
///
/// A lost log causes no ban if the table of members lacks this directory's id. No quorum has accepted such a directory,
/// so it has lost nothing, and the other members refuse it anyway. It may also be sound: an operator who restores the
/// cluster from a backup may have restored this member, but not yet the others.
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

/// Opens the WAL of a locked member directory, even if its database file is corrupt. Returns the WAL, and the
/// corruption that this call has found in the database file, if any. That file is not checked if the known `defect` is
/// already `CorruptFile`. Errors: `Corrupt` if the log is corrupt; `Io`.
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

/// Copies the files of a member whose state differs from the quorum's to `diverged/`, and deletes its database file.
/// Returns the folder of the copy. Errors: `Io`, `NoSpace`, `Corrupt`.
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

/// Copies the member's files to a folder in `diverged/`, and returns that folder. Its name contains the log id `log`,
/// and the term and index of the entry `last`. So the same log is copied only once, even if two checks ask for it, and
/// the folder of an earlier log is never mistaken for this copy.
pub(super) fn keep_files(fs: &dyn FileSystem, dir: &Path, log: WalId, last: &LogPoint) -> Result<PathBuf, Error> {
    let name = format!("term-{}-entry-{}-log-{log}", last.term, last.index);
    DivergedFiles::of(fs, dir).keep(&name).map_err(|error| {
        Error::io(format!("copy this member's files to {}", Entry::Diverged.path(dir).display()), &error)
    })
}
