//! The fallback for systems other than Linux, which keeps durability and gives up speed.
//!
//! Each function answers as Linux does on a file system that lacks the feature, so callers need no further case.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub(in crate::fs) use self::{full_sync as sync_dir, full_sync as sync_file};

/// Makes a file or a directory durable. Apple's `fsync` leaves the data in the disk's cache, so a volume that refuses
/// `F_FULLFSYNC` is an error.
#[cfg(target_vendor = "apple")]
pub(in crate::fs) fn full_sync(file: &File) -> io::Result<()> {
    Ok(rustix::io::retry_on_intr(|| rustix::fs::fcntl_fullfsync(file))?)
}

/// Makes a file or a directory durable.
#[cfg(not(target_vendor = "apple"))]
pub(in crate::fs) fn full_sync(file: &File) -> io::Result<()> {
    file.sync_all()
}

/// Never allocates, so the caller writes zeros. rustix's `fallocate` for macOS is no substitute: it truncates the file
/// to the end of the range.
pub(in crate::fs) fn allocate(_file: &File, _offset: u64, _len: u64) -> io::Result<bool> {
    Ok(false)
}

/// Leaves read-ahead to the system.
pub(in crate::fs) fn read_ahead(_file: &File, _offset: u64, _len: u64) {}

/// Leaves the dirty pages to the next sync.
pub(in crate::fs) fn write_back(_file: &File, _offset: u64, _len: u64) -> io::Result<()> {
    Ok(())
}

/// Leaves the dirty pages to the next sync.
pub(in crate::fs) fn write_behind(_file: &File) -> io::Result<()> {
    Ok(())
}

/// Always `Unsupported`, so the caller renames twice.
pub(in crate::fs) fn exchange(_one: &Path, _other: &Path) -> io::Result<()> {
    Err(ErrorKind::Unsupported.into())
}

/// The device and inode of the file at `path`, and its length.
pub(in crate::fs) fn id_and_len(path: &Path) -> io::Result<((u64, u64), u64)> {
    std::fs::metadata(path).map(|found| ((found.dev(), found.ino()), found.len()))
}

/// Assumes copy on write, as on APFS.
pub(in crate::fs) fn writes_in_place(_path: &Path) -> bool {
    false
}

/// Never known.
pub(in crate::fs) fn physical_sector_bytes(_path: &Path) -> Option<u64> {
    None
}

/// No direct I/O. macOS's `F_NOCACHE` still reads cached pages, so it cannot show what the disk contains.
pub(in crate::fs) fn open_direct(_path: &Path) -> Option<(File, u64)> {
    None
}
