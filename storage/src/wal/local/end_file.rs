//! The record of how far a WAL has reached, in a file beside its folder.
//!
//! A segment whose end was zeroed looks as if those frames were never written, and a WAL without its newest segment
//! looks whole. The record tells such a WAL from a short one. It names only what is durable already, so a power cut
//! cannot leave it ahead of the WAL.
//!
//! The file has two slots, at the offsets 0 and 4096. Each write goes to the older slot, so a torn write leaves the
//! newer one.
//!
//! ```text
//! offset  size  slot
//!      0     8  magic "SPWALEND"
//!      8     4  format, little-endian as every number here
//!     12     8  WAL id
//!     20     8  the position after the last durable frame
//!     28     8  the first position of the newest segment
//!     36     8  a revision that the store had reached
//!     44     4  CRC-32 of bytes 0 to 44
//! ```

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::fs::{File, FileSystem, OpenMode};
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::types::{Position, Revision, WalId};
use crate::wal::local::refusal::is_refusal;
use crate::wal::local::segment::error_at;

const MAGIC: [u8; 8] = *b"SPWALEND";
/// A release with another format also raises that of the identity.
const FORMAT: u32 = 1;
const SLOT_LEN: usize = 48;
/// The slots share no physical sector.
const SLOT_DISTANCE: usize = 4096;
const FILE_LEN: usize = SLOT_DISTANCE + SLOT_LEN;

/// How far a WAL has reached at least. No field ever falls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WalEnd {
    /// The position after the last durable frame.
    pub(crate) end: Position,
    /// The first position of the newest segment.
    pub(crate) segment: Position,
    pub(crate) revision: Revision,
}

impl WalEnd {
    /// Errors: `Corrupt` if the file is missing or has no intact slot; `Io`.
    pub(crate) fn read(fs: &dyn FileSystem, path: &Path, wal: WalId) -> Result<WalEnd, Error> {
        let unknown =
            |why| Error::corrupt(path.display().to_string(), format!("{why}, so the WAL may have lost its end"));
        match fs.open(path, OpenMode::Read).and_then(|file| read_slots(&*file, wal)) {
            Ok(slots) => slots.into_iter().max().flatten().ok_or_else(|| unknown("it has no intact record")),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(unknown("the file is missing")),
            Err(error) => Err(error_at("reading", path, &error)),
        }
    }

    /// The content of a new file.
    pub(crate) fn file_bytes(self, wal: WalId) -> Vec<u8> {
        let mut bytes = self.encode(wal);
        bytes.resize(SLOT_DISTANCE, 0);
        bytes.extend(self.encode(wal));
        bytes
    }

    fn encode(self, wal: WalId) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend(FORMAT.to_le_bytes());
        bytes.extend([wal.0, self.end.0, self.segment.0].into_iter().flat_map(u64::to_le_bytes));
        bytes.extend(self.revision.0.to_le_bytes());
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    fn decode(slot: &[u8], wal: WalId) -> Option<WalEnd> {
        let mut fields = Fields::new("the end of a log", slot.get(20..)?);
        let end = Position(fields.le_u64().ok()?);
        let segment = Position(fields.le_u64().ok()?);
        let found = WalEnd { end, segment, revision: Revision(fields.le_i64().ok()?) };
        (found.encode(wal) == slot).then_some(found)
    }
}

fn read_slots(file: &dyn File, wal: WalId) -> io::Result<[Option<WalEnd>; 2]> {
    let read = |offset: usize| {
        let mut slot = [0; SLOT_LEN];
        match file.read_at(offset as u64, &mut slot) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
            read => read.map(|()| WalEnd::decode(&slot, wal)),
        }
    };
    Ok([read(0)?, read(SLOT_DISTANCE)?])
}

/// The writer of the record.
#[derive(Debug)]
pub(crate) struct EndFile {
    path: PathBuf,
    wal: WalId,
    file: Arc<dyn File>,
    newest: WalEnd,
    /// The offset of the older slot.
    next_offset: usize,
    /// False until this process has synced: the previous one may have died before its sync.
    is_durable: bool,
}

impl EndFile {
    pub(crate) fn open(fs: &dyn FileSystem, path: &Path, wal: WalId) -> Result<EndFile, Error> {
        let failure = |error| error_at("opening", path, &error);
        let file = fs.open(path, OpenMode::ReadWrite).map_err(failure)?;
        let [first, second] = read_slots(&*file, wal).map_err(failure)?;

        let next_offset = if first <= second { 0 } else { SLOT_DISTANCE };
        let newest = first.max(second).unwrap_or_default();
        Ok(EndFile { path: path.to_owned(), wal, file, newest, next_offset, is_durable: false })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// False if the file has left its name, or lost the record. True if that cannot be known.
    pub(crate) fn is_in_place(&self) -> bool {
        let has_name = self.file.len_at(&self.path).ok().is_none_or(|len| len == Some(FILE_LEN as u64));
        let slots = read_slots(&*self.file, self.wal).ok();
        has_name && slots.is_none_or(|[first, second]| first.max(second) >= Some(self.newest))
    }

    /// What a file in place of a lost one must contain.
    pub(crate) fn file_bytes(&self) -> Vec<u8> {
        self.newest.file_bytes(self.wal)
    }

    /// Raises the record durably. A full or read-only disk leaves it behind, which is safe. Errors: `Io`.
    pub(super) fn raise(&mut self, to: WalEnd) -> Result<(), Error> {
        let raised = WalEnd {
            end: to.end.max(self.newest.end),
            segment: to.segment.max(self.newest.segment),
            revision: to.revision.max(self.newest.revision),
        };
        if raised == self.newest {
            return Ok(());
        }

        match self.write(raised) {
            Err(error) if is_refusal(&error) => Ok(()),
            written => written.map_err(|error| error_at("writing", &self.path, &error)),
        }
    }

    fn write(&mut self, record: WalEnd) -> io::Result<()> {
        if !self.is_durable {
            self.file.sync()?;
            self.is_durable = true;
        }

        self.file.write_at(self.next_offset as u64, &record.encode(self.wal))?;
        self.file.sync()?;

        self.newest = record;
        self.next_offset = SLOT_DISTANCE - self.next_offset;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORD: WalEnd = WalEnd { end: Position(0x0304), segment: Position(0x0102), revision: Revision(0x0506) };

    #[test]
    fn the_bytes_of_a_slot_are_fixed() {
        let bytes = RECORD.encode(WalId(7));
        let text: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let body = "535057414c454e44010000000700000000000000040300000000000002010000000000000605000000000000";
        assert!(text.starts_with(body) && bytes.len() == SLOT_LEN, "{text}");
        assert_eq!(WalEnd::decode(&bytes, WalId(7)), Some(RECORD));
    }

    #[test]
    fn no_shorter_prefix_no_flipped_bit_and_no_other_log_passes() {
        let bytes = RECORD.encode(WalId(7));
        assert_eq!(WalEnd::decode(&bytes, WalId(8)), None);
        for len in 0..bytes.len() {
            assert_eq!(WalEnd::decode(bytes.split_at(len).0, WalId(7)), None);
        }
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped.iter_mut().skip(bit / 8).take(1).for_each(|byte| *byte ^= 1 << (bit % 8));
            assert_eq!(WalEnd::decode(&flipped, WalId(7)), None, "bit {bit}");
        }
    }
}
