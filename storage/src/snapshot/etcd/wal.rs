//! Reads etcd's write-ahead log, to learn whether it has writes that the database file lacks.
//!
//! ```text
//! file     SEQUENCE-INDEX.wal, both in hexadecimal; INDEX follows the last entry of the previous file
//! frame    u64, little-endian: length of the record in 56 bits, padding in the next 3 · record · padding; 0 ends a file
//! record   protobuf: 1 kind (2 for an entry) · 2 checksum · 3 data
//! entry    protobuf: 1 kind (0 for a request) · 2 term · 3 index · 4 data
//! ```
//!
//! The reader skips all data, so its memory is one window, whatever the records claim. It compares no checksums.

use std::ops::Range;
use std::path::Path;

use crate::api::error::Error;
use crate::fs::{File, FileSystem, OpenMode};

/// The bytes that are read at once.
const WINDOW_BYTES: u64 = 64 << 10;
const ENTRY: u64 = 2;
const RECORD_KINDS: std::ops::RangeInclusive<u64> = 1..=5;
const REQUEST: u64 = 0;
/// The first byte of a put, a delete and a transaction.
const KEY_WRITES: [u8; 3] = [4 << 3 | 2, 5 << 3 | 2, 6 << 3 | 2];

/// How far a database file has applied the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::snapshot) struct AppliedEntries {
    /// The file's `consistent_index`.
    pub(super) index: u64,
    /// False for etcd 3.4, which stores the index only with a change of a key.
    pub(super) counts_all: bool,
}

/// The index of the first request in the log that the file lacks. Errors: `Io`, also without a log; `Corrupt`.
pub(in crate::snapshot) fn first_missing(
    fs: &dyn FileSystem,
    dir: &Path,
    applied: AppliedEntries,
) -> Result<Option<u64>, Error> {
    let doing = |path: &Path| format!("reading {}", path.display());
    let names = fs.list(dir).map_err(|error| Error::io(doing(dir), &error))?;
    let files: Vec<_> = names.iter().filter_map(|name| Some((first_index(name)?, dir.join(name)))).collect();
    if files.is_empty() {
        return Err(Error::Io { doing: doing(dir), reason: "it holds no *.wal file of etcd".into() });
    }
    let needed = files.iter().rposition(|(first, _)| *first <= applied.index).unwrap_or(0);
    let mut missing = None;
    for (_, path) in files.iter().skip(needed) {
        let file = fs.open(path, OpenMode::Read).map_err(|error| Error::io(doing(path), &error))?;
        let len = file.len().map_err(|error| Error::io(doing(path), &error))?;
        let mut reader = WalReader { file: &*file, path, len, window: Vec::new(), window_at: 0, at: 0 };
        while let Some(entry) = reader.next_entry()? {
            // A new leader replaces the entries from this index on.
            missing = missing.filter(|first| *first < entry.index);
            let counts = entry.request.is_some_and(|first| applied.counts_all || KEY_WRITES.contains(&first));
            missing = missing.or((counts && entry.index > applied.index).then_some(entry.index));
        }
    }
    Ok(missing)
}

fn first_index(name: &str) -> Option<u64> {
    let (_, index) = name.strip_suffix(".wal")?.split_once('-')?;
    u64::from_str_radix(index, 16).ok()
}

struct WalEntry {
    index: u64,
    /// The first byte of the request; `None` for a change of members and for the empty entry of a new leader.
    request: Option<u8>,
}

/// The fields of a record or an entry that matter.
#[derive(Default)]
struct WalMessage {
    kind: u64,
    index: u64,
    /// The place of the data in the file.
    data: Range<u64>,
}

struct WalReader<'a> {
    file: &'a dyn File,
    path: &'a Path,
    len: u64,
    window: Vec<u8>,
    window_at: u64,
    /// The offset of the next byte.
    at: u64,
}

impl WalReader<'_> {
    fn next_entry(&mut self) -> Result<Option<WalEntry>, Error> {
        while self.at < self.len {
            let mut head = [0; 8];
            for byte in &mut head {
                *byte = self.byte(self.len)?;
            }
            let head = u64::from_le_bytes(head);
            if head == 0 {
                break;
            }
            let place = self.skip(head & (u64::MAX >> 8), self.len)?;
            let next = place.end + (head >> 56 & 7);
            let record = self.message(place)?;
            if !RECORD_KINDS.contains(&record.kind) {
                return Err(self.damage("a record of an unknown kind"));
            }
            let entry = (record.kind == ENTRY).then(|| self.entry(record.data)).transpose()?;
            self.at = next;
            if entry.is_some() {
                return Ok(entry);
            }
        }
        Ok(None)
    }

    fn entry(&mut self, place: Range<u64>) -> Result<WalEntry, Error> {
        let WalMessage { kind, index, data } = self.message(place)?;
        if index == 0 {
            return Err(self.damage("an entry without an index"));
        }
        self.at = data.start;
        let request = (kind == REQUEST && !data.is_empty()).then(|| self.byte(data.end)).transpose()?;
        Ok(WalEntry { index, request })
    }

    fn message(&mut self, Range { start, end }: Range<u64>) -> Result<WalMessage, Error> {
        let mut message = WalMessage::default();
        self.at = start;
        while self.at < end {
            let tag = self.varint(end)?;
            match (tag >> 3, tag & 7) {
                (1, 0) => message.kind = self.varint(end)?,
                (3, 0) => message.index = self.varint(end)?,
                (2.., 0) => _ = self.varint(end)?,
                (3 | 4, 2) => message.data = self.varint(end).and_then(|len| self.skip(len, end))?,
                _ => return Err(self.damage("an unknown field")),
            }
        }
        Ok(message)
    }

    fn varint(&mut self, end: u64) -> Result<u64, Error> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte(end)?;
            number |= u64::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(self.damage("a number without an end"))
    }

    /// Passes `len` bytes that must lie before `end`, and returns their place.
    fn skip(&mut self, len: u64, end: u64) -> Result<Range<u64>, Error> {
        let start = self.at;
        let behind = start.checked_add(len).filter(|behind| *behind <= end);
        self.at = behind.ok_or_else(|| self.damage("a record is cut short"))?;
        Ok(start..self.at)
    }

    fn byte(&mut self, end: u64) -> Result<u8, Error> {
        let at = self.skip(1, end)?.start;
        loop {
            let within = at.checked_sub(self.window_at).and_then(|within| usize::try_from(within).ok());
            if let Some(byte) = within.and_then(|within| self.window.get(within)) {
                return Ok(*byte);
            }
            self.window.resize(usize::try_from(WINDOW_BYTES.min(self.len - at)).unwrap_or(1), 0);
            self.window_at = at;
            let read = self.file.read_at(at, &mut self.window);
            read.map_err(|error| Error::io(format!("reading {}", self.path.display()), &error))?;
        }
    }

    fn damage(&self, reason: &str) -> Error {
        Error::corrupt(format!("{} at offset {}", self.path.display(), self.at), reason)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation, reason = "tests")]
