//! Reads the end of etcd's write-ahead log: the entries that its database file lacks.
//!
//! ```text
//! file    SEQUENCE-INDEX.wal, both in hexadecimal; INDEX follows the last entry of the previous file
//! frame   u64, little-endian: length of the record in 56 bits, padding in the next 3 · record · padding; 0 ends a file
//! ```

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;
use storage::{Error, MemberId};

use super::records::{self, HardState, RaftEntry, WalIds, WalRecord, WalSnapshot};
use crate::members::protocol::EntryId;

const HEAD_BYTES: u64 = 8;
/// A write that a crash has torn leaves whole sectors of zeros.
const SECTOR_BYTES: u64 = 512;
/// The limit of a record, and of the entries that are kept. A stopped etcd lacks a fraction of a second.
const KEPT_BYTES_MAX: u64 = 256 << 20;

/// The end of one member's log.
#[derive(Debug, Default)]
pub(in crate::members) struct WalEnding {
    pub(in crate::members) cluster: u64,
    pub(in crate::members) member: MemberId,
    /// The last entry of log and database file together.
    pub(in crate::members) last: EntryId,
    /// The highest term that the member has known.
    pub(in crate::members) term: u64,
    /// The entries after the applied one, committed or not. They may begin later, see `is_whole`.
    pub(in crate::members) entries: Vec<RaftEntry>,
    applied: EntryId,
    has_snapshot: bool,
    kept_bytes: u64,
}

impl WalEnding {
    /// Reads the files that have entries after `applied`, whose term is 0 if it is unknown. A torn last record was never
    /// confirmed, and is left out. Errors: `Io`, also without a log; `Corrupt`.
    pub(in crate::members) fn read(dir: &Path, applied: EntryId) -> Result<WalEnding, Error> {
        let mut ending = WalEnding { applied, ..WalEnding::default() };
        visit_records(dir, applied.index, |record| ending.learn(record))?;
        if ending.member == MemberId(0) {
            let reason = "it holds no write-ahead log of etcd".to_owned();
            return Err(Error::Io { doing: format!("reading {}", dir.display()), reason });
        }
        // etcd applies committed entries while it writes them, so the database file may be ahead.
        ending.skip_to(applied);
        ending.term = ending.term.max(ending.last.term);
        Ok(ending)
    }

    /// True if `entries` lead from the database file to the end. A member that was killed while it received a snapshot
    /// lacks some.
    pub(in crate::members) fn is_whole(&self) -> bool {
        self.entries.iter().map(|entry| entry.index).eq(self.applied.index.saturating_add(1)..=self.last.index)
    }

    /// True if a restore wrote this log, and no leader has added to it. The first leader has term 2.
    pub(in crate::members) fn is_as_restored(&self) -> bool {
        self.has_snapshot && self.last.term == 1
    }

    fn learn(&mut self, record: WalRecord) -> Result<(), String> {
        let undecodable = |error: prost::DecodeError| error.to_string();
        match record.kind {
            records::IDS => {
                let ids = WalIds::decode(record.data).map_err(undecodable)?;
                self.cluster = ids.cluster;
                self.member = MemberId(ids.member);
            }
            records::ENTRY => self.append(RaftEntry::decode(record.data).map_err(undecodable)?)?,
            records::SNAPSHOT => {
                let WalSnapshot { index, term, .. } = WalSnapshot::decode(record.data).map_err(undecodable)?;
                self.has_snapshot |= index > 0;
                self.skip_to(EntryId { term, index });
            }
            records::HARD_STATE => self.term = HardState::decode(record.data).map_err(undecodable)?.term,
            records::CHECKSUM => {}
            kind => return Err(format!("a record of the unknown kind {kind}")),
        }
        Ok(())
    }

    fn append(&mut self, entry: RaftEntry) -> Result<(), String> {
        self.last = EntryId { term: entry.term, index: entry.index };
        // A new leader replaces the entries from this index on.
        self.entries.truncate(self.entries.partition_point(|kept| kept.index < entry.index));
        if entry.index > self.applied.index {
            self.kept_bytes += entry.data.len() as u64;
            self.entries.push(entry);
        }
        if self.kept_bytes > KEPT_BYTES_MAX {
            return Err(format!("the database file lacks more than {} MiB of the log", KEPT_BYTES_MAX >> 20));
        }
        Ok(())
    }

    /// A committed entry beyond the end of the log replaces the log.
    fn skip_to(&mut self, committed: EntryId) {
        if committed > self.last {
            self.last = committed;
            self.entries.clear();
        }
    }
}

/// Visits the records of the files that have entries after an index. An error of `visit` is reported as damage.
pub(super) fn visit_records(
    dir: &Path,
    after: u64,
    mut visit: impl FnMut(WalRecord) -> Result<(), String>,
) -> Result<(), Error> {
    let files = list(dir).map_err(|error| Error::io(format!("reading {}", dir.display()), &error))?;
    let needed = files.iter().rposition(|(first, _)| *first <= after).unwrap_or(0);
    for (number, (_, path)) in files.iter().enumerate().skip(needed) {
        let mut file = WalFile::open(path, number + 1 == files.len())?;
        while let Some(record) = file.next_record()? {
            visit(record).map_err(|reason| file.damage(&reason))?;
        }
    }
    Ok(())
}

