//! The file system. All access to a disk goes through these traits.
//!
//! | module | contains |
//! |---|---|
//! | `real.rs` | [`RealFs`]. `system/` has Linux's own calls, and their fallback for macOS |
//! | `sim/` | [`SimFs`], a simulated disk, and the crash test that cuts its power |
//! | `deferred.rs` | keeps the repairs of a start in memory until the replay has succeeded |
//! | `running_io.rs` | lists the calls that have not returned, so that the watchdog can name a stalled one |
//! | `ballast.rs` | disk space that is reserved for a full volume |

use std::fmt::Debug;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

mod ballast;
mod deferred;
mod direct;
#[cfg(test)]
pub(crate) mod hooked;
mod io_file;
mod overlay;
mod own_locks;
mod read_only;
mod real;
mod running_io;
pub mod sim;
mod system;
#[cfg(test)]
mod tests;

pub(crate) use ballast::{Ballast, Ballasted};
pub(crate) use deferred::Repairs;
pub(crate) use direct::Aligned;
pub use io_file::IoFile;
pub(crate) use overlay::Overlay;
pub(crate) use own_locks::HeldHere;
pub(crate) use read_only::ReadOnlyFs;
pub use real::RealFs;
pub use sim::SimFs;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// An existing file, for reading.
    Read,
    /// An existing file, for reading and writing.
    ReadWrite,
    /// A new file, mode 0600; `AlreadyExists` if there is one.
    CreateNew,
}

/// A file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metadata {
    /// True for a directory.
    pub is_dir: bool,
    /// A file's length in bytes.
    pub len: u64,
    /// The permission bits.
    pub mode: u32,
}

/// The space of a volume, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume {
    /// The capacity.
    pub total: u64,
    /// Free for this process.
    pub free: u64,
}

/// A held lock; dropping it releases the lock.
pub trait HeldLock: Send + Sync + Debug {
    /// Writes the note that [`FileSystem::lock_unsigned`] has held back.
    fn sign(&self) -> io::Result<()> {
        Ok(())
    }
}

/// A file system: real in production, simulated in tests.
pub trait FileSystem: Send + Sync + Debug + 'static {
    /// Creates a directory and the parents that are missing, mode 0700; durable on return.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// The names in a directory, sorted. Bytes that are not UTF-8 appear as U+FFFD.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// The file or directory at `path`; `None` if there is none.
    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>>;
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Renames a file, replacing the one at `to`, or a directory. Durable after `sync_dir`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file. Durable after `sync_dir`.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes creations, renames and removals in a directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Locks `path` exclusively and writes `note` into it. If another process holds the lock, fails with `WouldBlock`
    /// and the holder's note as the message. An empty `note` leaves the file unchanged and may share the lock with
    /// other readers; a missing file is then `NotFound`.
    fn lock(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>>;
    /// Like `lock` with a note, but may leave the file's content as it is until [`HeldLock::sign`].
    /// If it does not, a crash at the beginning of a first start can leave a `lock` that must be removed by hand.
    fn lock_unsigned(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        self.lock(path, note)
    }
    /// The number by which the note in a lock names this process. It is fixed on the simulated disk.
    fn process_id(&self) -> u32 {
        std::process::id()
    }
    /// The size and the free bytes of the volume that contains `path`, which must exist.
    fn volume(&self, path: &Path) -> io::Result<Volume>;
    /// A path for the same location that stays valid when the process changes its working directory.
    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        Ok(path.to_owned())
    }
    /// True if a unix socket is at `path`.
    fn is_socket(&self, path: &Path) -> bool {
        let _ = path;
        false
    }
    /// True if files in `path` are overwritten in place, which needs neither free blocks nor a journal entry.
    fn writes_in_place(&self, path: &Path) -> bool {
        let _ = path;
        false
    }
    /// The physical sector of the disk under `path`, in bytes. A power cut during a write may corrupt a whole sector.
    /// 4096 if it is not known.
    fn sector_bytes(&self, path: &Path) -> u64 {
        let _ = path;
        4096
    }
    /// Swaps two files or directories in one step. Durable after `sync_dir`. Fails with `Unsupported` if the file
    /// system cannot do that.
    fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        let _ = (one, other);
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Removes an empty directory. Durable after `sync_dir` of its parent.
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        let _ = path;
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Removes a directory and all that it contains. Follows no symbolic link.
    fn remove_tree(&self, path: &Path) -> io::Result<()> {
        if self.is_symlink(path) {
            return self.remove(path);
        }
        for inner in self.list(path)?.iter().map(|name| path.join(name)) {
            match self.metadata(&inner)? {
                Some(found) if found.is_dir => self.remove_tree(&inner)?,
                _ => self.remove(&inner)?,
            }
        }
        self.remove_dir(path)
    }
    /// True if a symbolic link is at `path`, even one without a target.
    fn is_symlink(&self, path: &Path) -> bool {
        let _ = path;
        false
    }
    /// Locks a directory exclusively, and changes no file. `None` if the file system locks no directories. Fails with
    /// `WouldBlock` if another process holds the lock.
    fn lock_dir(&self, path: &Path) -> io::Result<Option<Box<dyn HeldLock>>> {
        let _ = path;
        Ok(None)
    }
}

