//! The moves of a hand-back: etcd's folder is built in a workshop, and then takes the place of our files.
//!
//! ```text
//! 1. member   identity ...  handing-back/member/        our server can start
//! 2. member   sternpost-data/{identity}  ...            the identity moves first
//! 3. member   sternpost-data/{identity, ...}
//! 4. member/  sternpost-data/{identity, ...}            one exchange: our guard file for etcd's folder
//! ```
//!
//! In steps 2 and 3 neither program starts, and the hand-back can run again.

use std::io;
use std::path::{Path, PathBuf};

use super::entries::{Entry, Fate};
use super::files::{create_guard, exchange_with_guard, exists, free_name, move_entries, unless_missing};
use crate::fs::FileSystem;

/// The hand-back of one data directory.
#[derive(Debug)]
pub struct HandBack<'a> {
    fs: &'a dyn FileSystem,
    dir: &'a Path,
    /// True after step 3.
    is_set_aside: bool,
}

impl<'a> HandBack<'a> {
    /// Finishes step 3 if an earlier hand-back has moved the identity. Changes nothing otherwise.
    pub fn resume(fs: &'a dyn FileSystem, dir: &'a Path) -> io::Result<HandBack<'a>> {
        let has_identity = |dir: &Path| exists(fs, &Entry::Identity.path(dir));
        let is_set_aside = !has_identity(dir) && has_identity(&Entry::HandedBack.path(dir));
        let hand_back = HandBack { fs, dir, is_set_aside };
        if is_set_aside {
            hand_back.move_own_files()?;
        }
        Ok(hand_back)
    }

    /// The directory that has our files now.
    pub fn source(&self) -> PathBuf {
        if self.is_set_aside { self.kept() } else { self.dir.to_owned() }
    }

    /// The workshop, in which the caller builds etcd's folder `member`.
    pub fn workshop(&self) -> PathBuf {
        Entry::HandingBack.path(self.dir)
    }

    /// Removes the workshop.
    pub fn clear(&self) -> io::Result<()> {
        unless_missing(self.fs.remove_tree(&self.workshop()))
    }

    /// Steps 2 and 3. The caller holds the lock of [`HandBack::source`].
    pub fn set_aside(&mut self) -> io::Result<()> {
        if self.is_set_aside {
            return Ok(());
        }
        let kept = self.kept();
        if exists(self.fs, &Entry::Identity.path(&kept)) {
            self.fs.rename(&kept, &free_name(self.fs, self.dir, Entry::HandedBack.name()))?;
        }

        // An earlier release has written no guard.
        create_guard(self.fs, &Entry::EtcdMember.path(self.dir))?;
        self.fs.create_dir(&kept)?;
        move_entries(self.fs, self.dir, &kept, [Entry::Identity])?;

        self.move_own_files()?;
        self.is_set_aside = true;
        Ok(())
    }

    /// Step 4. etcd's folder in the workshop is complete and durable.
    pub fn install(self) -> io::Result<()> {
        assert!(self.is_set_aside, "etcd must not start beside our files");
        let guard = Entry::EtcdMember.path(self.dir);
        create_guard(self.fs, &guard)?;

        exchange_with_guard(self.fs, &Entry::EtcdMember.path(&self.workshop()), &guard)?;
        self.fs.sync_dir(self.dir)?;
        self.clear()
    }

    fn move_own_files(&self) -> io::Result<()> {
        let kept = self.kept();
        create_guard(self.fs, &Entry::EtcdMember.path(&kept))?;
        move_entries(self.fs, self.dir, &kept, Entry::all_with(|row| row.hand_back == Fate::Moves))
    }

    fn kept(&self) -> PathBuf {
        Entry::HandedBack.path(self.dir)
    }
}
