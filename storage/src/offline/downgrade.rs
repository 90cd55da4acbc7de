//! Gives a closed data directory the names that 0.5.0 and earlier releases know.

use std::path::Path;
use std::sync::Arc;

use crate::api::error::Error;
use crate::base;
use crate::data_dir::Directory;
use crate::fs::FileSystem;
use crate::keyspace::lifecycle::open::check_log;
use crate::offline::verify::open_read_only;

/// Returns false if the directory had those names already. After an interruption, this release opens the directory and
/// earlier ones refuse it.
///
/// Errors: `Corrupt` or `LogMismatch`, with nothing changed, if the WAL is not whole, because an earlier release
/// might not notice; `Io`, also if a process has the directory open.
#[doc(hidden)]
pub fn downgrade(dir: &Path, fs: &Arc<dyn FileSystem>) -> Result<bool, Error> {
    let mut directory = Directory::lock_complete(fs, dir)?;
    if directory.end_file().is_none() {
        return Ok(false);
    }

    let flushed = if directory.identity.replicated { None } else { Some(base::reached(fs, &directory.base())?) };
    let mut log = open_read_only(fs, &directory, flushed)?;
    if let Some(flushed) = flushed {
        check_log(&mut log, flushed.position, flushed.digest)?;
    }
    drop(log);

    directory.take_former_names().map(|()| true)
}
