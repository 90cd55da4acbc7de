//! The write-ahead log (WAL): makes frames durable, and reads them back.
//!
//! A *frame* (`frame.rs`) is a batch of commands with one position in the WAL. `Wal::append` returns after the frame's
//! fsync, so from then on the frame survives a crash. The WAL never interprets a command.
//!
//! `local/` is a single node's WAL: a folder of *segment* files. `local/append.rs` writes a frame, and
//! `local/growth.rs` sizes segments by the load. Once a flush has covered a segment, the WAL reuses or deletes it, or
//! keeps it as a *value file* if the database file points to large values in it. A cluster implements `Wal` with Raft's
//! log, and `memory/` is a WAL for tests.
//!
//! # After a crash
//!
//! Opening a directory replays the frames after the position of the database file.
//!
//! | the start finds | and |
//! |---|---|
//! | a torn last frame | cuts it off: no caller had a reply for it |
//! | corruption only in frames that are flushed already | reports it, and goes on (`local/skip_corruption.rs`) |
//! | other corruption | refuses to start |
//! | a WAL that ends before its recorded end (`local/end_file.rs`) | refuses to start |
//!
//! Repairs wait in memory until the replay has succeeded (`fs/deferred.rs`), so a refused start repairs nothing.
//! `docs/design/durability.md` lists every case.
//!
//! While the keyspace is open, its *monitor* thread (`keyspace/lifecycle/monitor.rs`) records the WAL's end, and checks
//! for deleted files. The WAL repairs itself (`local/repair.rs`). Without its directory the keyspace fails, but stays
//! readable.

use std::sync::Arc;

use bytes::Bytes;

use crate::memtable::rows::ValueLocation;
use crate::model::error::Error;
use crate::model::types::{Digest, Position, WalId};
use crate::wal::frame::FrameBuffer;

mod colleagues;
pub mod frame;
mod local;
mod memory;
#[cfg(test)]
mod tests;

pub(crate) use colleagues::TERM_WRITER;
pub use colleagues::{Colleagues, LogVersion, ReadIndex, Standing};
pub use local::spare_descriptors::keep_value_files_open;
pub use local::{DirectoryLoss, WalRefusal};
pub(crate) use local::{
    EndFile, FrameMark, LONG, MIXED_COPIES, Naming, OpenFiles, SETTLE_INTERVAL, SegmentPin, ValueFiles, ValuePointer,
    ValueReader, WalCorruption, WalEnd, WalScrub,
};
pub use local::{FrameReader, Held, LocalWal, Recovery};
pub use memory::{MemoryWal, Trick};

/// Bytes of frames that are read from a WAL at once.
pub(crate) const READ_BYTES: usize = 4 << 20;

/// Iterates over the frames from `from` to `to`, inclusive. Errors: as `Wal::read`; an error ends the iteration.
pub(crate) fn frames(
    wal: &mut dyn Wal,
    from: Position,
    to: Position,
) -> impl Iterator<Item = Result<StoredFrame, Error>> {
    let mut next = from;
    let mut read = Vec::new().into_iter();
    let mut failed = false;
    std::iter::from_fn(move || {
        if read.as_slice().is_empty() && next <= to && !failed {
            match wal.read(next, READ_BYTES) {
                Ok(frames) => read = frames.into_iter(),
                Err(error) => {
                    failed = true;
                    return Some(Err(error));
                }
            }
        }
        let frame = read.next().filter(|frame: &StoredFrame| frame.position <= to)?;
        next = frame.position.next();
        Some(Ok(frame))
    })
}

/// Why a frame was not appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AppendError {
    /// The answer was lost: the frame may or may not be in the WAL.
    Unknown,
    /// No space; nothing was written.
    Full,
    /// The frame exceeds the WAL's limit; nothing was written.
    TooLarge {
        /// The frame's size in bytes.
        size: usize,
        /// The largest size allowed.
        limit: usize,
    },
    /// The WAL has failed permanently.
    Final(Error),
}

/// A frame as the WAL stores it: all of its bytes, header to checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredFrame {
    /// Its position in the WAL.
    pub position: Position,
    /// Its bytes, the checksums verified.
    pub bytes: Bytes,
}

