//! The ballast: a file that reserves disk space and releases it in small steps when a write finds the disk full.
//!
//! [`Ballasted`] wraps a file system and retries such writes with the released space. Freeing space needs some space
//! first, and the ballast provides it even if other programs fill the volume.
//!
//! The file contains no data and is never synced. After a crash it may have any length, and regrows as space allows.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use crate::fs::running_io::RunningIo;
use crate::fs::{File, FileSystem, HeldLock, Metadata, OpenMode, Volume};
use crate::locks::lock;

/// The least that is released at once, because file systems use slightly more space than requested.
const RELEASED_BYTES_MIN: u64 = 128 << 10;
/// A creation or a rename that fails with so much free space lacks something else, such as an inode.
const METADATA_BYTES_MAX: u64 = 16 << 20;
/// The ballast grows by at least this much, unless less is missing.
const TAKEN_BYTES_MIN: u64 = 64 << 10;
/// The ballast is allocated in chunks: Btrfs frees no part of an allocation until all of it is cut off, and XFS refuses
/// one that needs all free space.
const CHUNK_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct Ballast {
    fs: Arc<dyn FileSystem>,
    path: Arc<Path>,
    /// The target size in bytes.
    target: u64,
    /// The bytes to reserve beyond the target for now.
    extra: AtomicU64,
    reserved: Mutex<ReservedBlocks>,
    /// The running calls of every [`Ballasted`] with this ballast.
    pub(crate) io: RunningIo,
}

#[derive(Debug)]
struct ReservedBlocks {
    /// None as long as there is no file.
    file: Option<Arc<dyn File>>,
    bytes: u64,
    has_holes: bool,
}

impl Ballast {
    /// Opens the ballast file if it exists, but does not create it. Errors: those of the file system.
    pub(crate) fn open(fs: &Arc<dyn FileSystem>, path: &Path, target: u64) -> io::Result<Ballast> {
        Ballast::look(fs, path, target).inspect(Ballast::drop_holes)
    }

    /// The same without a change: a file with holes counts as empty. `drop_holes` must precede `restore`.
    pub(crate) fn look(fs: &Arc<dyn FileSystem>, path: &Path, target: u64) -> io::Result<Ballast> {
        let mut reserved = ReservedBlocks { file: None, bytes: 0, has_holes: false };
        if fs.metadata(path)?.is_some() {
            let file = fs.open(path, OpenMode::ReadWrite)?;
            let len = file.len()?;
            let has_holes = file.allocated_bytes()? < len;
            reserved = ReservedBlocks { file: Some(file), bytes: if has_holes { 0 } else { len }, has_holes };
        }
        let io = RunningIo::default();
        Ok(Ballast {
            fs: fs.clone(),
            path: path.into(),
            target,
            extra: AtomicU64::new(0),
            reserved: Mutex::new(reserved),
            io,
        })
    }

    /// Empties a file with holes: they reserve nothing, and their offsets are unknown.
    pub(crate) fn drop_holes(&self) {
        let mut reserved = self.reserved();
        if std::mem::take(&mut reserved.has_holes) {
            self.io.run("truncation", &self.path, || reserved.cut(0));
        }
    }

    /// The reserved bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.reserved().bytes
    }

    /// True if less than half of the target is reserved.
    pub(crate) fn is_short(&self) -> bool {
        self.bytes() < self.target / 2
    }

    /// False if somebody has deleted, replaced or truncated the file.
    pub(crate) fn is_in_place(&self) -> bool {
        let reserved = self.reserved();
        let len = reserved.file.as_ref().and_then(|file| file.len_at(&self.path).ok());
        len.is_none_or(|len| len >= Some(reserved.bytes))
    }

    /// Gives up a file that is not in place. The next `restore` begins a new one.
    pub(crate) fn begin_anew(&self) {
        let mut reserved = self.reserved();
        reserved.cut(0);
        *reserved = ReservedBlocks { file: None, bytes: 0, has_holes: false };
    }

    /// Raises the target by so many bytes, from the next `restore` until the next call. A target of 0 stays.
    pub(crate) fn set_extra(&self, bytes: u64) {
        self.extra.store(if self.target == 0 { 0 } else { bytes }, Ordering::Relaxed);
    }

    /// Shrinks the ballast to its target, or grows it by at most `free`, the free space without the ballast. A later
    /// call retries any shortfall. The extra bytes leave half of `free` to other programs.
    pub(crate) fn restore(&self, free: u64) {
        let mut reserved = self.reserved();
        let target = self.target.saturating_add(self.extra.load(Ordering::Relaxed));
        if reserved.bytes > target {
            self.io.run("truncation", &self.path, || reserved.cut(target));
            return;
        }

        let missing =
            if target - reserved.bytes <= free / 2 { target } else { self.target }.saturating_sub(reserved.bytes);
        let wanted = missing.min(free);
        if wanted > 0 && (wanted == missing || wanted >= TAKEN_BYTES_MIN) {
            self.io.run("allocation", &self.path, || reserved.grow(&*self.fs, &self.path, wanted));
        }
    }

    /// Releases `bytes` or slightly more; false if nothing can be released.
    fn release(&self, bytes: u64) -> bool {
        let mut reserved = self.reserved();
        let left = reserved.bytes.saturating_sub(bytes.max(RELEASED_BYTES_MIN));
        reserved.bytes > 0 && reserved.cut(left)
    }

    /// Runs `work`, which needs `bytes` of space. While the disk is full, releases ballast and retries. `work` must be
    /// safe to repeat.
    fn meet<T>(&self, bytes: u64, work: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let mut has_released = false;
        loop {
            let may_help = || bytes > 0 || !has_released || self.is_volume_full();
            match work() {
                Err(error) if error.kind() == ErrorKind::StorageFull && may_help() && self.release(bytes) => {
                    has_released = true
                }
                done => return done,
            }
        }
    }

    fn is_volume_full(&self) -> bool {
        self.fs.volume(&self.path).is_ok_and(|volume| volume.free < METADATA_BYTES_MAX)
    }

    fn reserved(&self) -> MutexGuard<'_, ReservedBlocks> {
        // A panic under this lock can leave a wrong size; the next start reads the true one from the file.
        lock(&self.reserved)
    }
}

