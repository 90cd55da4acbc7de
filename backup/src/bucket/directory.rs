//! Creates, checks and cleans a directory that serves as a bucket.
//!
//! The mount point of an unmounted volume looks like a new directory. So only a store's first backup creates the folder
//! of all timelines, and from then on the backup fails without that folder.

use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::BackupError;
use crate::format::name;

/// A file lies this many folders below the folder of all timelines.
const DEPTH: usize = 2;
const OWNER_ONLY: u32 = 0o700;
/// With this bit, every user can reach the files in a folder.
const OTHERS_ENTER: u32 = 0o001;

#[derive(Clone, Debug)]
pub(super) struct BucketDirectory {
    path: PathBuf,
    /// Set once the folder of all timelines must exist.
    is_in_use: Arc<AtomicBool>,
}

impl BucketDirectory {
    #[cfg_attr(not(feature = "backup"), expect(dead_code, reason = "only a client has a directory"))]
    pub(super) fn new(path: PathBuf) -> BucketDirectory {
        BucketDirectory { path, is_in_use: Arc::default() }
    }

    pub(super) fn forbid_creation(&self) {
        self.is_in_use.store(true, Ordering::Relaxed);
    }

    /// Makes sure that an object lands on the right volume, and that other users cannot read it.
    pub(super) fn prepare_put(&self, object: &str) -> Result<(), BackupError> {
        let root = self.path.join(name::root());
        let failure = |doing, error| BackupError::Bucket(format!("cannot {doing} {}: {error}", root.display()));
        self.check_mounted()?;
        if !self.is_in_use.load(Ordering::Relaxed) {
            let created = DirBuilder::new().recursive(true).mode(OWNER_ONLY).create(&root);
            created.map_err(|error| failure("create", error))?;
            self.forbid_creation();
        }

        // An operator may have opened the folder to a group, and that stays.
        if !fs::metadata(&root).is_ok_and(|found| found.mode() & OTHERS_ENTER != 0) {
            return Ok(());
        }
        match fs::set_permissions(&root, Permissions::from_mode(OWNER_ONLY)) {
            Err(error) if is_plaintext(object) => {
                Err(failure("keep other users from reading the unencrypted backup in", error))
            }
            Err(_) => Ok(()),
            Ok(()) => {
                #[cfg(feature = "backup")]
                tracing::warn!(folder = %root.display(), "closed the backup to other users; give a reader its group, and mode 0750");
                Ok(())
            }
        }
    }

    pub(super) fn check_mounted(&self) -> Result<(), BackupError> {
        let root = self.path.join(name::root());
        match fs::metadata(&root) {
            Err(error) if self.is_in_use.load(Ordering::Relaxed) => Err(BackupError::Bucket(format!(
                "this store has had a backup, and cannot find its folder {}: {error}; is the volume mounted? \
                 To begin a new backup there, create that folder",
                root.display()
            ))),
            _ => Ok(()),
        }
    }

    pub(super) fn check_exists(&self) -> Result<(), BackupError> {
        let failure =
            |error| BackupError::Bucket(format!("cannot read the directory {}: {error}", self.path.display()));
        fs::read_dir(&self.path).map(drop).map_err(failure)
    }

    /// A directory that does not exist yet will lie on the disk of its nearest ancestor.
    pub(super) fn shares_disk_with(&self, dir: &Path) -> bool {
        let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
        self.path.ancestors().find_map(device).is_some_and(|own| Some(own) == device(dir))
    }

    /// Removes empty folders, and unfinished uploads that were last written before `before_ms`. It ignores failures,
    /// because the next call tries again.
    pub(super) fn remove_leftovers(&self, before_ms: u64) {
        remove_below(&self.path.join(name::root()), DEPTH, before_ms);
    }
}

/// True for an object with stored data that is only compressed.
fn is_plaintext(object: &str) -> bool {
    Path::new(object).extension().is_some_and(|extension| extension == "gz")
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
