//! Mount points at and in the folder `member`, which a migration and a hand-back rename.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rpc_net::system;
use storage::dir::Entry;

use crate::etcd_files::WAL_FOLDER;

/// Cause and remedy in one line, if `member` in this data directory is a mount point, or has one.
pub fn mount_point_obstacle(dir: &Path) -> Option<String> {
    let folder = Entry::EtcdMember.path(dir);
    if is_mount_point(&folder) {
        return Some(format!(
            "{} is a mount point, and cannot be renamed; with the server stopped, mount its volume at {}, and move \
             its files into a new folder member there",
            folder.display(),
            dir.display()
        ));
    }

    let inner = folder.read_dir().ok()?.flatten().map(|entry| entry.path()).find(|path| is_mount_point(path))?;
    let remedy = if inner.ends_with(WAL_FOLDER) {
        "mount its volume outside the data directory, and name that folder with --wal-dir"
    } else {
        "copy its files to the volume of the data directory, and remove the mount for good"
    };
    Some(format!(
        "{} is a mount point, whose old files would return there at the next boot; with the server stopped, {remedy}",
        inner.display()
    ))
}

fn is_mount_point(path: &Path) -> bool {
    // This misses a bind mount within one file system.
    let by_device = || Some(path.symlink_metadata().ok()?.dev() != path.parent()?.metadata().ok()?.dev());
    system::is_mount_root(path).or_else(by_device).unwrap_or(false)
}
