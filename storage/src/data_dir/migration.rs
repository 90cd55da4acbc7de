//! The moves of a migration in place: our directory is built in a workshop, and then takes the place of etcd's.
//!
//! ```text
//! 1. member/  adopting/{member, identity, ...}      etcd can start; a start of ours empties the workshop
//! 2. member   adopting/{member/, identity, ...}     one exchange: etcd's folder for our guard file
//! 3. member   etcd-member/  adopting/{identity, ...}
//! 4. member   etcd-member/  identity ...            the identity moves last
//! ```
//!
//! From step 2 on, every start finishes the steps.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::entries::{Effect, Entry};
use super::files::{
    create_guard, exchange_with_guard, exists, free_name, is_plain_file, is_taken, move_entries, unless_missing,
};
use super::listing::{IN_EVERY_NOTE, beginning};
use crate::api::error::Error;
use crate::fs::{FileSystem, HeldLock};

/// The migration of one data directory. No other process migrates it until this is dropped.
#[derive(Debug)]
pub struct Migration {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    workshop: PathBuf,
    _lock: Option<Box<dyn HeldLock>>,
}

impl Migration {
    /// Locks the data directory itself, which changes no file.
    pub fn lock(fs: &Arc<dyn FileSystem>, dir: &Path) -> Result<Migration, Error> {
        let doing = format!("lock {}", dir.display());
        let lock = fs.lock_dir(dir).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => Error::Io { doing, reason: "another process is adopting it".to_owned() },
            _ => Error::io(doing, &error),
        })?;
        Ok(Migration { fs: Arc::clone(fs), dir: dir.to_owned(), workshop: Entry::Adopting.path(dir), _lock: lock })
    }

    /// Does the remaining steps if a migration was interrupted after the exchange.
    pub fn finish_interrupted(fs: &Arc<dyn FileSystem>, dir: &Path) -> Result<(), Error> {
        if exists(fs.as_ref(), &Entry::Identity.path(dir)) {
            // Only an empty workshop goes, and there is seldom one.
            drop(fs.remove_dir(&Entry::Adopting.path(dir)));
        } else if is_pending(fs.as_ref(), dir) {
            let migration = Migration::lock(fs, dir)?;
            migration.move_up().map_err(|error| migration.failure(&error))?;
        }
        Ok(())
    }

    /// Removes a folder `member` in which etcd has stored nothing, so that the guard file can take its name.
    pub fn remove_empty_etcd_folder(fs: &dyn FileSystem, dir: &Path) {
        let etcd_folder = Entry::EtcdMember.path(dir);
        for folder in [etcd_folder.join("snap"), etcd_folder.join("wal"), etcd_folder] {
            // The start names whatever stays.
            drop(fs.remove_dir(&folder));
        }
    }

    /// The workshop, in which the caller builds a data directory.
    pub fn path(&self) -> &Path {
        &self.workshop
    }

    /// A file beside etcd's folder that the migration would overwrite, or stumble over after the exchange.
    pub fn obstacle(&self) -> Option<PathBuf> {
        let entries = Entry::all_with(|row| row.migration == Effect::Blocks);
        let entries = entries.filter(|entry| *entry != Entry::Lock || !self.has_own_lock_file());
        entries.map(|entry| entry.path(&self.dir)).find(|path| is_taken(self.fs.as_ref(), path))
    }

    /// Removes what an earlier try has built.
    pub fn clear(&self) -> Result<(), Error> {
        let doing = format!("remove {}", self.workshop.display());
        if holds_etcd(self.fs.as_ref(), &self.workshop) {
            return Err(Error::Io { doing, reason: "it holds a folder of etcd; move it away".to_owned() });
        }
        unless_missing(self.fs.remove_tree(&self.workshop)).map_err(|error| Error::io(doing, &error))
    }

    /// Puts the finished directory in the place of etcd's. Returns where etcd's files are now.
    pub fn take_over(&self) -> Result<PathBuf, Error> {
        self.exchange().and_then(|()| self.move_up()).map_err(|error| self.failure(&error))
    }

    /// Step 2.
    fn exchange(&self) -> io::Result<()> {
        let fs = self.fs.as_ref();
        let guard = Entry::EtcdMember.path(&self.workshop);
        // A full disk lets a directory go without its guard.
        create_guard(fs, &guard)?;
        self.sync()?;

        exchange_with_guard(fs, &Entry::EtcdMember.path(&self.dir), &guard)
    }

    /// Steps 3 and 4.
    fn move_up(&self) -> io::Result<PathBuf> {
        let fs = self.fs.as_ref();
        self.sync()?;

        let kept = Entry::EtcdKept.path(&self.dir);
        if holds_etcd(fs, &self.workshop) {
            if is_taken(fs, &kept) {
                fs.rename(&kept, &free_name(fs, &self.dir, Entry::EtcdKept.name()))?;
            }
            fs.rename(&Entry::EtcdMember.path(&self.workshop), &kept)?;
        }

        let mut names = fs.list(&self.workshop)?;
        names.sort_by_key(|name| name == Entry::Identity.name());
        move_entries(fs, &self.workshop, &self.dir, names)?;
        fs.remove_dir(&self.workshop).map(|()| kept)
    }

    /// A refused start may have left it.
    fn has_own_lock_file(&self) -> bool {
        let note = beginning(self.fs.as_ref(), &Entry::Lock.path(&self.dir));
        note.is_ok_and(|note| note.is_empty() || String::from_utf8_lossy(&note).contains(IN_EVERY_NOTE))
    }

    fn sync(&self) -> io::Result<()> {
        self.fs.sync_dir(&self.dir).and_then(|()| self.fs.sync_dir(&self.workshop))
    }

    fn failure(&self, error: &io::Error) -> Error {
        let doing = format!("put {} in the place of etcd's folder {}", self.workshop.display(), Entry::EtcdMember);
        Error::io(doing, error)
    }
}

/// True from the exchange until the identity has moved.
pub(super) fn is_pending(fs: &dyn FileSystem, dir: &Path) -> bool {
    let workshop = Entry::Adopting.path(dir);
    !exists(fs, &Entry::Identity.path(dir))
        && exists(fs, &Entry::Identity.path(&workshop))
        && (is_plain_file(fs, &Entry::EtcdMember.path(dir)) || holds_etcd(fs, &workshop))
}

fn holds_etcd(fs: &dyn FileSystem, dir: &Path) -> bool {
    let path = Entry::EtcdMember.path(dir);
    is_taken(fs, &path) && !is_plain_file(fs, &path)
}
