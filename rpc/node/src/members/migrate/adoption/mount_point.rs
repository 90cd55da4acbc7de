//! A folder `member` that is a mount point, which neither a migration nor a hand-back can rename.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use storage::data_dir::Entry;

/// Cause and remedy in one line, if `member` in this data directory is a mount point.
pub fn mount_point_obstacle(dir: &Path) -> Option<String> {
    let folder = Entry::EtcdMember.path(dir);
    let is_mount_point = match statx(CWD, &folder, AtFlags::SYMLINK_NOFOLLOW, StatxFlags::empty()) {
        Ok(found) if found.stx_attributes_mask.contains(StatxAttributes::MOUNT_ROOT) => {
            found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)
        }
        // Before Linux 5.8. This misses a bind mount within one file system.
        _ => folder.symlink_metadata().ok()?.dev() != dir.metadata().ok()?.dev(),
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