mod tests {
    use super::*;
    use crate::fs::SimFs;
    use crate::fs::sim::Prng;
    use crate::snapshot::etcd::protobuf::{push_bytes, push_number};

    fn frame(out: &mut Vec<u8>, kind: i64, data: &[u8]) {
        let mut record = Vec::new();
        push_number(&mut record, 1, kind);
        push_number(&mut record, 2, 0xFEDC_BA98);
        push_bytes(&mut record, 3, data);
        let padding = (record.len().next_multiple_of(8) - record.len()) as u64;
        out.extend((record.len() as u64 | if padding == 0 { 0 } else { (0x80 | padding) << 56 }).to_le_bytes());
        out.extend(record);
        out.resize(out.len().next_multiple_of(8), 0);
    }

    type Files = Vec<(usize, Vec<u8>)>;

    /// The files of a random log with their first indexes, and the first byte of the request at each index from 1 on.
    fn random_log(rng: &mut Prng) -> (Files, Vec<Option<u8>>) {
        let mut files = vec![(0, Vec::new())];
        let mut requests = Vec::new();
        for _ in 0..rng.below(30) {
            if rng.chance(15) {
                requests.truncate(requests.len().saturating_sub(rng.below(4) as usize));
            }
            let kind = i64::from(rng.chance(15));
            let len = if rng.chance(2) { 100_000 } else { [0, 1, 9, 300][rng.below(4) as usize] };
            let data = vec![[0x08, 0x22, 0x2A, 0x32, 0x42][rng.below(5) as usize]; len];
            requests.push(data.first().copied().filter(|_| kind == 0));
            let mut entry = Vec::new();
            push_number(&mut entry, 1, kind);
            push_number(&mut entry, 2, 7);
            push_number(&mut entry, 3, requests.len() as i64);
            push_bytes(&mut entry, 4, &data);
            let file = &mut files.last_mut().unwrap().1;
            frame(file, 2, &entry);
            frame(file, [1, 3, 4, 5][rng.below(4) as usize], &data);
            if rng.chance(15) {
                files.push((requests.len() + 1, Vec::new()));
            }
        }
        files.last_mut().unwrap().1.extend(vec![0; 64 * rng.below(2) as usize]);
        (files, requests)
    }

    fn read(files: &[(usize, Vec<u8>)], applied: AppliedEntries) -> Result<Option<u64>, Error> {
        let disk = SimFs::new();
        let dir = Path::new("/wal");
        disk.create_dir(dir).unwrap();
        for (sequence, (first, bytes)) in files.iter().enumerate() {
            let path = dir.join(format!("{sequence:016x}-{first:016x}.wal"));
            disk.open(&path, OpenMode::CreateNew).unwrap().write_at(0, bytes).unwrap();
        }
        first_missing(&disk, dir, applied)
    }

    #[test]
    fn the_first_request_that_the_file_lacks_is_found() {
        let mut lacking = 0;
        for seed in 0..400 {
            let mut rng = Prng::new(seed);
            let (files, requests) = random_log(&mut rng);
            let applied = AppliedEntries { index: rng.below(requests.len() as u64 + 2), counts_all: rng.chance(50) };
            let counts = |first: u8| applied.counts_all || ![0x08, 0x42].contains(&first);
            let mut later = (applied.index + 1)..=requests.len() as u64;
            let expected = later.find(|index| requests[*index as usize - 1].is_some_and(counts));
            assert_eq!(read(&files, applied), Ok(expected), "seed {seed}");
            lacking += u32::from(expected.is_some());
        }
        assert!((100..350).contains(&lacking), "{lacking}");
    }

    #[test]
    fn a_damaged_log_gives_an_answer_or_names_the_place() {
        let mut refused = 0;
        for seed in 0..1000 {
            let mut rng = Prng::new(seed);
            let (mut files, _) = random_log(&mut rng);
            let bytes = &mut files[0].1;
            let at = rng.below(bytes.len().min(2000) as u64) as usize;
            match rng.below(3) {
                0 => bytes.truncate(at),
                1 => bytes.iter_mut().skip(at).take(12).for_each(|byte| *byte = 0xFF),
                _ => bytes.iter_mut().skip(at).take(4).for_each(|byte| *byte = rng.next_u64() as u8),
            }
            if let Err(error) = read(&files, AppliedEntries::default()) {
                assert!(error.to_string().contains(".wal at offset"), "seed {seed}: {error}");
                refused += 1;
            }
        }
        assert!(refused > 300, "{refused}");
    }
}
