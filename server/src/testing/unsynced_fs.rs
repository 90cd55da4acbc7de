//! The system's files without fsyncs. A temporary directory need not survive a power cut, and fsyncs would take most of
//! the time of a start.

use std::io;
use std::path::Path;
use std::sync::Arc;

use storage::fs::{File, FileSystem, HeldLock, Metadata, OpenMode, RealFs, Volume};

#[derive(Debug)]
pub(super) struct UnsyncedFs;

#[derive(Debug)]
struct UnsyncedFile(Arc<dyn File>);

impl FileSystem for UnsyncedFs {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        std::fs::create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        RealFs.list(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        RealFs.metadata(path)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(UnsyncedFile(RealFs.open(path, mode)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFs.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealFs.remove(path)
    }

    fn sync_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        RealFs.lock(path, note)
    }

    fn lock_unsigned(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        RealFs.lock_unsigned(path, note)
    }

    fn volume(&self, path: &Path) -> io::Result<Volume> {
        RealFs.volume(path)
    }
}

impl File for UnsyncedFile {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn len_at(&self, path: &Path) -> io::Result<Option<u64>> {
        self.0.len_at(path)
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_at(offset, data)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn allocate(&self, offset: u64, len: u64) -> io::Result<()> {
        self.0.allocate(offset, len)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn allocated_bytes(&self) -> io::Result<u64> {
        self.0.allocated_bytes()
    }
}
