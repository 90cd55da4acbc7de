//! A damaged volume is often mounted read-only. Verify, salvage and export work on it.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::*;
use crate::fs::sim::CrashStyle;
use crate::fs::{File, FileSystem, HeldLock, Metadata, OpenMode, Volume};

/// A disk on which no file of the data directory can be opened for writing.
#[derive(Debug)]
struct Remounted(SimFs);

impl FileSystem for Remounted {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if path.starts_with(dir()) && mode != OpenMode::Read {
            return Err(ErrorKind::ReadOnlyFilesystem.into());
        }
        self.0.open(path, mode)
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.0.list(path)
    }

    fn metadata(&self, path: &Path) -> io::Result<Option<Metadata>> {
        self.0.metadata(path)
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

#[test]
fn the_log_of_a_crashed_keyspace_is_read_from_a_read_only_volume() {
    let machine = Machine::new(1);
    let keyspace = machine.open().unwrap();
    keyspace.put(put("only in the log", "1")).wait().unwrap();
    machine.disk.freeze();
    drop(keyspace);
    let machine = machine.after_power_cut(CrashStyle::KeepAll);
    let environment = Environment { fs: Arc::new(Remounted(machine.disk.clone())), ..machine.environment() };

    let report = verify(&dir(), &environment.fs, 1 << 20).unwrap();
    assert_eq!((report.damage, report.ahead), (vec![], 1));
    assert_eq!(SnapshotStream::of_directory(&dir(), &environment).unwrap().revision(), Revision(2));
    let saved = salvage(&dir(), Path::new("/saved"), &small(), &environment).unwrap();
    assert_eq!((saved.keys, saved.lost), (1, vec![]));
}
