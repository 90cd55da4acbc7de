//! Buffered sequential reading of a segment.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::fs::File;
use crate::model::error::Error;
use crate::wal::frame::{self, FrameHead};
use crate::wal::local::sectors::{BLOCK, BLOCK_BYTES, Layout, SECTOR, SECTOR_BYTES, SectorKind};
use crate::wal::local::segment::{Header, Segment, error_at};

/// How much is read at once.
const CHUNK: usize = 256 * 1024;
/// The most physical sectors that power cuts, including cuts during recovery, can leave unreadable. More indicate a
/// failing disk.
const UNREADABLE_MAX: usize = 8;
/// The fill byte for an unreadable sector. The WAL never writes such a sector.
const UNREADABLE: u8 = 0xff;

/// A view of a file that moves forward.
#[derive(Debug)]
pub(super) struct ReadBuffer {
    file: Arc<dyn File>,
    path: PathBuf,
    pub(super) layout: Layout,
    /// The file's length, rounded down to whole sectors.
    pub(super) len: u64,
    start: u64,
    buffer: Vec<u8>,
    pub(super) bytes_read: u64,
    /// The physical sectors that cannot be read, and why.
    unreadable: BTreeMap<u64, String>,
}

/// A frame found, verified.
#[derive(Debug)]
pub(super) struct FoundFrame {
    pub(super) head: FrameHead,
    pub(super) bytes: Vec<u8>,
    /// Where the next frame begins.
    pub(super) next: u64,
}

impl ReadBuffer {
    /// A view of a segment's frames.
    pub(super) fn of(segment: &Segment) -> Result<ReadBuffer, Error> {
        ReadBuffer::new(segment.file.clone(), &segment.path, segment.header.layout)
    }

    pub(super) fn new(file: Arc<dyn File>, path: &Path, layout: Layout) -> Result<ReadBuffer, Error> {
        let len = file.len().map_err(|error| error_at("measuring", path, &error))?;
        let len = len - len % SECTOR_BYTES;
        Ok(ReadBuffer {
            file,
            path: path.to_owned(),
            layout,
            len,
            start: 0,
            buffer: Vec::new(),
            bytes_read: 0,
            unreadable: BTreeMap::new(),
        })
    }

    /// The bytes at `offset`; `None` if they extend past the end of the file.
    pub(super) fn get(&mut self, offset: u64, len: usize) -> Result<Option<&[u8]>, Error> {
        if offset.checked_add(len as u64).is_none_or(|end| end > self.len) {
            return Ok(None);
        }
        let contains =
            |start: u64, buffer: &[u8]| start <= offset && offset + len as u64 <= start + buffer.len() as u64;
        if !contains(self.start, &self.buffer) {
            self.fill(offset, len)?;
        }
        let from = usize::try_from(offset - self.start).unwrap_or(usize::MAX);
        Ok(self.buffer.get(from..).and_then(|rest| rest.get(..len)))
    }

    fn fill(&mut self, offset: u64, len: usize) -> Result<(), Error> {
        let left = usize::try_from(self.len - offset).unwrap_or(usize::MAX);
        self.buffer.resize(left.min(len.max(CHUNK)), 0);
        self.start = offset;
        let mut read = self.file.read_at(offset, &mut self.buffer);
        self.bytes_read += self.buffer.len() as u64;
        if read.is_err() && self.layout.unit_bytes() == BLOCK {
            read = self.read_apart(offset);
        }
        if let Err(error) = read {
            self.buffer.clear();
            return Err(error_at("reading", &self.path, &error));
        }
        Ok(())
    }

    /// Reads physical sectors one by one and skips the unreadable ones.
    fn read_apart(&mut self, offset: u64) -> io::Result<()> {
        let mut at = offset;
        let mut rest = self.buffer.as_mut_slice();
        while !rest.is_empty() {
            let left = usize::try_from(BLOCK_BYTES - at % BLOCK_BYTES).unwrap_or(BLOCK);
            let (now, later) = rest.split_at_mut(left.min(rest.len()));
            if let Err(error) = read_surely(&*self.file, self.len, at, now)? {
                self.unreadable.insert(at / BLOCK_BYTES, error.to_string());
                if self.unreadable.len() > UNREADABLE_MAX {
                    return Err(error);
                }
                now.fill(UNREADABLE);
            }
            at += now.len() as u64;
            rest = later;
        }
        Ok(())
    }

