//! The moves of a hand-back: etcd's folder is built in a workshop, and then replaces our files.
//!
//! For a nested directory that is one exchange (`member_folder.rs`). A flat one first sets its files aside:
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
use super::files::{create_guard, exists, free_name, is_taken, lock_for_moves, move_entries, unless_missing};
use super::layout::{has_snap_guard, locate, may_contain_our_data};
use super::member_folder::MemberFolder;
use super::state::{EtcdFolder, inspect};
use crate::fs::{FileSystem, HeldLock};
use crate::model::error::Error;

/// The hand-back of one data directory.
#[derive(Debug)]
pub struct HandBack<'a> {
    fs: &'a dyn FileSystem,
    dir: &'a Path,
    source: PathBuf,
    _lock: Option<Box<dyn HeldLock>>,
}

impl<'a> HandBack<'a> {
    /// Finishes the moves that an earlier hand-back has begun. Errors: `Io`, also if `member` is etcd's.
    pub fn resume(fs: &'a dyn FileSystem, dir: &'a Path) -> Result<HandBack<'a>, Error> {
        let doing = format!("handing {} back", dir.display());
        let member = Entry::EtcdMember.path(dir);
        let lock = lock_for_moves(fs, dir)?;
        MemberFolder { fs, dir }.settle().map_err(|error| Error::io(&doing, &error))?;
        if inspect(fs, dir).etcd != EtcdFolder::Missing {
            let reason = format!(
                "{} is etcd's folder already, so start etcd; to write it again without any writes that etcd has taken \
                 there, move it out of the directory",
                member.display()
            );
            return Err(Error::other_io(doing, reason));
        }

        let kept = Entry::HandedBack.path(dir);
        let has_identity = |dir: &Path| exists(fs, &Entry::Identity.path(dir));
        let is_set_aside = !has_identity(dir) && !may_contain_our_data(fs, &member) && has_identity(&kept);
        let source = if is_set_aside { kept } else { locate(fs, dir) };
        let hand_back = HandBack { fs, dir, source, _lock: lock };
        if is_set_aside && !has_snap_guard(fs, &hand_back.source) {
            hand_back.move_own_files().map_err(|error| Error::io(doing, &error))?;
        }
        Ok(hand_back)
    }

    /// The two ways on from etcd's folder in `dir`, if a hand-back has kept our files beside it.
    pub fn ways_on(fs: &dyn FileSystem, dir: &Path) -> Option<String> {
        let kept = Entry::HandedBack.path(dir);
        exists(fs, &Entry::Identity.path(&kept)).then(|| {
            format!(
                "it was handed back to etcd; start etcd on all members, and once they are healthy, --adopt-etcd-data \
                 migrates them again; or, only if etcd has served on no member since, undo the hand-back: move {} out \
                 of the directory, and rename {} to member",
                Entry::EtcdMember.path(dir).display(),
                kept.display()
            )
        })
    }

    /// The directory that has our files now.
    pub fn source(&self) -> PathBuf {
        self.source.clone()
    }

    /// The workshop, in which the caller builds etcd's folder `member`.
    pub fn workshop(&self) -> PathBuf {
        Entry::HandingBack.path(self.dir)
    }

    /// Removes the workshop.
    pub fn clear(&self) -> io::Result<()> {
        unless_missing(self.fs.remove_tree(&self.workshop()))
    }

    /// Puts etcd's folder, which is complete and durable, in place. The caller holds the lock of [`HandBack::source`].
    pub fn install(self) -> io::Result<()> {
        if self.source == self.dir {
            self.set_aside()?;
        }

        MemberFolder { fs: self.fs, dir: self.dir }.replace_with(&Entry::EtcdMember.path(&self.workshop()))?;
        self.clear()
    }

    /// Steps 2 and 3.
    fn set_aside(&self) -> io::Result<()> {
        let kept = self.kept();
        if exists(self.fs, &Entry::Identity.path(&kept)) {
            self.fs.rename(&kept, &free_name(self.fs, self.dir, Entry::HandedBack.name()))?;
        }

        // An earlier release has written no guard.
        let guard = Entry::EtcdMember.path(self.dir);
        if !is_taken(self.fs, &guard) {
            create_guard(self.fs, &guard)?;
        }
        self.fs.create_dir(&kept)?;
        move_entries(self.fs, self.dir, &kept, [Entry::Identity])?;

        self.move_own_files()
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