/// The files of the log in their order, each with its first index.
fn list(dir: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let first_index = |name: &str| u64::from_str_radix(name.strip_suffix(".wal")?.split_once('-')?.1, 16).ok();
    let mut paths = std::fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths.into_iter().filter_map(|path| Some((first_index(path.file_name()?.to_str()?)?, path))).collect())
}

struct WalFile<'a> {
    path: &'a Path,
    reader: BufReader<File>,
    len: u64,
    /// The offset of the frame that is being read, and of the next one.
    at: u64,
    next: u64,
    checksum: u32,
    is_last: bool,
}

impl WalFile<'_> {
    fn open(path: &Path, is_last: bool) -> Result<WalFile<'_>, Error> {
        let failure = |error| Error::io(format!("reading {}", path.display()), &error);
        let file = File::open(path).map_err(failure)?;
        let len = file.metadata().map_err(failure)?.len();
        Ok(WalFile { path, reader: BufReader::new(file), len, at: 0, next: 0, checksum: 0, is_last })
    }

    fn next_record(&mut self) -> Result<Option<WalRecord>, Error> {
        self.at = self.next;
        if self.at == self.len {
            return Ok(None);
        }
        let Some(head) = self.take(HEAD_BYTES)? else { return self.torn("a frame is cut short") };
        let head = u64::from_le_bytes(head.first_chunk().copied().unwrap_or_default());
        if head == 0 {
            return Ok(None);
        }
        let len = head & (u64::MAX >> 8);
        if len > KEPT_BYTES_MAX {
            return Err(self.damage(&format!("a record of {len} bytes")));
        }
        let Some(padded) = self.take(len + (head >> 56 & 7))? else { return self.torn("a record is cut short") };
        let decoded = WalRecord::decode(padded.slice(..usize::try_from(len).unwrap_or_default()));
        match decoded.ok().filter(|record| self.follows(record)) {
            Some(record) => Ok(Some(record)),
            None if has_empty_sector(self.at + HEAD_BYTES, &padded) => self.torn("a record has lost a sector"),
            None => Err(self.damage("a record does not match its checksum")),
        }
    }

    /// True if the record continues the chain of checksums.
    fn follows(&mut self, record: &WalRecord) -> bool {
        self.checksum = match record.kind {
            records::CHECKSUM => record.checksum,
            _ => crc32c::crc32c_append(self.checksum, &record.data),
        };
        self.checksum == record.checksum
    }

    /// The next bytes; `None` if the file ends before them.
    fn take(&mut self, len: u64) -> Result<Option<Bytes>, Error> {
        if len > self.len - self.next {
            return Ok(None);
        }
        let mut bytes = vec![0; usize::try_from(len).unwrap_or_default()];
        let read = self.reader.read_exact(&mut bytes);
        read.map_err(|error| Error::io(format!("reading {}", self.path.display()), &error))?;
        self.next += len;
        Ok(Some(bytes.into()))
    }

    /// Only the last file may end with half a record.
    fn torn(&self, reason: &str) -> Result<Option<WalRecord>, Error> {
        if self.is_last { Ok(None) } else { Err(self.damage(reason)) }
    }

    fn damage(&self, reason: &str) -> Error {
        Error::corrupt(format!("{} at offset {}", self.path.display(), self.at), reason)
    }
}

/// True if the bytes at this offset of a file have nothing but zeros within one sector.
fn has_empty_sector(offset: u64, bytes: &[u8]) -> bool {
    let [in_first, sector] =
        [SECTOR_BYTES - offset % SECTOR_BYTES, SECTOR_BYTES].map(|len| usize::try_from(len).unwrap_or(1));
    let (first, rest) = bytes.split_at(in_first.min(bytes.len()));
    std::iter::once(first).chain(rest.chunks(sector)).any(|part| part.iter().all(|byte| *byte == 0))
}

/// Frames records for a new log.
#[derive(Debug, Default)]
pub(super) struct WalWriter {
    pub(super) bytes: Vec<u8>,
    checksum: u32,
}

impl WalWriter {
    /// Begins a file.
    pub(super) fn begin(&mut self, ids: &WalIds) {
        self.push(records::CHECKSUM, &());
        self.push(records::IDS, ids);
    }

    pub(super) fn push(&mut self, kind: i64, message: &impl Message) {
        let data = Bytes::from(message.encode_to_vec());
        self.checksum = crc32c::crc32c_append(self.checksum, &data);
        let record = WalRecord { kind, checksum: self.checksum, data }.encode_to_vec();
        let padding = (record.len().next_multiple_of(8) - record.len()) as u64;
        let flags = if padding == 0 { 0 } else { (0x80 | padding) << 56 };
        self.bytes.extend((record.len() as u64 | flags).to_le_bytes());
        self.bytes.extend(record);
        self.bytes.resize(self.bytes.len().next_multiple_of(8), 0);
    }
}
