//! Direct I/O: writes that bypass the page cache.
//!
//! The page cache writes whole pages, so a frame of 512 bytes costs 4096. Direct I/O writes only the given bytes and
//! saves a copy.
//!
//! The required alignment of offset and length depends on the disk and the file system, so it is queried. A trial write
//! would prove nothing about the next write at another offset.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

use crate::fs::system;
use crate::locks::lock;

/// The alignment of buffers in memory. A page is enough for every disk.
const PAGE: usize = 4096;

/// The direct I/O handle of one file. It is opened on first use; a failure is not retried.
#[derive(Debug)]
pub(super) struct Direct {
    path: PathBuf,
    way: Mutex<DirectWay>,
}

#[derive(Debug)]
enum DirectWay {
    Untried,
    Open(DirectFile),
    None,
}

/// A file opened with `O_DIRECT`.
#[derive(Debug)]
struct DirectFile {
    file: File,
    /// The required alignment of offset and length.
    unit: u64,
}

/// A page-aligned buffer, as direct I/O requires.
#[derive(Debug, Default)]
pub(crate) struct Aligned {
    memory: Vec<u8>,
    begin: usize,
}

impl Aligned {
    /// Replaces the contents with the bytes that `write` appends, at most `len`.
    pub(crate) fn fill(&mut self, len: usize, write: impl FnOnce(&mut Vec<u8>)) {
        self.memory.clear();
        self.memory.reserve(len + PAGE);
        self.begin = self.memory.as_ptr().align_offset(PAGE).min(PAGE);
        self.memory.resize(self.begin, 0);
        write(&mut self.memory);
    }
}

impl Deref for Aligned {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.memory.get(self.begin..).unwrap_or_default()
    }
}

impl Direct {
    pub(super) fn new(path: PathBuf) -> Direct {
        Direct { path, way: Mutex::new(DirectWay::Untried) }
    }

    /// Writes `data` to `file` with direct I/O. Returns false if that is not possible; the caller must then write all
    /// of `data` itself.
    pub(super) fn write(&self, file: &File, offset: u64, data: &[u8]) -> io::Result<bool> {
        if data.as_ptr().align_offset(PAGE) != 0 {
            return Ok(false);
        }
        let mut way = self.way(file);
        let DirectWay::Open(direct) = &*way else { return Ok(false) };
        if !offset.is_multiple_of(direct.unit) || !(data.len() as u64).is_multiple_of(direct.unit) {
            return Ok(false);
        }
        match direct.file.write_all_at(data, offset) {
            Ok(()) => Ok(true),
            // Not a disk error: the file system has a requirement that it did not report.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                *way = DirectWay::None;
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// True if a direct read of `file` finds `data` at `offset`.
    pub(super) fn contains(&self, file: &File, offset: u64, data: &[u8]) -> bool {
        let way = self.way(file);
        let DirectWay::Open(direct) = &*way else { return false };
        let begin = offset - offset % direct.unit;
        let end = (offset + data.len() as u64).next_multiple_of(direct.unit);
        let (Ok(len), Ok(skip)) = (usize::try_from(end - begin), usize::try_from(offset - begin)) else { return false };
        let mut found = Aligned::default();
        let mut read = false;
        found.fill(len, |memory| {
            let start = memory.len();
            memory.resize(start + len, 0);
            read = memory.get_mut(start..).is_some_and(|found| direct.file.read_exact_at(found, begin).is_ok());
        });
        read && found.get(skip..).is_some_and(|found| found.starts_with(data))
    }

    /// Locks the handle, and opens it on first use.
    fn way(&self, file: &File) -> MutexGuard<'_, DirectWay> {
        let mut way = lock(&self.way);
        if matches!(*way, DirectWay::Untried) {
            *way = open(&self.path, file).map_or(DirectWay::None, DirectWay::Open);
        }
        way
    }

    /// Closes the handle until it is needed again.
    pub(super) fn close(&self) {
        let mut way = lock(&self.way);
        if matches!(*way, DirectWay::Open(_)) {
            *way = DirectWay::Untried;
        }
    }
}

/// Opens `path` for direct I/O. `None` if that is unsupported, the alignment is unknown, or the path now names another
/// file.
fn open(path: &Path, same_as: &File) -> Option<DirectFile> {
    let (file, unit) = system::open_direct(path)?;
    let identity = |file: &File| file.metadata().ok().map(|file| (file.dev(), file.ino()));
    (identity(&file) == identity(same_as)).then_some(DirectFile { file, unit })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "tests")]
