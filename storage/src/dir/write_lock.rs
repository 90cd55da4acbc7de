//! The locks of whoever changes a data directory.
//!
//! A lock belongs to a file, not to its name. After `rm lock`, a second process would create another file, lock that,
//! and write into the same WAL. So a writer also locks the folders of the WALs, which nobody can delete without the
//! WALs. The data directory itself cannot serve: its lock is that of moves, which run beside other holders.
//!
//! Only the file guards a directory with an external WAL, or on a file system that locks no folders.

use std::io::ErrorKind;
use std::path::Path;

use super::directory::take_lock;
use super::entries::Entry;
use super::files::{exists, is_folder};
use super::wal_folder::wal_folder;
use crate::fs::HeldHere;
use crate::fs::{FileSystem, HeldLock};
use crate::model::error::Error;

/// The locks on the folders of a single node's WAL and of a member's. Each follows its folder through a rename.
#[derive(Debug, Default)]
pub(super) struct WalLocks {
    single: Option<Box<dyn HeldLock>>,
    member: Option<Box<dyn HeldLock>>,
}

/// Locks the file `lock` and the WALs. Drop the WALs' locks first, so that whoever gets the file gets them too.
pub(super) fn lock_for_writes(
    fs: &dyn FileSystem,
    dir: &Path,
    note: &str,
) -> Result<(Box<dyn HeldLock>, WalLocks), Error> {
    // The file goes first, because it names its holder. But a holder that finds a stranger's lock on a new file gives
    // the directory up, so a refused caller must not create one.
    let mut wals = WalLocks::default();
    if !exists(fs, &Entry::Lock.path(dir)) {
        wals.take_missing(fs, dir)?;
    }

    let file = take_lock(fs, dir, note)?;
    wals.take_missing(fs, dir)?;
    Ok((file, wals))
}

impl WalLocks {
    /// Locks the folders that exist and are not yet held.
    pub(super) fn take_missing(&mut self, fs: &dyn FileSystem, dir: &Path) -> Result<(), Error> {
        for (held, folder) in [(&mut self.single, wal_folder(fs, dir)), (&mut self.member, Entry::Raft.path(dir))] {
            if held.is_some() || !is_folder(fs, &folder) {
                continue;
            }
            *held = fs.lock_dir(&folder).map_err(|error| match error.kind() {
                ErrorKind::WouldBlock => locked(dir, &error, &format!("{} is locked", folder.display())),
                _ => Error::io(format!("lock {}", folder.display()), &error),
            })?;
        }
        Ok(())
    }
}

/// The error for a lock that `refusal` says is taken. `holder` is the note in the lock file.
pub(super) fn locked(dir: &Path, refusal: &std::io::Error, holder: &str) -> Error {
    Error::Locked { directory: dir.to_owned(), holder: holder.to_owned(), is_held_here: HeldHere::is_cause_of(refusal) }
}
