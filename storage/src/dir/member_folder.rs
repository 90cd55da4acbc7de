//! The name `member`: the guards that keep etcd from starting, and the exchange of one such folder for another.
//!
//! ```text
//! 1. member/ (old)  WORKSHOP/ (new)
//! 2. member/ (new)  WORKSHOP/ (old)     one exchange, so the name is never missing: etcd would start empty
//! 3. member/ (new)  etcd-member/ or sternpost-data/ (old)
//! ```
//!
//! A file system without an exchange, such as NFS, first renames the old folder to `member.outgoing`.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::entries::Entry;
use super::files::{create_guard, exists, free_name, is_folder, is_plain_file, is_taken, parent, unless_missing};
use super::layout::{has_snap_guard, may_contain_our_data};
use crate::fs::FileSystem;

/// etcd's database file, within its folder.
const DATABASE_FILE: &str = "snap/db";

/// The entry `member` of one data directory. The caller holds the lock on the directory itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MemberFolder<'a> {
    pub(crate) fs: &'a dyn FileSystem,
    pub(crate) dir: &'a Path,
}

impl MemberFolder<'_> {
    /// Gives the name to the complete folder `new`, durably. The old folder is kept, and a guard is removed.
    pub(super) fn replace_with(self, new: &Path) -> io::Result<()> {
        let MemberFolder { fs, dir } = self;
        let member = Entry::EtcdMember.path(dir);
        [new, parent(new), dir].into_iter().try_for_each(|folder| fs.sync_dir(folder))?;
        if !is_taken(fs, &member) {
            return self.rename(new, &member);
        }

        match fs.exchange(new, &member) {
            Ok(()) => self.retire(new),
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                let outgoing = Entry::Outgoing.path(dir);
                self.rename(&member, &outgoing)?;
                self.rename(new, &member)?;
                self.retire(&outgoing)
            }
            Err(error) => Err(error),
        }
    }

    /// The old folder of a replacement that was interrupted.
    pub(super) fn unsettled(self) -> Option<PathBuf> {
        let MemberFolder { fs, dir } = self;
        let outgoing = Some(Entry::Outgoing.path(dir)).filter(|old| is_taken(fs, old));
        let of_etcd = || Some(Entry::Adopting.path(dir)).filter(|old| is_etcds(fs, old));
        let handed_back = Entry::EtcdMember.path(&Entry::HandingBack.path(dir));
        let ours = || Some(handed_back).filter(|old| fs.is_symlink(old) || exists(fs, &Entry::Identity.path(old)));
        outgoing.or_else(of_etcd).or_else(ours)
    }

    /// Completes an interrupted replacement, or undoes it if the new folder has not arrived.
    pub(super) fn settle(self) -> io::Result<()> {
        let member = Entry::EtcdMember.path(self.dir);
        match self.unsettled() {
            Some(old) if old.ends_with(Entry::Outgoing) && !is_taken(self.fs, &member) => self.rename(&old, &member),
            Some(old) => self.retire(&old),
            None => Ok(()),
        }
    }

    /// Step 3.
    fn retire(self, old: &Path) -> io::Result<()> {
        let MemberFolder { fs, dir } = self;
        fs.sync_dir(dir)?;

        if is_etcds(fs, old) {
            self.keep_as(old, Entry::EtcdKept)
        } else if fs.is_symlink(old) || may_contain_our_data(fs, old) {
            self.keep_as(old, Entry::HandedBack)
        } else {
            remove_guards(fs, old)
        }
    }

    /// A folder that has the name already gets a number.
    pub(crate) fn keep_as(self, old: &Path, kept: Entry) -> io::Result<()> {
        let MemberFolder { fs, dir } = self;
        if is_taken(fs, &kept.path(dir)) {
            self.rename(&kept.path(dir), &free_name(fs, dir, kept.name()))?;
        }
        self.rename(old, &kept.path(dir))
    }

    fn rename(self, from: &Path, to: &Path) -> io::Result<()> {
        self.fs.rename(from, to)?;
        self.fs.sync_dir(self.dir)
    }
}

/// True for a folder with etcd's database file.
pub(super) fn is_etcds(fs: &dyn FileSystem, folder: &Path) -> bool {
    exists(fs, &folder.join(DATABASE_FILE))
}

/// Makes a folder `member` one on which etcd fails, and which its tools take for a member's. Durable after `sync_dir`.
pub(super) fn add_guards(fs: &dyn FileSystem, folder: &Path) -> io::Result<()> {
    let snap = Entry::SnapGuard.path(folder);
    // An etcd that never served leaves an empty folder. One with files stays, and the start reports a database file.
    if !is_folder(fs, &snap) || fs.remove_dir(&snap).is_ok() {
        create_guard(fs, &snap)?;
    }
    fs.create_dir(&Entry::WalFolder.path(folder))
}

/// Removes the guard file, or a folder that has nothing but guards.
pub(super) fn remove_guards(fs: &dyn FileSystem, path: &Path) -> io::Result<()> {
    if is_plain_file(fs, path) {
        return fs.remove(path);
    }

    if has_snap_guard(fs, path) {
        fs.remove(&Entry::SnapGuard.path(path))?;
    }
    unless_missing(fs.remove_dir(&Entry::WalFolder.path(path)))?;
    unless_missing(fs.remove_dir(path))
}
