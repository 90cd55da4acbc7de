//! Where in a data directory our files lie. [`locate`] answers that for every command and library call.
//!
//! ```text
//! flat     member  identity  base.redb ...
//! nested   member/{snap, wal/, member, identity, base.redb, ...}
//! ```
//!
//! The tools around etcd copy, delete and swap `member/`, so a server that replaces etcd is nested. That folder is a
//! flat directory with two more entries, which any release opens by its own path.

use std::path::{Path, PathBuf};

use super::entries::Entry;
use super::files::{exists, is_folder, is_plain_file};
use super::listing::{names, obstacle, part_of_store, stored_data, traces};
use crate::fs::FileSystem;
use crate::model::error::Error;

/// The arrangement of a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Our files lie in the directory itself.
    Flat,
    /// They lie in its folder `member`.
    Nested,
}

impl Layout {
    /// The folder that has the files of `dir`, or that gets them in this layout if there are none yet.
    pub fn place(self, fs: &dyn FileSystem, dir: &Path) -> PathBuf {
        if self == Layout::Nested && is_vacant(fs, dir) { Entry::EtcdMember.path(dir) } else { locate(fs, dir) }
    }

    /// Also `Nested` for the path of the folder `member` itself.
    pub(super) fn of(fs: &dyn FileSystem, dir: &Path) -> Layout {
        let is_nested = locate(fs, dir) != dir || dir.ends_with(Entry::EtcdMember) && has_snap_guard(fs, dir);
        if is_nested { Layout::Nested } else { Layout::Flat }
    }
}

/// The folder that has our files: `dir` or `dir/member`. It is `dir` if there are none. Changes nothing.
pub fn locate(fs: &dyn FileSystem, dir: &Path) -> PathBuf {
    let folder = Entry::EtcdMember.path(dir);
    let has_trace = || traces(fs, &folder).next().is_some();
    let is_nested = is_folder(fs, &folder)
        && !exists(fs, &Entry::Identity.path(dir))
        && (may_contain_our_data(fs, &folder) || has_trace() && !exists(fs, &Entry::Db.path(dir)));
    if is_nested { folder } else { dir.to_owned() }
}

/// [`locate`], but refuses a directory whose data is not all in one known location.
pub(super) fn locate_whole(fs: &dyn FileSystem, dir: &Path) -> Result<PathBuf, Error> {
    let folder = Entry::EtcdMember.path(dir);
    let store = locate(fs, dir);

    let reason = if fs.is_symlink(&folder) && !exists(fs, &folder) {
        "member is a symbolic link without a target; mount its volume, or remove the link"
    } else if store == dir && exists(fs, &Entry::Db.path(&folder)) {
        "it holds two stores, one in member/ and one beside it; move that folder away, or all other files"
    } else if exists(fs, &Entry::MovingIdentity.path(&store)) {
        "the move of its files into member/ was interrupted; start the server once, which completes it"
    } else {
        return Ok(store);
    };
    Err(Error::foreign_directory(dir, reason))
}

/// True for a folder that cannot be read too: it may be another user's.
pub(super) fn may_contain_our_data(fs: &dyn FileSystem, folder: &Path) -> bool {
    let Ok(names) = fs.list(folder) else { return is_folder(fs, folder) };
    let is_identity = |name: &String| matches!(Entry::named(name), Some(Entry::Identity | Entry::MovingIdentity));
    names.iter().any(is_identity) || stored_data(fs, folder, &names).is_some()
}

/// True for a folder `member` of ours, under any name.
pub(super) fn has_snap_guard(fs: &dyn FileSystem, folder: &Path) -> bool {
    is_plain_file(fs, &Entry::SnapGuard.path(folder))
}

/// True if a new store in `member/` would hide no data, other than former folders of that name.
fn is_vacant(fs: &dyn FileSystem, dir: &Path) -> bool {
    locate_whole(fs, dir).is_ok()
        && !exists(fs, &Entry::Identity.path(dir))
        && !is_plain_file(fs, &Entry::EtcdMember.path(dir))
        && part_of_store(fs, dir).is_none()
        && names(fs, dir).is_ok_and(|names| obstacle(fs, dir, &names).is_none())
}
