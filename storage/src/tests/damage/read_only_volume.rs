//! A damaged volume is often mounted read-only. Verify, salvage and export work on it.

use std::io::{self, ErrorKind};
use std::path::Path;

use super::*;
use crate::fs::hooked::{FsHooks, HookedFs};
use crate::fs::sim::CrashStyle;
use crate::fs::{File, FileSystem, OpenMode};

/// A disk on which no file of the data directory can be opened for writing.
#[derive(Debug)]
struct Remounted;

impl FsHooks for Remounted {
    fn open(&self, disk: &SimFs, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if path.starts_with(dir()) && mode != OpenMode::Read {
            return Err(ErrorKind::ReadOnlyFilesystem.into());
        }
        disk.open(path, mode)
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
    let environment = Environment { fs: HookedFs::over(&machine.disk, Remounted), ..machine.environment() };

    let report = verify(&dir(), &environment.fs, 1 << 20).unwrap();
    assert_eq!((report.damage, report.ahead), (vec![], 1));
    assert_eq!(SnapshotStream::of_directory(&dir(), &environment).unwrap().revision(), Revision(2));
    let saved = salvage(&dir(), Path::new("/saved"), &small(), &environment).unwrap();
    assert_eq!((saved.keys, saved.lost), (1, vec![]));
}
