//! Creates, checks and cleans a directory that serves as a bucket.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use crate::error::ArchiveError;
use crate::format::name;

/// A file lies this many folders below the folder of all timelines.
const DEPTH: usize = 2;

#[derive(Clone, Debug)]
pub(super) struct BucketDirectory(pub(super) PathBuf);

impl BucketDirectory {
    /// Creates the directory for its owner alone, because objects may be unencrypted.
    pub(super) fn create(&self) -> Result<(), ArchiveError> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.0);
        created.map_err(|error| ArchiveError::Bucket(format!("cannot create {}: {error}", self.0.display())))
    }

    pub(super) fn check_exists(&self) -> Result<(), ArchiveError> {
        let failure = |error| ArchiveError::Bucket(format!("cannot read the directory {}: {error}", self.0.display()));
        fs::read_dir(&self.0).map(drop).map_err(failure)
    }

    /// A directory that does not exist yet will lie on the disk of its nearest ancestor.
    pub(super) fn shares_disk_with(&self, dir: &Path) -> bool {
        let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
        self.0.ancestors().find_map(device).is_some_and(|own| Some(own) == device(dir))
    }

    /// Removes empty folders, and unfinished uploads that were last written before `before_ms`. It ignores failures,
    /// because the next call tries again.
    pub(super) fn remove_leftovers(&self, before_ms: u64) {
        remove_below(&self.0.join(name::root()), DEPTH, before_ms);
    }
}

fn remove_below(folder: &Path, depth: usize, before_ms: u64) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
        if is_folder && depth > 0 {
            remove_below(&entry.path(), depth - 1, before_ms);
            // It fails unless the folder is empty.
            drop(fs::remove_dir(entry.path()));
        } else if is_unfinished(&entry.file_name().to_string_lossy())
            && entry.metadata().is_ok_and(|found| found.mtime().cast_unsigned() < before_ms / 1000)
        {
            drop(fs::remove_file(entry.path()));
        }
    }
}

/// `object_store` writes to `NAME#NUMBER` first, and does not list such files.
fn is_unfinished(name: &str) -> bool {
    name.split_once('#').is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}
