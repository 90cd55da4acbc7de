//! `diverged/`: data directories that may have acknowledged writes which the cluster lacks. Nothing here deletes one.

use std::io;
use std::path::{Path, PathBuf};

use super::entries::Entry;
use super::files::{exists, unless_missing};
use super::listing::is_placeholder;
use crate::fs::{FileSystem, OpenMode};

/// The folder that is being filled. It is hidden, so it never counts as a copy.
const DRAFT: &str = ".draft";
const CHUNK_BYTES: usize = 1 << 20;

/// The kept files in one data directory.
#[derive(Clone, Copy, Debug)]
pub struct DivergedFiles<'a> {
    fs: &'a dyn FileSystem,
    dir: &'a Path,
}

impl<'a> DivergedFiles<'a> {
    /// Changes nothing.
    pub fn of(fs: &'a dyn FileSystem, dir: &'a Path) -> DivergedFiles<'a> {
        DivergedFiles { fs, dir }
    }

    /// Copies the member's identity, database file and WAL to `diverged/NAME`, unless that exists. The caller holds the
    /// directory's lock. After a power cut the folder is complete or missing.
    pub fn keep(self, name: &str) -> io::Result<PathBuf> {
        let parent = Entry::Diverged.path(self.dir);
        let folder = parent.join(name);
        let draft = parent.join(DRAFT);

        if !exists(self.fs, &folder) {
            unless_missing(self.fs.remove_tree(&draft))?;
            // Half a copy would fill the volume.
            self.fill(&draft).inspect_err(|_| drop(self.fs.remove_tree(&draft)))?;
            self.fs.rename(&draft, &folder)?;
        }

        self.fs.sync_dir(&parent)?;
        self.fs.sync_dir(self.dir)?;
        Ok(folder)
    }

    /// The kept folders.
    pub fn list(self) -> io::Result<Vec<PathBuf>> {
        let parent = Entry::Diverged.path(self.dir);
        let names = unless_missing(self.fs.list(&parent))?;
        Ok(names.iter().filter(|name| !is_placeholder(name)).map(|name| parent.join(name)).collect())
    }

    fn fill(self, draft: &Path) -> io::Result<()> {
        let wal = Entry::Raft.path(self.dir);
        let copied_wal = Entry::Raft.path(draft);
        self.fs.create_dir(&copied_wal)?;
        for name in self.fs.list(&wal)? {
            self.copy(&wal.join(&name), &copied_wal.join(&name))?;
        }
        self.fs.sync_dir(&copied_wal)?;

        for entry in [Entry::RaftEnd, Entry::Db, Entry::Identity] {
            self.copy(&entry.path(self.dir), &entry.path(draft))?;
        }
        self.fs.sync_dir(draft)
    }

    /// Skips what is missing, or no file.
    fn copy(self, from: &Path, to: &Path) -> io::Result<()> {
        if self.fs.metadata(from)?.is_none_or(|found| found.is_dir) {
            return Ok(());
        }

        let source = self.fs.open(from, OpenMode::Read)?;
        let target = self.fs.open(to, OpenMode::CreateNew)?;
        let len = source.len()?;
        let mut chunk = Vec::new();
        for offset in (0..len).step_by(CHUNK_BYTES) {
            chunk.resize(usize::try_from(len - offset).unwrap_or(usize::MAX).min(CHUNK_BYTES), 0);
            source.read_at(offset, &mut chunk)?;
            target.write_at(offset, &chunk)?;
        }
        target.sync()
    }
}
