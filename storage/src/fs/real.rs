//! The real file system, by way of std and rustix.

use std::fs::{DirBuilder, File as StdFile, OpenOptions, TryLockError};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, FileExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use crate::fs::direct::Direct;
use crate::fs::own_locks::{HeldHere, OwnLock};
use crate::fs::{File, FileSystem, HeldLock, Metadata, OpenMode, Volume, system};

const DIR_MODE: u32 = 0o700;
const FILE_MODE: u32 = 0o600;
/// The unit of `st_blocks`, independent of the file system's block size.
const STAT_BLOCK: u64 = 512;
/// How many zeros are written at once where the file system cannot allocate.
const ZEROS: usize = 64 * 1024;

/// The physical sector size assumed for an unknown disk. Nearly all disks with sectors above 512 bytes use it.
const PHYSICAL_UNKNOWN: u64 = 4096;

/// The stretch that the system reads ahead at least. It may cut a longer one down to this, so the rest is announced again.
const ADVICE_BYTES: u64 = 128 << 10;
/// The size reported for a volume without a size limit.
const UNLIMITED_BYTES: u64 = 1 << 60;

/// The machine's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealFs;

#[derive(Debug)]
struct RealFile {
    file: StdFile,
    direct: Direct,
    /// The device and the inode, once `len_at` has needed them.
    id: OnceLock<(u64, u64)>,
    /// The offset of the last read, and the number of the last stretch that `read_behind` began in.
    last_read: AtomicU64,
    announced: AtomicU64,
}

/// The lock lives as long as the open file.
#[derive(Debug)]
struct RealLock {
    file: StdFile,
    note: String,
    _own: OwnLock,
}

impl HeldLock for RealLock {
    fn sign(&self) -> io::Result<()> {
        if self.note.is_empty() {
            return Ok(());
        }

        // The note is a courtesy, so a full volume must not stop a start. In place, it usually needs no new block.
        let written = self.file.write_all_at(self.note.as_bytes(), 0);
        match written.and_then(|()| self.file.set_len(self.note.len() as u64)).map_err(no_space) {
            Err(error) if error.kind() == ErrorKind::StorageFull => Ok(()),
            signed => signed,
        }
    }
}

impl FileSystem for RealFs {
    fn absolute(&self, path: &Path) -> io::Result<PathBuf> {
        std::path::absolute(path)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        if path.as_os_str().is_empty() || path.is_dir() {
            return Ok(());
        }
        let parent = path.parent().unwrap_or(Path::new(""));
        self.create_dir(parent)?;
        match DirBuilder::new().mode(DIR_MODE).create(path) {
            // Another process was faster.
            Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_dir() => {}
            other => other.map_err(no_space)?,
        }
        self.sync_dir(parent)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(path)? {
            // A name that is not UTF-8 belongs to none of our files, so it is never opened.
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        match std::fs::metadata(path) {
            Ok(found) => {
                let mode = found.permissions().mode() & 0o7777;
                Ok(Some(Metadata { is_dir: found.is_dir(), len: found.len(), mode }))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = OpenOptions::new();
        options.read(true).mode(FILE_MODE);
        match mode {
            OpenMode::Read => {}
            OpenMode::ReadWrite => _ = options.write(true),
            OpenMode::CreateNew => _ = options.write(true).create_new(true),
        }
        let file = options.open(path).map_err(no_space)?;
        Ok(Arc::new(RealFile {
            file,
            direct: Direct::new(path.to_owned()),
            id: OnceLock::new(),
            last_read: 0.into(),
            announced: u64::MAX.into(),
        }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to).map_err(no_space)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        system::sync_dir(&StdFile::open(or_here(path))?)
    }

    fn lock(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        let held = self.lock_unsigned(path, note)?;
        held.sign().map(|()| held)
    }

    fn lock_unsigned(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        let mut options = OpenOptions::new();
        let writes = !note.is_empty();
        // Not truncated: until the lock is held, the note in it is another process's.
        let file = options.read(true).write(writes).create(writes).truncate(false).mode(FILE_MODE).open(path)?;
        // Readers take a shared lock, because NFS grants an exclusive lock only on a file open for writing.
        let try_lock = || if writes { file.try_lock() } else { file.try_lock_shared() };
        let metadata = file.metadata()?;
        let own = match OwnLock::take((metadata.dev(), metadata.ino()), try_lock) {
            Ok(own) => own,
            Err((TryLockError::WouldBlock, is_held_here)) => {
                let holder = std::fs::read_to_string(path).unwrap_or_default();
                return Err(if is_held_here {
                    HeldHere::error(holder)
                } else {
                    io::Error::new(ErrorKind::WouldBlock, holder)
                });
            }
            // A file system without locks: going on could mean two writers.
            Err((TryLockError::Error(error), _)) => return Err(error),
        };
        Ok(Box::new(RealLock { file, note: note.to_owned(), _own: own }))
    }

    fn volume(&self, path: &Path) -> io::Result<Volume> {
        let volume = rustix::fs::statvfs(or_here(path))?;
        Ok(volume_of(volume.f_blocks, volume.f_bavail, volume.f_frsize))
    }

    fn is_socket(&self, path: &Path) -> bool {
        std::fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket())
    }

    fn writes_in_place(&self, path: &Path) -> bool {
        system::writes_in_place(or_here(path))
    }

    fn sector_bytes(&self, path: &Path) -> u64 {
        system::physical_sector_bytes(or_here(path)).unwrap_or(PHYSICAL_UNKNOWN)
    }

    fn exchange(&self, one: &Path, other: &Path) -> io::Result<()> {
        system::exchange(one, other)
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_dir(path)
    }

    fn remove_tree(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_dir_all(path)
    }

    fn is_symlink(&self, path: &Path) -> bool {
        path.is_symlink()
    }

    fn lock_dir(&self, path: &Path) -> io::Result<Option<Box<dyn HeldLock>>> {
        let file = StdFile::open(or_here(path))?;
        let metadata = file.metadata()?;
        match OwnLock::take((metadata.dev(), metadata.ino()), || file.try_lock()) {
            Ok(own) => Ok(Some(Box::new(RealLock { file, note: String::new(), _own: own }))),
            Err((TryLockError::WouldBlock, true)) => Err(HeldHere::error("this process has locked it".to_owned())),
            Err((TryLockError::WouldBlock, false)) => Err(ErrorKind::WouldBlock.into()),
            // Some network file systems lock no directory.
            Err((TryLockError::Error(_), _)) => Ok(None),
        }
    }
}

impl File for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn has_name(&self) -> bool {
        self.file.metadata().is_ok_and(|own| own.nlink() > 0)
    }

    fn len_at(&self, path: &Path) -> io::Result<Option<u64>> {
        let (found, len) = match system::id_and_len(path) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => return Ok(None),
            found => found?,
        };
        if self.id.get() == Some(&found) {
            return Ok(Some(len));
        }

        let own = self.file.metadata()?;
        let own = (own.dev(), own.ino());
        self.id.get_or_init(|| own);
        Ok((own == found).then_some(len))
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.read_behind(offset, buffer.len() as u64);
        self.file.read_exact_at(buffer, offset)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.file.write_all_at(data, offset).map_err(no_space)
    }

    fn write_direct(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        if self.direct.write(&self.file, offset, data).map_err(no_space)? {
            Ok(())
        } else {
            self.write_at(offset, data)
        }
    }

    fn is_on_disk(&self, offset: u64, data: &[u8]) -> bool {
        self.direct.contains(&self.file, offset, data)
    }

    fn prefetch(&self, offset: u64, len: u64) {
        for done in (0..len.div_ceil(ADVICE_BYTES)).map(|step| step * ADVICE_BYTES) {
            system::read_ahead(&self.file, offset.saturating_add(done), len - done);
        }
    }

    fn close_direct(&self) {
        self.direct.close();
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len).map_err(no_space)
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        if len == 0 || system::allocate(&self.file, offset, len).map_err(no_space)? {
            return Ok(());
        }
        self.write_zeros_to(offset.saturating_add(len))
    }