/// The location of a frame in a segment that can become a value file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FramePlace {
    /// The location of its first byte.
    pub(crate) start: ValueLocation,
    /// The length of the segment's file.
    pub(crate) segment_len: u64,
    /// The size of the write that contained the frame. On a member, one write may contain several frames.
    pub(crate) write_len: usize,
}

impl FramePlace {
    /// The location of an inner frame that begins `offset` bytes into this one.
    #[must_use]
    pub fn inner(self, offset: usize) -> FramePlace {
        FramePlace { start: ValueLocation { offset: self.start.offset + offset as u64, ..self.start }, ..self }
    }
}

/// A durable sequence of frames. The interface does not assume that the WAL is on this machine.
pub trait Wal: Send {
    /// Which WAL this is.
    fn id(&self) -> WalId;
    /// The lowest position that can be read; equals `end` for an empty WAL.
    fn first(&self) -> Position;
    /// A starting point for recomputing the digest chain: a position, and the digest of all frames before it.
    ///
    /// It is the nearest position at or below `position` whose digest the WAL knows without reading frames, or else
    /// `first`.
    fn digest_near(&self, position: Position) -> Option<(Position, Digest)>;
    /// The position that the next frame gets, as far as known.
    fn end(&self) -> Position;
    /// Stamps the frame with the WAL's id and its position, appends it and makes it durable. The buffer keeps the
    /// stamp. `digest` is the chain's value before the frame, for the header of a new segment.
    fn append(&mut self, frame: &mut FrameBuffer, digest: Digest) -> Result<Position, AppendError>;
    /// Appends a frame that is larger than [`frame::MAX_FRAME_LEN`]. A WAL without support for that returns `TooLarge`.
    fn append_large(&mut self, frame: &mut FrameBuffer, _digest: Digest) -> Result<Position, AppendError> {
        Err(AppendError::TooLarge { size: frame.len(), limit: frame::MAX_FRAME_LEN })
    }
    /// The location of the last appended frame, if its large values may stay there after a flush. With `None`, the
    /// flush copies them. Only the WAL that a keyspace opens in its own directory keeps value files.
    fn last_appended(&self) -> Option<FramePlace> {
        None
    }
    /// Like `last_appended`, for a frame that `read` has returned. Only a shared log whose records were opened by
    /// `MemberDirectory::open_records` knows that location.
    fn place_of(&self, _position: Position) -> Option<FramePlace> {
        None
    }
    /// Reads the frames from `from` on, in order, up to about `max_bytes` in total. Returns at least one frame unless
    /// `from` is at or beyond the end. Errors: `WalMismatch` below `first`.
    fn read(&mut self, from: Position, max_bytes: usize) -> Result<Vec<StoredFrame>, Error>;
    /// Discards the oldest segment if all its frames are below `below`. Returns true if the next one can be discarded
    /// too. Each call handles one segment, because that blocks appends for some milliseconds.
    fn trim(&mut self, below: Position) -> Result<bool, Error>;
    /// Frees some of the disk space that the WAL keeps only for speed; frames below `below` are no longer needed.
    /// Returns true if more may be freed. `digest` is the chain's final value, for the header of a new segment.
    fn release(&mut self, below: Position, digest: Digest) -> Result<bool, Error> {
        let _ = (below, digest);
        Ok(false)
    }
    /// Begins to remove every file that has ever contained a frame below `below`. No such file is reused, and `trim`
    /// deletes each once its frames are no longer needed.
    ///
    /// Call this repeatedly, until it returns true: then no such file is left. `digest` is the chain's final value.
    /// Errors: `NoSpace`; `Io`, also from a WAL that cannot be erased.
    fn erase(&mut self, below: Position, digest: Digest) -> Result<bool, Error> {
        let _ = (below, digest);
        Err(Error::other_io("erasing the log", "this kind of log cannot be erased"))
    }
    /// After the system has refused a write or a new segment, tries to create a segment, if a retry is due. `digest` is
    /// as for `append`.
    fn retry_refused(&mut self, digest: Digest) -> Result<(), Error> {
        let _ = digest;
        Ok(())
    }
    /// The WAL's size on disk.
    fn size_bytes(&self) -> u64;
    /// The other members, if the log is shared.
    fn colleagues(&self) -> Option<Arc<dyn Colleagues>> {
        None
    }
    /// The size on disk of a frame of `len` bytes.
    fn frame_bytes(&self, len: usize) -> usize {
        len.next_multiple_of(512)
    }
}
