//! Moves the files of a flat directory into `member/`.
//!
//! ```text
//! 1. member                                  identity ...
//! 2. member/{snap, wal/}                     identity ...    a start opens the flat files
//! 3. member/{snap, wal/, identity.moving}    ...             only a start accepts this, and goes on
//! 4. member/{snap, wal/, identity.moving, ...}
//! 5. member/{snap, wal/, identity, ...}
//! ```
//!
//! No folder has an identity while it has only some of the files: a member would take the rest for lost.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::entries::{Entry, Fate};
use super::files::{exists, is_folder, is_taken, lock_for_moves, move_entries};
use super::member_folder::{MemberFolder, add_guards, remove_guards};
use super::write_lock::lock_for_writes;
use crate::fs::FileSystem;
use crate::model::error::Error;

const LOCK_NOTE: &str = "a move by process";

/// The move in one data directory.
#[derive(Debug)]
pub struct Nesting<'a> {
    fs: &'a dyn FileSystem,
    dir: &'a Path,
    folder: PathBuf,
}

/// Where the files are after [`Nesting::run`]. The directory is whole in both cases.
#[derive(Debug)]
pub enum NestingOutcome {
    /// In `member/`.
    Moved,
    /// Where they were, for this reason: a full disk, say, or a WAL on a volume of its own.
    StaysFlat(io::Error),
}

impl<'a> Nesting<'a> {
    /// Changes nothing.
    pub fn of(fs: &'a dyn FileSystem, dir: &'a Path) -> Nesting<'a> {
        Nesting { fs, dir, folder: Entry::EtcdMember.path(dir) }
    }

    /// Moves the files of a complete directory, or the rest of them. Errors: `Io`, also if another process has locked
    /// it.
    pub fn run(&self) -> Result<NestingOutcome, Error> {
        let Nesting { fs, dir, folder } = self;
        let _moving = lock_for_moves(*fs, dir)?;
        if !self.is_pending() && exists(*fs, &Entry::Db.path(folder)) {
            // Another process was faster.
            return Ok(NestingOutcome::Moved);
        }

        // The lock follows its file.
        let has_lock_moved = self.is_pending() && exists(*fs, &Entry::Lock.path(folder));
        let (_open, _wals) = lock_for_writes(*fs, if has_lock_moved { folder } else { dir }, LOCK_NOTE)?;

        let failure = |error| Error::io(format!("move the files of {} into member/", dir.display()), &error);
        if let Err(error) = self.begin().and_then(|()| move_entries(*fs, dir, folder, moving_entries())) {
            self.undo().map_err(failure)?;
            return Ok(NestingOutcome::StaysFlat(error));
        }
        self.rename(&self.moving_identity(), &Entry::Identity.path(folder)).map_err(failure)?;
        Ok(NestingOutcome::Moved)
    }

    /// True in steps 3 and 4.
    pub(super) fn is_pending(&self) -> bool {
        exists(self.fs, &self.moving_identity()) && !exists(self.fs, &Entry::Identity.path(self.dir))
    }

    /// Steps 2 and 3.
    fn begin(&self) -> io::Result<()> {
        let Nesting { fs, dir, folder } = self;
        if self.is_pending() {
            return Ok(());
        }
        self.check_names(dir, folder)?;

        let draft = Entry::MemberDraft.path(dir);
        remove_guards(*fs, &draft)?;
        if is_folder(*fs, folder) {
            add_guards(*fs, folder)?;
        } else {
            fs.create_dir(&draft)?;
            add_guards(*fs, &draft)?;
            MemberFolder { fs: *fs, dir }.replace_with(&draft)?;
        }

        self.rename(&Entry::Identity.path(dir), &self.moving_identity())
    }

    /// The move must overwrite nothing, and a relative link would lose its target.
    fn check_names(&self, from: &Path, to: &Path) -> io::Result<()> {
        for entry in moving_entries().chain([Entry::Identity, Entry::MovingIdentity]) {
            if self.fs.is_symlink(&entry.path(from)) {
                return Err(io::Error::new(ErrorKind::Unsupported, format!("{entry} is a symbolic link")));
            }
            if is_taken(self.fs, &entry.path(to)) {
                return Err(io::Error::new(ErrorKind::AlreadyExists, format!("{} exists", entry.path(to).display())));
            }
        }
        Ok(())
    }

    /// Goes back to step 2.
    fn undo(&self) -> io::Result<()> {
        let identity = Entry::Identity.path(self.dir);
        if self.fs.metadata(&identity)?.is_some() {
            return Ok(());
        }

        move_entries(self.fs, &self.folder, self.dir, moving_entries())?;
        self.rename(&self.moving_identity(), &identity)
    }

    /// Durable, and only after all earlier changes.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let sync = || self.fs.sync_dir(&self.folder).and_then(|()| self.fs.sync_dir(self.dir));
        sync()?;
        self.fs.rename(from, to)?;
        sync()
    }

    fn moving_identity(&self) -> PathBuf {
        Entry::MovingIdentity.path(&self.folder)
    }
}

fn moving_entries() -> impl Iterator<Item = Entry> {
    Entry::all_with(|row| row.nesting == Fate::Moves)
}
