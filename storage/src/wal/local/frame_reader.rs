//! Reads the frames of one segment while the WAL goes on appending.

use std::path::PathBuf;

use bytes::Bytes;

use crate::model::error::Error;
use crate::model::types::{Position, WalId};
use crate::wal::StoredFrame;
use crate::wal::local::read_buffer::ReadBuffer;
use crate::wal::local::recover::file_location;
use crate::wal::local::segment::{FRAMES_AT, Segment};

/// A reader that moves forward through one segment. It holds no lock, so the WAL may trim and reuse the segment: reads
/// then fail with `Corrupt`.
#[derive(Debug)]
pub struct FrameReader {
    buffer: ReadBuffer,
    path: PathBuf,
    wal: WalId,
    next: Position,
    offset: u64,
    /// The first position that the segment lacked when the reader was made.
    end: Position,
}

impl FrameReader {
    pub(super) fn of(segment: &Segment, wal: WalId, end: Position) -> Result<FrameReader, Error> {
        let path = segment.path.clone();
        Ok(FrameReader {
            buffer: ReadBuffer::of(segment)?,
            path,
            wal,
            next: segment.header.first,
            offset: FRAMES_AT,
            end,
        })
    }

    /// True if [`FrameReader::read`] can still get to this position.
    pub fn reaches(&self, position: Position) -> bool {
        (self.next..self.end).contains(&position)
    }

    /// Errors: `Corrupt`, `Io`.
    ///
    /// # Panics
    /// Unless the reader [reaches](FrameReader::reaches) the position.
    pub fn read(&mut self, position: Position) -> Result<StoredFrame, Error> {
        assert!(self.reaches(position), "{position} is outside {}..{}", self.next, self.end);

        while self.next < position {
            let head = self.buffer.head(self.offset)?.map_err(|reason| self.corruption(reason))?;
            self.offset += self.buffer.layout.stretch(head.len) as u64;
            self.next = self.next.next();
        }

        let found = self.buffer.frame(self.offset)?.map_err(|reason| self.corruption(reason))?;
        if (found.head.wal, found.head.position) != (self.wal, position) {
            return Err(self.corruption(format!("frame {}, expected {position}", found.head.position)));
        }
        self.offset = found.next;
        self.next = position.next();
        Ok(StoredFrame { position, bytes: Bytes::from(found.bytes) })
    }

    fn corruption(&self, reason: String) -> Error {
        Error::corrupt(file_location(&self.path, self.offset), reason)
    }
}
