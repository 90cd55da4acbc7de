//! A view of a file system that changes nothing, so that a WAL can be inspected on a read-only volume.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use super::{File, FileSystem, HeldLock, Metadata, OpenMode, Volume};

/// Opens every existing file for reading only, whatever the caller asks for, and refuses all changes.
#[derive(Debug)]
pub(crate) struct ReadOnlyFs(Arc<dyn FileSystem>);

impl ReadOnlyFs {
    pub(crate) fn over(fs: &Arc<dyn FileSystem>) -> Arc<dyn FileSystem> {
        Arc::new(ReadOnlyFs(Arc::clone(fs)))
    }
}

fn refused<T>() -> io::Result<T> {
    Err(ErrorKind::ReadOnlyFilesystem.into())
}

impl FileSystem for ReadOnlyFs {
    fn create_dir(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.0.list(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        self.0.metadata(path)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        match mode {
            OpenMode::Read | OpenMode::ReadWrite => self.0.open(path, OpenMode::Read),
            OpenMode::CreateNew => refused(),
        }
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        refused()
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        refused()
    }

    fn lock(&self, _: &Path, _: &str) -> io::Result<Box<dyn HeldLock>> {
        refused()
    }

    fn volume(&self, path: &Path) -> io::Result<Volume> {
        self.0.volume(path)
    }

    fn is_socket(&self, path: &Path) -> bool {
        self.0.is_socket(path)
    }

    fn writes_in_place(&self, path: &Path) -> bool {
        self.0.writes_in_place(path)
    }

    fn sector_bytes(&self, path: &Path) -> u64 {
        self.0.sector_bytes(path)
    }
}
