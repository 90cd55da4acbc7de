//! Prepares a closed data directory for an earlier release.

use std::path::Path;
use std::sync::Arc;

use crate::db;
use crate::dir::Directory;
use crate::fs::FileSystem;
use crate::keyspace::lifecycle::open::check_wal;
use crate::model::error::Error;
use crate::offline::verify::open_read_only;

/// Prepares a directory for 0.7.0 or 0.6.0: moves the rows of the table `kept_index` back to `index`. Returns their
/// number. After an interruption, this release opens the directory and earlier ones refuse it.
///
/// Errors: `NoSpace`; `Corrupt`; `Io`, also if a process has the directory open.
#[doc(hidden)]
pub fn merge_kept_index(dir: &Path, fs: &Arc<dyn FileSystem>) -> Result<u64, Error> {
    let directory = Directory::lock_complete(fs, dir)?;
    db::merge_kept_index(fs, &directory.db())
}

/// Prepares a directory for 0.5.0 or earlier: does what [`merge_kept_index`] does, and gives the files their former
/// names. Returns false if they had those names already. After an interruption, this release opens the directory and
/// earlier ones refuse it.
///
/// Errors: `Corrupt` or `WalMismatch`, with nothing changed, if the WAL is not whole, because an earlier release
/// might not notice; `NoSpace`; `Io`, also if a process has the directory open.
#[doc(hidden)]
pub fn downgrade(dir: &Path, fs: &Arc<dyn FileSystem>) -> Result<bool, Error> {
    let mut directory = Directory::lock_complete(fs, dir)?;
    if directory.end_file().is_none() {
        return db::merge_kept_index(fs, &directory.db()).map(|_| false);
    }

    let flushed = if directory.identity.replicated { None } else { Some(db::reached(fs, &directory.db())?) };
    let mut wal = open_read_only(fs, &directory, flushed)?;
    if let Some(flushed) = flushed {
        check_wal(&mut wal, flushed.position, flushed.digest)?;
    }
    drop(wal);

    db::merge_kept_index(fs, &directory.db())?;
    directory.take_former_names().map(|()| true)
}
