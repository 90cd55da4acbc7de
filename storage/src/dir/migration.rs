//! The moves of a migration in place: our directory is built in a workshop, and then takes the place of etcd's.
//!
//! Until the exchange (`member_folder.rs`), etcd can start, and a start of ours empties the workshop.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::entries::Entry;
use super::files::{exists, is_plain_file, is_taken, lock_for_moves, unless_missing};
use super::member_folder::{MemberFolder, add_guards, is_etcds};
use super::nesting::{Nesting, NestingOutcome};
use crate::fs::{FileSystem, HeldLock};
use crate::model::error::Error;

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
        let lock = lock_for_moves(fs.as_ref(), dir)?;
        Ok(Migration { fs: Arc::clone(fs), dir: dir.to_owned(), workshop: Entry::Adopting.path(dir), _lock: lock })
    }

    /// Does the remaining steps of an interrupted exchange of `member`, or of a move into it, whose outcome it returns.
    pub fn finish_interrupted(fs: &Arc<dyn FileSystem>, dir: &Path) -> Result<Option<NestingOutcome>, Error> {
        let member = MemberFolder { fs: fs.as_ref(), dir };
        if member.unsettled().is_some() {
            let _lock = lock_for_moves(fs.as_ref(), dir)?;
            let doing = format!("finish the exchange of {}", Entry::EtcdMember.path(dir).display());
            member.settle().map_err(|error| Error::io(doing, &error))?;
        }

        let nesting = Nesting::of(fs.as_ref(), dir);
        if exists(fs.as_ref(), &Entry::Identity.path(dir)) {
            // Only an empty workshop goes, and there is seldom one.
            drop(fs.remove_dir(&Entry::Adopting.path(dir)));
        } else if nesting.is_pending() {
            return nesting.run().map(Some);
        }
        Ok(None)
    }

    /// The workshop, in which the caller builds a data directory.
    pub fn path(&self) -> &Path {
        &self.workshop
    }

    /// A file beside etcd's folder that would hide the migrated data.
    pub fn obstacle(&self) -> Option<PathBuf> {
        Some(Entry::Identity.path(&self.dir)).filter(|path| is_taken(self.fs.as_ref(), path))
    }

    /// Removes what an earlier try has built.
    pub fn clear(&self) -> Result<(), Error> {
        let doing = format!("remove {}", self.workshop.display());
        if is_etcds(self.fs.as_ref(), &self.workshop) || contains_etcd(self.fs.as_ref(), &self.workshop) {
            return Err(Error::other_io(doing, "it holds a folder of etcd; move it away"));
        }
        unless_missing(self.fs.remove_tree(&self.workshop)).map_err(|error| Error::io(doing, &error))
    }

    /// Replaces etcd's directory with the finished one. Returns where etcd's files are now.
    pub fn take_over(&self) -> Result<PathBuf, Error> {
        let fs = self.fs.as_ref();
        let exchange = || MemberFolder { fs, dir: &self.dir }.replace_with(&self.workshop);
        add_guards(fs, &self.workshop).and_then(|()| exchange()).map_err(|error| self.failure(&error))?;
        Ok(Entry::EtcdKept.path(&self.dir))
    }

    fn failure(&self, error: &io::Error) -> Error {
        let doing = format!("put {} in the place of etcd's folder {}", self.workshop.display(), Entry::EtcdMember);
        Error::io(doing, error)
    }
}

/// True if `member` in `dir` is more than the guard file.
pub(crate) fn contains_etcd(fs: &dyn FileSystem, dir: &Path) -> bool {
    let path = Entry::EtcdMember.path(dir);
    is_taken(fs, &path) && !is_plain_file(fs, &path)
}
