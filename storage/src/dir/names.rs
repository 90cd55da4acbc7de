//! The change from the names of 0.5.0 and earlier to today's, and back.
//!
//! ```text
//! former    log/N.log        raft/N.log    lost-log                               identity format 1 or 2
//! current   segments/N.seg   raft/N.seg    never-vote   segments.end, raft.end    identity format 3 or 4
//! ```
//!
//! Tools that clean up logs match the former names. This release reads any mixture of both, and 0.5.0 would overlook
//! the current ones. So the identity, by which 0.5.0 refuses, changes first on the way up and last on the way down.

use std::io;
use std::path::{Path, PathBuf};

use super::entries::Entry;
use super::files::{exists, is_folder, move_entries};
use super::listing::{LOST_AND_FOUND, file_in, is_empty_dir};
use super::start_ban::StartBan;
use crate::fs::FileSystem;
use crate::wal::{LocalWal, Naming};

/// The folder of a single node's WAL. It is `log/` until that is renamed, and for good if that is a link or a mount
/// point.
pub(super) fn wal_folder(fs: &dyn FileSystem, dir: &Path) -> PathBuf {
    let current = Entry::Wal.path(dir);
    let former = Entry::FormerLog.path(dir);
    let has_wal = |folder: &Path| file_in(fs, folder, LocalWal::owns_file).is_some();

    let is_former = is_folder(fs, &former)
        && if has_wal(&former) { !has_wal(&current) } else { !exists(fs, &current) && is_empty_dir(fs, &former) };
    if is_former { former } else { current }
}

/// Renames what still has a former name. An entry keeps that name if the disk is full.
pub(super) fn take_current(fs: &dyn FileSystem, dir: &Path) -> io::Result<()> {
    let former = Entry::FormerLog.path(dir);
    let current = Entry::Wal.path(dir);
    // The rename fails for a mount point.
    if wal_folder(fs, dir) == former && !fs.is_symlink(&former) && fs.rename(&former, &current).is_ok() {
        fs.sync_dir(dir)?;
        move_chosen(fs, &current, &former, |name| !LocalWal::owns_file(name) && name != LOST_AND_FOUND)?;
    }

    for folder in [wal_folder(fs, dir), Entry::Raft.path(dir)] {
        LocalWal::rename_segments(fs, &folder, Naming::Current)?;
    }
    rename_note(fs, dir, Entry::FormerLostLog, Entry::LostLog)
}

/// Gives every entry its former name.
pub(super) fn take_former(fs: &dyn FileSystem, dir: &Path) -> io::Result<()> {
    let folder = wal_folder(fs, dir);
    let former = Entry::FormerLog.path(dir);
    if folder != former && is_folder(fs, &folder) {
        // The WAL moves in one step, so the operator's files in `log/` join it first.
        if is_folder(fs, &former) {
            move_chosen(fs, &former, &folder, |_| true)?;
            // A rename replaces an empty folder only by another folder.
            if fs.is_symlink(&folder) {
                fs.remove_dir(&former)?;
            }
        }
        let advice = |error: &io::Error| {
            format!("{error}; if segments/ is a mount point, mount that volume at log/, and try again")
        };
        fs.rename(&folder, &former).map_err(|error| io::Error::new(error.kind(), advice(&error)))?;
    }

    for folder in [former, Entry::Raft.path(dir)] {
        LocalWal::rename_segments(fs, &folder, Naming::Former)?;
    }

    let has_diverged = StartBan::read(fs, dir).is_some_and(|ban| ban.has_diverged());
    rename_note(fs, dir, Entry::LostLog, if has_diverged { Entry::Displaced } else { Entry::FormerLostLog })?;
    fs.sync_dir(dir)
}

/// Creates `to` only if an entry is chosen.
fn move_chosen(fs: &dyn FileSystem, from: &Path, to: &Path, is_chosen: impl Fn(&str) -> bool) -> io::Result<()> {
    let mut names = fs.list(from)?;
    names.retain(|name| is_chosen(name) && !exists(fs, &to.join(name)));
    if names.is_empty() {
        return Ok(());
    }

    fs.create_dir(to)?;
    move_entries(fs, from, to, names)
}

fn rename_note(fs: &dyn FileSystem, dir: &Path, from: Entry, to: Entry) -> io::Result<()> {
    if fs.metadata(&from.path(dir))?.is_none() {
        return Ok(());
    }
    fs.rename(&from.path(dir), &to.path(dir))?;
    fs.sync_dir(dir)
}