mod tests {
    use std::fs::OpenOptions;

    use super::*;

    #[test]
    fn what_is_filled_begins_at_a_page() {
        let mut copy = Aligned::default();
        for len in [512, 1024, 1 << 20] {
            let data: Vec<u8> = (0..len).map(|at| u8::try_from(at % 251).unwrap()).collect();
            copy.fill(len, |copy| copy.extend_from_slice(&data));
            assert_eq!((&*copy, copy.as_ptr().align_offset(PAGE)), (&*data, 0));
        }
    }

    /// Uses the crate's directory, which is on a disk; an in-memory file system may lack direct I/O.
    fn scratch() -> tempfile::TempDir {
        tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap()
    }

    /// The fallback never has direct I/O. Linux has it on most file systems.
    fn check_support(works: bool) {
        if system::IS_PORTABLE {
            assert!(!works, "the fallback uses direct I/O");
        } else if !works {
            kit::skip("the file system has no direct I/O");
        }
    }

    fn pages(count: usize) -> Aligned {
        let mut data = Aligned::default();
        data.fill(count * PAGE, |data| data.resize(data.len() + count * PAGE, 1));
        data
    }

    #[test]
    fn only_what_suits_the_disk_is_written_and_only_to_the_file_itself() {
        let data = pages(2);
        let page = &data[..PAGE];
        let dir = scratch();
        let path = dir.path().join("a");
        let other = dir.path().join("b");
        let file = File::create_new(&path).unwrap();
        let direct = Direct::new(path.clone());
        assert!(!direct.write(&file, 1, page).unwrap());
        assert!(!direct.write(&file, 0, &data[..PAGE + 1]).unwrap());
        assert!(!direct.write(&file, 0, &data[1..]).unwrap());
        assert_eq!(file.metadata().unwrap().len(), 0);
        let works = direct.write(&file, PAGE as u64, page).unwrap();
        assert_eq!(file.metadata().unwrap().len(), if works { 2 * PAGE as u64 } else { 0 });
        direct.close();
        std::fs::rename(&path, &other).unwrap();
        std::fs::write(&path, "another").unwrap();
        assert!(!direct.write(&file, 0, page).unwrap());
        assert_eq!(std::fs::read(&path).unwrap(), b"another");
        check_support(works);
    }

    #[test]
    fn a_write_that_was_accepted_says_nothing_of_one_that_begins_elsewhere() {
        let dir = scratch();
        let data = pages(1);
        let path = dir.path().join("a");
        let file = File::create_new(&path).unwrap();
        let way = |unit| Direct {
            path: path.clone(),
            way: Mutex::new(DirectWay::Open(DirectFile { file: file.try_clone().unwrap(), unit })),
        };
        let small = way(512);
        let large = way(4096);
        assert!(small.write(&file, 0, &data).unwrap() && large.write(&file, 0, &data).unwrap());
        assert!(small.write(&file, 512, &data[..512]).unwrap() && !large.write(&file, 512, &data[..512]).unwrap());
    }

    #[test]
    fn the_disk_is_asked_for_what_it_holds() {
        let dir = scratch();
        let data = pages(2);
        let path = dir.path().join("a");
        std::fs::write(&path, &*data).unwrap();
        let file = OpenOptions::new().read(true).write(true).open(&path).unwrap();
        let direct = Direct::new(path);
        let works = direct.contains(&file, 0, &data);
        assert_eq!((direct.contains(&file, 100, &data[..5000]), direct.contains(&file, 4096, &data)), (works, false));
        file.write_all_at(&[2], 5000).unwrap();
        assert_eq!((direct.contains(&file, 0, &data[..5000]), direct.contains(&file, 0, &data)), (works, false));
        check_support(works);
    }
}