/// An open file.
pub trait File: Send + Sync + Debug {
    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// True if the file contains no byte.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// The length in bytes if `path` names this file; `None` if it names another file or none. Fails with `Unsupported`
    /// if that cannot be known.
    fn len_at(&self, path: &Path) -> io::Result<Option<u64>> {
        let _ = path;
        Err(io::ErrorKind::Unsupported.into())
    }
    /// True if the file is known to have a name, in whatever directory.
    fn has_name(&self) -> bool {
        false
    }
    /// Fills `buffer` from `offset`; `UnexpectedEof` past the end.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;
    /// Begins to read a byte range into the page cache. Only speed depends on it.
    fn prefetch(&self, offset: u64, len: u64) {
        let _ = (offset, len);
    }
    /// Writes all of `data` at `offset`, growing the file if need be.
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()>;
    /// Like `write_at`, but bypasses the page cache if possible. That needs whole sectors in a page-aligned buffer. May
    /// be mixed with `write_at`.
    fn write_direct(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.write_at(offset, data)
    }
    /// True if the disk itself, not the page cache, holds `data` at `offset`; durable after a sync. False if that
    /// cannot be known.
    fn is_on_disk(&self, offset: u64, data: &[u8]) -> bool {
        let _ = (offset, data);
        false
    }
    /// Closes the handle of `write_direct` and `is_on_disk`, until one of them is called again.
    fn close_direct(&self) {}
    /// Cuts the file, or extends it with zeros without allocating blocks.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Allocates blocks for a byte range, growing the file if needed. Unwritten bytes read as zero. Fails with
    /// `StorageFull` if there is no space; existing data is then unchanged.
    fn allocate(&self, offset: u64, len: u64) -> io::Result<()>;
    /// Writes a byte range back to the disk and waits, so that the next sync has less to do. Only the sync makes it
    /// durable. Treat an error as a failed sync, because the sync may not report it again.
    fn write_back(&self, offset: u64, len: u64) -> io::Result<()> {
        let _ = (offset, len);
        Ok(())
    }
    /// Waits for the pages that are on their way to the disk, and sends the other changed pages after them without
    /// waiting. Only a sync makes them durable. Errors: as `write_back`.
    fn write_behind(&self) -> io::Result<()> {
        Ok(())
    }
    /// Makes data and length durable (`fdatasync`).
    fn sync(&self) -> io::Result<()>;
    /// The bytes of disk that the file takes.
    fn allocated_bytes(&self) -> io::Result<u64>;
}
