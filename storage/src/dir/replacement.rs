//! The moves of a member's replacement: its files go to `replaced/SECONDS/`, and leave the directory to a new member.
//! Those of a member that has diverged go to `diverged/SECONDS/`.
//!
//! Until the last move the directory stays unusable, so the next start asks for a replacement again.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::entries::{Entry, Fate};
use super::files::{exists, free_name, is_taken, move_entries, unless_missing};
use super::start_ban::StartBan;
use crate::fs::FileSystem;

/// The replacements in one data directory.
#[derive(Clone, Copy, Debug)]
pub struct Replacement<'a> {
    fs: &'a dyn FileSystem,
    dir: &'a Path,
}

/// The folder of one replaced member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplacedFiles {
    /// The folder.
    pub path: PathBuf,
    /// The time of the replacement, in seconds since 1970.
    pub seconds: u64,
}

impl<'a> Replacement<'a> {
    /// Changes nothing.
    pub fn of(fs: &'a dyn FileSystem, dir: &'a Path) -> Replacement<'a> {
        Replacement { fs, dir }
    }

    /// Empties the directory for a new member, and returns the folder with the old one's files. The caller holds the
    /// directory's lock.
    pub fn set_aside(self, seconds_now: u64) -> io::Result<PathBuf> {
        let Replacement { fs, dir } = self;
        // The ballast only reserves space, which the new folder may need.
        unless_missing(fs.remove(&Entry::Ballast.path(dir)))?;

        let has_diverged = StartBan::read(fs, dir).is_some_and(|ban| ban.has_diverged());
        let parent = if has_diverged { Entry::Diverged.path(dir) } else { Entry::Replaced.path(dir) };
        let mut folders = (seconds_now..).map(|seconds| parent.join(seconds.to_string()));
        let folder = folders.find(|folder| !exists(fs, folder)).expect("a directory is finite");
        fs.create_dir(&folder)?;

        // No new member starts beside the files of a migrated etcd, and only the user deletes them.
        let replaced = Entry::Replaced.path(dir);
        if is_taken(fs, &Entry::EtcdKept.path(dir)) {
            fs.create_dir(&replaced)?;
            fs.rename(&Entry::EtcdKept.path(dir), &free_name(fs, &replaced, Entry::EtcdKept.name()))?;
            fs.sync_dir(&replaced)?;
        }
        fs.sync_dir(&parent)?;

        let mut entries: Vec<_> = Entry::all_with(|row| row.replacement == Fate::Moves).collect();
        if fs.metadata(&Entry::Identity.path(dir))?.is_none() {
            // Only the WAL shows that this directory was a member's.
            entries.sort_by_key(|entry| *entry == Entry::Raft);
        }
        move_entries(fs, dir, &folder, entries)?;
        Ok(folder)
    }

    /// The folders that [`Replacement::set_aside`] has made in `replaced/`.
    pub fn list(self) -> io::Result<Vec<ReplacedFiles>> {
        let parent = Entry::Replaced.path(self.dir);
        let names = match self.fs.list(&parent) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Vec::new(),
            names => names?,
        };
        let files = |name: &String| Some(ReplacedFiles { path: parent.join(name), seconds: name.parse().ok()? });
        Ok(names.iter().filter_map(files).collect())
    }
}
