//! Finds the folder of a single node's WAL, which may have either of two names.

use std::path::{Path, PathBuf};

use super::entries::Entry;
use super::files::{exists, is_folder};
use super::listing::{file_in, is_empty_dir};
use crate::fs::FileSystem;
use crate::wal::LocalWal;

/// The folder of a single node's WAL. It is `log/` until the upgrade renames that, and for good if that is a link or a mount
/// point.
pub(super) fn wal_folder(fs: &dyn FileSystem, dir: &Path) -> PathBuf {
    let current = Entry::Wal.path(dir);
    let former = Entry::FormerLog.path(dir);
    let has_wal = |folder: &Path| file_in(fs, folder, LocalWal::owns_file).is_some();

    let is_former = is_folder(fs, &former)
        && if has_wal(&former) { !has_wal(&current) } else { !exists(fs, &current) && is_empty_dir(fs, &former) };
    if is_former { former } else { current }
}