/// Errors here are not fatal: the file contains no data, and the size stays correct.
impl ReservedBlocks {
    /// Truncates the file to `bytes`; true on success.
    fn cut(&mut self, bytes: u64) -> bool {
        let done = self.file.as_ref().is_none_or(|file| file.set_len(bytes).is_ok());
        if done {
            self.bytes = bytes;
        }
        done
    }

    fn grow(&mut self, fs: &dyn FileSystem, path: &Path, more: u64) {
        if self.file.is_none() {
            self.file = fs.open(path, OpenMode::CreateNew).or_else(|_| fs.open(path, OpenMode::ReadWrite)).ok();
        }
        let Some(file) = self.file.clone() else { return };

        let end = self.bytes + more;
        let mut chunk = CHUNK_BYTES;
        while self.bytes < end && chunk >= TAKEN_BYTES_MIN {
            let len = chunk.min(end - self.bytes);
            let Err(error) = file.allocate(self.bytes, len) else {
                self.bytes += len;
                continue;
            };

            // The allocation may have succeeded in part.
            self.cut(self.bytes);
            if error.kind() != ErrorKind::StorageFull {
                return;
            }
            chunk = len / 2;
        }
    }
}

/// A file system that falls back on the ballast when the disk is full.
#[derive(Clone, Debug)]
pub(crate) struct Ballasted {
    fs: Arc<dyn FileSystem>,
    ballast: Arc<Ballast>,
}

impl Ballasted {
    pub(crate) fn new(fs: Arc<dyn FileSystem>, ballast: Arc<Ballast>) -> Ballasted {
        Ballasted { fs, ballast }
    }
}

impl FileSystem for Ballasted {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.ballast.meet(0, || self.fs.create_dir(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.ballast.io.run("listing", &path.into(), || self.fs.list(path))
    }

    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        self.ballast.io.run("stat", &path.into(), || self.fs.metadata(path))
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let path: Arc<Path> = path.into();
        let file = self.ballast.io.run("open", &path, || self.ballast.meet(0, || self.fs.open(&path, mode)))?;
        Ok(Arc::new(BallastedFile { file, path, ballast: self.ballast.clone() }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.ballast.io.run("rename", &from.into(), || self.ballast.meet(0, || self.fs.rename(from, to)))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.ballast.io.run("removal", &path.into(), || self.fs.remove(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.ballast.io.run("fsync", &path.into(), || self.fs.sync_dir(path))
    }

    fn lock(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        self.fs.lock(path, note)
    }

    /// The ballast counts as free space.
    fn volume(&self, path: &Path) -> io::Result<Volume> {
        // Under the lock, so that a growing ballast does not count twice.
        let reserved = self.ballast.reserved();
        let Volume { total, free } = self.ballast.io.run("statfs", &path.into(), || self.fs.volume(path))?;
        Ok(Volume { total, free: free.saturating_add(reserved.bytes) })
    }

    fn writes_in_place(&self, path: &Path) -> bool {
        self.fs.writes_in_place(path)
    }

    fn sector_bytes(&self, path: &Path) -> u64 {
        self.fs.sector_bytes(path)
    }
}

#[derive(Debug)]
struct BallastedFile {
    file: Arc<dyn File>,
    path: Arc<Path>,
    ballast: Arc<Ballast>,
}

impl BallastedFile {
    fn listed<T>(&self, operation: &'static str, call: impl FnOnce() -> T) -> T {
        self.ballast.io.run(operation, &self.path, call)
    }
}

impl File for BallastedFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn has_name(&self) -> bool {
        self.file.has_name()
    }

    fn len_at(&self, path: &Path) -> io::Result<Option<u64>> {
        self.file.len_at(path)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.listed("read", || self.file.read_at(offset, buffer))
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.listed("write", || self.ballast.meet(data.len() as u64, || self.file.write_at(offset, data)))
    }

    fn write_direct(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.listed("write", || self.ballast.meet(data.len() as u64, || self.file.write_direct(offset, data)))
    }

    fn is_on_disk(&self, offset: u64, data: &[u8]) -> bool {
        self.listed("read", || self.file.is_on_disk(offset, data))
    }

    fn prefetch(&self, offset: u64, len: u64) {
        self.file.prefetch(offset, len);
    }

    fn close_direct(&self) {
        self.file.close_direct();
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.listed("truncation", || self.ballast.meet(0, || self.file.set_len(len)))
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        self.listed("allocation", || self.ballast.meet(len, || self.file.allocate(offset, len)))
    }

    fn write_behind(&self) -> io::Result<()> {
        self.listed("write-back", || self.file.write_behind())
    }

    fn write_back(&self, offset: u64, len: u64) -> io::Result<()> {
        self.listed("write-back", || self.file.write_back(offset, len))
    }

    fn sync(&self) -> io::Result<()> {
        self.listed("fsync", || self.file.sync())
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        self.file.allocated_bytes()
    }
}