    fn write_back(&self, offset: u64, len: u64) -> io::Result<()> {
        system::write_back(&self.file, offset, len)
    }

    fn write_behind(&self) -> io::Result<()> {
        system::write_behind(&self.file)
    }

    fn sync(&self) -> io::Result<()> {
        system::sync_file(&self.file)
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.blocks().saturating_mul(STAT_BLOCK))
    }
}

impl RealFile {
    /// The system reads ahead only forwards, and a snapshot walks backwards. So reads that descend in small steps announce
    /// the stretch before them.
    fn read_behind(&self, offset: u64, len: u64) {
        let last = self.last_read.swap(offset, Relaxed);
        let stretch = offset / ADVICE_BYTES;
        if offset < last && last - offset <= 2 * len && self.announced.swap(stretch, Relaxed) != stretch {
            self.prefetch(stretch.saturating_sub(2) * ADVICE_BYTES, 3 * ADVICE_BYTES);
        }
    }

    /// The fallback for `fallocate`: grows the file by writing zeros. Existing holes remain.
    fn write_zeros_to(&self, end: u64) -> io::Result<()> {
        let zeros = vec![0; ZEROS];
        let mut at = self.len()?;
        while at < end {
            let want = usize::try_from(end - at).unwrap_or(ZEROS);
            let chunk = zeros.get(..want).unwrap_or(&zeros);
            self.write_at(at, chunk)?;
            at += chunk.len() as u64;
        }
        Ok(())
    }
}

/// A volume that reports no size, such as ramfs or tmpfs with `size=0`, counts as unlimited. Only the quota limits data
/// there.
fn volume_of(blocks: u64, free: u64, block_bytes: u64) -> Volume {
    let bytes = |blocks: u64| blocks.saturating_mul(block_bytes);
    if blocks == 0 {
        return Volume { total: UNLIMITED_BYTES, free: UNLIMITED_BYTES };
    }
    Volume { total: bytes(blocks), free: bytes(free) }
}

/// Reports an exceeded disk quota as `StorageFull`.
fn no_space(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::QuotaExceeded { io::Error::new(ErrorKind::StorageFull, error) } else { error }
}

/// The parent of a bare name is the current directory.
fn or_here(path: &Path) -> &Path {
    if path.as_os_str().is_empty() { Path::new(".") } else { path }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_without_a_size_is_not_full() {
        assert_eq!(volume_of(0, 0, 4096), Volume { total: UNLIMITED_BYTES, free: UNLIMITED_BYTES });
        assert_eq!(volume_of(10, 0, 4096), Volume { total: 40_960, free: 0 });
    }
}
