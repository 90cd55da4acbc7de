//! A folder `member` that is a mount point, which neither a migration nor a hand-back can rename.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rpc_net::system;
use storage::data_dir::Entry;

/// Cause and remedy in one line, if `member` in this data directory is a mount point.
pub fn mount_point_obstacle(dir: &Path) -> Option<String> {
    let folder = Entry::EtcdMember.path(dir);
    let is_mount_point = match system::is_mount_root(&folder) {
        Some(known) => known,
        // This misses a bind mount within one file system.
        None => folder.symlink_metadata().ok()?.dev() != dir.metadata().ok()?.dev(),
    };

    is_mount_point.then(|| {
        format!(
            "{} is a mount point, and cannot be renamed; with the server stopped, mount its volume at {}, and move \
             its files into a new folder member there",
            folder.display(),
            dir.display()
        )
    })
}
