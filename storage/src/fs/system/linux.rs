//! Linux's calls for direct I/O, allocation, read-ahead, atomic exchange and the properties of a disk.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::num::NonZeroU64;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;

use rustix::fs::{Advice, AtFlags, CWD, FallocateFlags, OFlags, RenameFlags, StatxFlags};
use rustix::io::Errno;

pub(in crate::fs) use super::write_back::{write_back, write_behind};

/// The magic numbers of file systems known to overwrite in place: ext2/3/4 and XFS. Others may copy on write and run
/// out of space during an overwrite.
const IN_PLACE: [rustix::fs::FsWord; 2] = [0xef53, 0x5846_5342];

/// Makes a file's data and length durable.
pub(in crate::fs) fn sync_file(file: &File) -> io::Result<()> {
    file.sync_data()
}

/// Makes a directory's entries durable.
pub(in crate::fs) fn sync_dir(dir: &File) -> io::Result<()> {
    dir.sync_all()
}

/// Allocates blocks for a byte range, and grows the file to hold it. Returns false if the file system cannot allocate.
pub(in crate::fs) fn allocate(file: &File, offset: u64, len: u64) -> io::Result<bool> {
    loop {
        match rustix::fs::fallocate(file, FallocateFlags::empty(), offset, len) {
            Ok(()) => return Ok(true),
            Err(Errno::INTR) => {}
            Err(Errno::OPNOTSUPP) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Begins to read a byte range into the page cache.
pub(in crate::fs) fn read_ahead(file: &File, offset: u64, len: u64) {
    let _ = rustix::fs::fadvise(file, offset, NonZeroU64::new(len), Advice::WillNeed);
}

/// Swaps two names in one step. Errors: `Unsupported` if the file system cannot do that.
pub(in crate::fs) fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    match rustix::fs::renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE) {
        Err(Errno::INVAL | Errno::NOSYS | Errno::OPNOTSUPP) => Err(ErrorKind::Unsupported.into()),
        exchanged => Ok(exchanged?),
    }
}

/// The device and inode of the file at `path`, and its length. It asks for no times: after that, Linux would update
/// them at the next write, however soon it comes.
pub(in crate::fs) fn id_and_len(path: &Path) -> io::Result<((u64, u64), u64)> {
    match rustix::fs::statx(CWD, path, AtFlags::empty(), StatxFlags::INO | StatxFlags::SIZE) {
        Ok(found) => {
            Ok(((rustix::fs::makedev(found.stx_dev_major, found.stx_dev_minor), found.stx_ino), found.stx_size))
        }
        Err(Errno::NOSYS) => std::fs::metadata(path).map(|found| ((found.dev(), found.ino()), found.len())),
        Err(error) => Err(error.into()),
    }
}

/// True if the file system under `path` is known to overwrite in place.
pub(in crate::fs) fn writes_in_place(path: &Path) -> bool {
    rustix::fs::statfs(path).is_ok_and(|volume| IN_PLACE.contains(&volume.f_type))
}

/// The physical sector size of the disk under `path`, if it is known.
pub(in crate::fs) fn physical_sector_bytes(path: &Path) -> Option<u64> {
    queue_limit(rustix::fs::stat(path).ok()?.st_dev, "physical_block_size")
}

/// Opens `path` with `O_DIRECT`, and returns the required alignment too. `None` if direct I/O is unsupported, or the
/// alignment is unknown.
pub(in crate::fs) fn open_direct(path: &Path) -> Option<(File, u64)> {
    let flags = i32::try_from(OFlags::DIRECT.bits()).ok()?;
    let file = OpenOptions::new().read(true).write(true).custom_flags(flags).open(path).ok()?;
    let unit = direct_unit(&file).filter(|unit| unit.is_power_of_two())?;
    Some((file, unit))
}

/// The required alignment of offsets and lengths: from `statx` since Linux 6.1, otherwise the disk's logical sector
/// size.
fn direct_unit(file: &File) -> Option<u64> {
    let told = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok();
    match told.filter(|told| told.stx_mask & StatxFlags::DIOALIGN.bits() != 0) {
        // Zero means that this file does not support direct I/O.
        Some(told) => Some(u64::from(told.stx_dio_offset_align)).filter(|unit| *unit != 0),
        None => queue_limit(file.metadata().ok()?.dev(), "logical_block_size"),
    }
}

/// Reads a queue attribute of a block device, or of a partition's disk, from sysfs. `None` for a file system without
/// its own device.
fn queue_limit(device: u64, name: &str) -> Option<u64> {
    let device = format!("/sys/dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
    let read = |queue: &str| std::fs::read_to_string(format!("{device}/{queue}/{name}")).ok();
    read("queue").or_else(|| read("../queue"))?.trim().parse().ok()
}
