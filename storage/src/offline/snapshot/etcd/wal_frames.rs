//! The files of etcd's write-ahead log, and the frames around its records.
//!
//! ```text
//! file    SEQUENCE-INDEX.wal, both in hexadecimal; INDEX follows the last entry of the previous file
//! frame   u64, little-endian: length of the record in 56 bits, padding in the next 3 · record · padding; 0 ends a file
//! ```

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::fs::{File, FileSystem, OpenMode};
use crate::model::error::Error;

const HEAD_BYTES: usize = 8;
/// A write that a crash has torn leaves whole sectors of zeros.
const SECTOR_BYTES: u64 = 512;
/// The least that is read at once.
const BUFFER_BYTES: usize = 64 << 10;
const RECORD_BYTES_MAX: usize = 256 << 20;

/// Why a reader does not take a record.
#[derive(Debug)]
pub enum RecordFault {
    /// These are not the bytes that etcd meant to write. A crash may have torn them.
    Garbled,
    /// The record is whole, and refused for this reason.
    Refused(String),
}

/// Visits the records of the files that have entries after an index. A torn last record was never confirmed, and is
/// left out. Errors: `Io`, also without a WAL; `Corrupt`, also for a fault of `visit`.
pub fn visit_wal(
    fs: &dyn FileSystem,
    dir: &Path,
    after: u64,
    mut visit: impl FnMut(&[u8]) -> Result<(), RecordFault>,
) -> Result<(), Error> {
    let mut names = fs.list(dir).map_err(|error| failure(dir, &error))?;
    names.sort();
    let files: Vec<_> = names.iter().filter_map(|name| Some((first_index(name)?, dir.join(name)))).collect();
    if files.is_empty() {
        return Err(failure(dir, &io::Error::other("it holds no *.wal file of etcd")));
    }

    let needed = files.iter().rposition(|(first, _)| *first <= after).unwrap_or(0);
    for (number, (_, path)) in files.iter().enumerate().skip(needed) {
        let mut file = WalFile::open(fs, path)?;
        if file.visit(&mut visit)? == FileEnd::Torn && number + 1 < files.len() {
            return Err(file.damage("a record is cut short, or has lost a sector"));
        }
    }
    Ok(())
}

/// Appends a record in its frame.
pub fn push_wal_frame(out: &mut Vec<u8>, record: &[u8]) {
    let padding = record.len().next_multiple_of(HEAD_BYTES) - record.len();
    let flags = if padding == 0 { 0 } else { (0x80 | padding as u64) << 56 };

    out.extend((record.len() as u64 | flags).to_le_bytes());
    out.extend(record);
    out.resize(out.len() + padding, 0);
}

fn first_index(name: &str) -> Option<u64> {
    let (_, index) = name.strip_suffix(".wal")?.split_once('-')?;
    u64::from_str_radix(index, 16).ok()
}

#[derive(PartialEq, Eq)]
enum FileEnd {
    Whole,
    Torn,
}

struct WalFile<'a> {
    file: Arc<dyn File>,
    path: &'a Path,
    len: u64,
    buffer: Vec<u8>,
    buffer_at: u64,
    /// The offset of the frame that is being read.
    at: u64,
}

impl<'a> WalFile<'a> {
    fn open(fs: &dyn FileSystem, path: &'a Path) -> Result<WalFile<'a>, Error> {
        let file = fs.open(path, OpenMode::Read).map_err(|error| failure(path, &error))?;
        let len = file.len().map_err(|error| failure(path, &error))?;
        Ok(WalFile { file, path, len, buffer: Vec::new(), buffer_at: 0, at: 0 })
    }

    fn visit(&mut self, visit: &mut impl FnMut(&[u8]) -> Result<(), RecordFault>) -> Result<FileEnd, Error> {
        while self.at < self.len {
            let Some(head) = self.read(self.at, HEAD_BYTES)? else { return Ok(FileEnd::Torn) };
            let head = u64::from_le_bytes(head.first_chunk().copied().unwrap_or_default());
            if head == 0 {
                break;
            }
            let len = narrow(head & (u64::MAX >> 8));
            if len > RECORD_BYTES_MAX {
                return Err(self.damage(&format!("a record of {len} bytes")));
            }

            let start = self.at + HEAD_BYTES as u64;
            let Some(padded) = self.read(start, len + narrow(head >> 56 & 7))? else { return Ok(FileEnd::Torn) };
            match visit(padded.split_at(len).0) {
                Ok(()) => self.at = start + padded.len() as u64,
                Err(RecordFault::Garbled) if has_empty_sector(start, padded) => return Ok(FileEnd::Torn),
                Err(RecordFault::Garbled) => return Err(self.damage("a record is malformed, or fails its checksum")),
                Err(RecordFault::Refused(reason)) => return Err(self.damage(&reason)),
            }
        }
        Ok(FileEnd::Whole)
    }

    /// `None` if the file ends before these bytes do.
    fn read(&mut self, at: u64, len: usize) -> Result<Option<&[u8]>, Error> {
        assert!((self.buffer_at..=self.len).contains(&at), "a file is read from front to back");
        let left = narrow(self.len - at);
        if len > left {
            return Ok(None);
        }

        if narrow(at - self.buffer_at) + len > self.buffer.len() {
            self.buffer.resize(len.max(BUFFER_BYTES).min(left), 0);
            self.buffer_at = at;
            self.file.read_at(at, &mut self.buffer).map_err(|error| failure(self.path, &error))?;
        }
        let within = narrow(at - self.buffer_at);
        Ok(self.buffer.get(within..within + len))
    }

    fn damage(&self, reason: &str) -> Error {
        Error::corrupt(format!("{} at offset {}", self.path.display(), self.at), reason)
    }
}

/// True if the bytes at this offset of a file have nothing but zeros within one sector.
fn has_empty_sector(offset: u64, bytes: &[u8]) -> bool {
    let (first, rest) = bytes.split_at(narrow(SECTOR_BYTES - offset % SECTOR_BYTES).min(bytes.len()));
    std::iter::once(first).chain(rest.chunks(narrow(SECTOR_BYTES))).any(|part| part.iter().all(|byte| *byte == 0))
}

fn narrow(len: u64) -> usize {
    usize::try_from(len).unwrap_or(usize::MAX)
}

fn failure(path: &Path, error: &io::Error) -> Error {
    Error::io(format!("reading {}", path.display()), error)
}
