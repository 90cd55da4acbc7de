//! A simulated disk with only the required methods of `FileSystem`.
//!
//! It does not promise to write in place, so the WAL reuses no segment, as on btrfs. The tests in `crash/` cover the reuse.

use std::io;
use std::path::Path;
use std::sync::Arc;

use storage::fs::{File, FileSystem, HeldLock, Metadata, OpenMode, SimFs, Volume};

#[derive(Debug, Default)]
pub struct PlainFs(SimFs);

impl PlainFs {
    /// The disk as a kill would leave it now.
    pub fn image(&self) -> PlainFs {
        PlainFs(self.0.restart())
    }
}

impl FileSystem for PlainFs {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.0.list(path)
    }
    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        self.0.metadata(path)
    }
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.0.open(path, mode)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.0.remove(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.0.sync_dir(path)
    }
    fn lock(&self, path: &Path, note: &str) -> io::Result<Box<dyn HeldLock>> {
        self.0.lock(path, note)
    }
    fn volume(&self, path: &Path) -> io::Result<Volume> {
        self.0.volume(path)
    }
}
