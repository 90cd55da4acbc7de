//! A simulated disk for tests, with hooks at each open of a file and each measurement.

use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::fs::{File, FileSystem, HeldLock, Metadata, OpenMode, SimFs, Volume};

/// Where a [`HookedFs`] differs from its disk.
pub(crate) trait FsHooks: Send + Sync + Debug + 'static {
    /// Opens a file. A hook may refuse, or wrap the file.
    fn open(&self, disk: &SimFs, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        disk.open(path, mode)
    }

    /// Measures the volume. A hook may wait.
    fn volume(&self, disk: &SimFs, path: &Path) -> io::Result<Volume> {
        disk.volume(path)
    }

    /// Like [`FileSystem::writes_in_place`], with the same default.
    fn writes_in_place(&self, _disk: &SimFs, _path: &Path) -> bool {
        false
    }
}

/// No hooks.
impl FsHooks for () {}

/// Forwards the required methods of [`FileSystem`] to a disk. The optional methods keep the trait's defaults.
#[derive(Debug)]
pub(crate) struct HookedFs<H> {
    disk: SimFs,
    hooks: H,
}

impl<H: FsHooks> HookedFs<H> {
    pub(crate) fn over(disk: &SimFs, hooks: H) -> Arc<dyn FileSystem> {
        Arc::new(HookedFs { disk: disk.clone(), hooks })
    }
}

impl<H: FsHooks> FileSystem for HookedFs<H> {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.hooks.open(&self.disk, path, mode)
    }
    fn writes_in_place(&self, path: &Path) -> bool {
        self.hooks.writes_in_place(&self.disk, path)
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.create_dir(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.disk.list(path)
    }
    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        self.disk.metadata(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.sync_dir(path)
    }
    fn lock(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        self.disk.lock(path, note)
    }
    fn lock_unsigned(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        self.disk.lock_unsigned(path, note)
    }
    fn volume(&self, path: &Path) -> io::Result<Volume> {
        self.hooks.volume(&self.disk, path)
    }
}