    /// True if a physical sector starts at `offset` and is corrupt throughout, as after a power cut during its write.
    pub(super) fn is_lost(&mut self, offset: u64) -> Result<bool, Error> {
        let layout = self.layout;
        if layout.unit_bytes() != BLOCK || !offset.is_multiple_of(BLOCK_BYTES) {
            return Ok(false);
        }
        let block = self.get(offset, BLOCK)?;
        Ok(block.is_some_and(|block| block.chunks(SECTOR).all(|sector| layout.kind(sector) == SectorKind::Corrupt)))
    }

    /// The header of the frame at `offset`, or the reason why it is invalid.
    pub(super) fn head(&mut self, offset: u64) -> Result<Result<FrameHead, String>, Error> {
        let layout = self.layout;
        let Some(sector) = self.get(offset, SECTOR)? else { return Ok(Err("the segment ends here".to_owned())) };
        let head = frame::decode_head(layout.data(sector));
        Ok(head.map_err(|reason| self.reason(offset, SECTOR, reason)))
    }

    /// The reason why a range is invalid: the disk's read error if there was one, otherwise `appearance`.
    fn reason(&self, offset: u64, len: usize, appearance: String) -> String {
        let blocks = offset / BLOCK_BYTES..(offset + len as u64).div_ceil(BLOCK_BYTES);
        let said = self.unreadable.range(blocks).next();
        said.map_or(appearance, |(block, error)| format!("offset {} cannot be read: {error}", block * BLOCK_BYTES))
    }

    /// The frame at `offset`, or the reason why it is invalid.
    pub(super) fn frame(&mut self, offset: u64) -> Result<Result<FoundFrame, String>, Error> {
        let head = match self.head(offset)? {
            Ok(head) => head,
            Err(reason) => return Ok(Err(reason)),
        };
        let layout = self.layout;
        let length = layout.stretch(head.len);
        let Some(sectors) = self.get(offset, length)? else {
            return Ok(Err(format!("a frame of {} bytes does not fit into the segment", head.len)));
        };
        let checked = layout.gather(sectors, head.len).and_then(|bytes| Ok((frame::verify(&bytes)?, bytes)));
        let checked = checked.map(|(head, bytes)| FoundFrame { head, bytes, next: offset + length as u64 });
        Ok(checked.map_err(|reason| self.reason(offset, length, reason)))
    }

    /// The offset of the first sector that is neither blank nor a partial write of this header.
    pub(super) fn written_beside(&mut self, header: &Header) -> Result<Option<u64>, Error> {
        if self.is_lost(0)? {
            return self.first_written(BLOCK_BYTES);
        }
        let is_torn = self.get(0, SECTOR)?.is_none_or(|sector| header.may_have_left(sector));
        self.first_written(if is_torn { SECTOR_BYTES } else { 0 })
    }

    /// The offset of the first sector from `offset` on that is not blank.
    pub(super) fn first_written(&mut self, offset: u64) -> Result<Option<u64>, Error> {
        let layout = self.layout;
        let mut at = offset;
        while let Some(sector) = self.get(at, SECTOR)? {
            if layout.kind(sector) != SectorKind::Blank {
                return Ok(Some(at));
            }
            at += SECTOR_BYTES;
        }
        Ok(None)
    }
}

/// Reads a physical sector of a file of `len` bytes. The sector counts as unreadable (the inner error) only if the disk
/// reads another sector of the file and then fails on this one again. A disk that is briefly unavailable has lost
/// nothing, so its frames must not be cut off.
fn read_surely(file: &dyn File, len: u64, at: u64, buffer: &mut [u8]) -> io::Result<io::Result<()>> {
    let Err(error) = file.read_at(at, buffer) else { return Ok(Ok(())) };
    let mut other = [0; SECTOR];
    let others = [0, len.saturating_sub(BLOCK_BYTES)].into_iter();
    let mut answers = others.filter(|other| other / BLOCK_BYTES != at / BLOCK_BYTES);
    if answers.any(|offset| file.read_at(offset, &mut other).is_ok() && file.is_on_disk(offset, &other)) {
        Ok(file.read_at(at, buffer))
    } else {
        Err(error)
    }
}
