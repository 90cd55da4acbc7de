//! The guard file `NAME.sternpost`, which keeps 0.3.0 from starting empty beside a nested `NAME.etcd`.
//!
//! Without `--data-dir` and `--adopt-etcd-data`, 0.3.0 takes `NAME.etcd` only if it is flat. Otherwise it creates
//! `NAME.sternpost`, and fails if that is a file.

use std::io;
use std::path::Path;

use storage::fs::{FileSystem, OpenMode};
use tracing::warn;

const TEXT: &[u8] = b"The data lies in the directory whose name ends with .etcd.\n\
                      This file keeps Sternpost 0.3.0 from starting an empty store here.\n";

/// Replaces the unused default directory by the guard file, durably.
pub(super) fn guard_default_dir(fs: &dyn FileSystem, path: &Path) {
    if let Err(error) = create(fs, path) {
        warn!(
            path = %path.display(),
            %error,
            "the guard file cannot be created, so 0.3.0 needs --data-dir to find the data"
        );
    }
}

fn create(fs: &dyn FileSystem, path: &Path) -> io::Result<()> {
    match fs.metadata(path)? {
        // Fails unless the directory is empty.
        Some(found) if found.is_dir => fs.remove_dir(path)?,
        Some(_) => return Ok(()),
        None => {}
    }

    let file = fs.open(path, OpenMode::CreateNew)?;
    file.write_at(0, TEXT)?;
    file.sync()?;
    fs.sync_dir(path.parent().unwrap_or(path))
}
