//! Raft's records, as the payloads of frames in a `LocalWal`.
//!
//! A frame is written atomically, and its last record is Raft's hard state. Conflicting entries are never truncated
//! from the files. Instead, a later record with an entry at index N supersedes all earlier entries from N on.

use bytes::Bytes;
use raft::prelude::{Entry, EntryType};
use serde::{Deserialize, Serialize};
use storage::wal::frame::{Frame, FrameBuffer, FrameHeader, MAX_FRAME_LEN};
use storage::wal::{AppendError, FramePlace, LocalWal, StoredFrame, Wal};
use storage::{Digest, Error, Position};

use crate::encoding::{decode, encode};
use crate::table::MemberTable;

/// The newest record format that this release reads. A record's `kind` field holds the oldest format that can express
/// the record, so an older release refuses only the records that it does not know.
const FORMAT: u8 = 2;
/// The approximate number of bytes that one call of `RecordLog::read` reads.
const READ_BYTES: usize = 1 << 20;
/// The bytes that ordinary writes leave free in the last WAL segment. Old segments can be deleted only after a
/// `RaftRecord::Point` has recorded the trim, so that record must fit even on a full disk.
const RESERVE_BYTES: usize = 4096;
pub(crate) const LOCATION: &str = "the log of this member";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RaftRecord {
    Entry(LogEntry),
    Hard(HardRecord),
    /// Marks the entries up to the `LogPoint` as trimmed. The later entries are kept if the `bool` is true, and
    /// discarded if it is false.
    Point(LogPoint, bool),
    /// `true` records that this member's data differs from that of a quorum of members, so a snapshot must replace its
    /// database file. A later `false` clears that mark.
    Outvoted(bool),
}

impl RaftRecord {
    fn entry(&self) -> Option<&LogEntry> {
        if let RaftRecord::Entry(entry) = self { Some(entry) } else { None }
    }

    pub(crate) fn into_entry(self) -> Option<LogEntry> {
        if let RaftRecord::Entry(entry) = self { Some(entry) } else { None }
    }

    pub(crate) fn format(&self) -> u8 {
        match self {
            RaftRecord::Entry(_) | RaftRecord::Hard(_) | RaftRecord::Point(..) => 1,
            RaftRecord::Outvoted(_) => 2,
        }
    }
}

/// Whether a write must leave `RESERVE_BYTES` free in the WAL (`Kept`), or may use that space (`Used`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reserve {
    Kept,
    Used,
}

/// A Raft log entry. Its content is a batch of keyspace writes (encoded as a WAL frame), or a `MemberTable` for a
/// membership change. It is empty in the entry with which a new leader begins its term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogEntry {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) is_table: bool,
    /// This field must stay last: `RecordLog::write` finds its offset by counting back from the record's end.
    pub(crate) content: Bytes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HardRecord {
    pub(crate) term: u64,
    pub(crate) vote: u64,
    /// The Raft commit index. It may be stale, because a change of this field alone is persisted only when the log is
    /// idle.
    pub(crate) commit: u64,
    pub(crate) starts: u64,
}

/// The metadata of a Raft snapshot: a committed log index, with the term and the membership at that index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPoint {
    /// The Raft log index.
    pub index: u64,
    /// The term of the entry at `index`.
    pub term: u64,
    /// The cluster's membership at `index`.
    pub table: MemberTable,
}

impl LogEntry {
    pub(crate) fn table(&self) -> Result<Option<MemberTable>, Error> {
        self.is_table.then(|| decode("a table of members", &self.content)).transpose()
    }
}

/// Puts an encoded `MemberTable` into the `context` of a conf change entry, not into its `data`. raft-rs decodes `data`
/// with `protobuf` 2.28, which security scanners flag, so that crate must not parse bytes from the network.
impl From<LogEntry> for Entry {
    fn from(LogEntry { index, term, is_table, content }: LogEntry) -> Entry {
        match is_table {
            true => Entry { index, term, entry_type: EntryType::EntryConfChange, context: content, ..Entry::default() },
            false => Entry { index, term, data: content, ..Entry::default() },
        }
    }
}

impl From<Entry> for LogEntry {
    fn from(entry: Entry) -> LogEntry {
        let is_table = entry.entry_type == EntryType::EntryConfChange;
        LogEntry {
            index: entry.index,
            term: entry.term,
            is_table,
            content: if is_table { entry.context } else { entry.data },
        }
    }
}

/// The location of a WAL frame that `RecordLog::write` has written and fsynced.
#[derive(Debug)]
pub(crate) struct WrittenFrame {
    pub(crate) position: Position,
    /// For each record of the frame, where its entry's content lies in the WAL segments, so that a flush can refer to
    /// large values there. `None` if the record is not an entry, or if the flush must copy the values instead.
    pub(crate) contents: Vec<Option<FramePlace>>,
}

/// The WAL that stores Raft's records.
#[derive(Debug)]
pub(crate) struct RecordLog {
    pub(crate) log: LocalWal,
    digest: Digest,
    /// The size in bytes of the last frame that `write` refused because the disk was full.
    refused_bytes: usize,
}

impl RecordLog {
    pub(crate) fn new(log: LocalWal) -> RecordLog {
        RecordLog { digest: log.recovery().digest, log, refused_bytes: 0 }
    }

    /// Writes and fsyncs one frame. After `NoSpace`, no part of the frame is written.
    pub(crate) fn write(&mut self, records: &[RaftRecord], reserve: Reserve) -> Result<WrittenFrame, Error> {
        let mut frame = FrameBuffer::new(&FrameHeader::of_term(0));
        let mut offsets = Vec::with_capacity(records.len());
        for record in records {
            frame.push(record.format(), |out| {
                encode(record, out);
                offsets.push(record.entry().map(|entry| out.len() - entry.content.len()));
            });
        }
        if reserve == Reserve::Kept {
            self.make_space(frame.len()).inspect_err(|_| self.refused_bytes = frame.len())?;
        }
        let append = if frame.len() > MAX_FRAME_LEN { Wal::append_large } else { Wal::append };
        let position = append(&mut self.log, &mut frame, self.digest).map_err(plain_error)?;
        self.digest = self.digest.chain(frame.bytes());
        let contents = offsets.into_iter().map(|offset| Some(self.log.last_appended()?.inner(offset?))).collect();
        Ok(WrittenFrame { position, contents })
    }

    /// Allocates WAL space for the last frame that `write` refused because the disk was full. Does not write that
    /// frame. Errors: `NoSpace` if that frame still does not fit.
    pub(crate) fn make_space_for_refused(&mut self) -> Result<(), Error> {
        self.make_space(self.refused_bytes)
    }

    fn make_space(&mut self, frame_bytes: usize) -> Result<(), Error> {
        self.log.make_room(frame_bytes + RESERVE_BYTES, self.digest).map_err(plain_error)
    }

    /// Starts a new segment, with space for a frame of `frame_bytes`, after another program has damaged a WAL file.
    /// Returns false if the segment cannot be created, as on a full disk. See `LocalWal::begin_anew`.
    pub(crate) fn begin_anew(&mut self, frame_bytes: usize) -> Result<bool, Error> {
        self.log.begin_anew(frame_bytes, self.digest)
    }

    pub(crate) fn free_spares(&mut self) -> Result<(), Error> {
        while self.log.release(Position(0), self.digest)? {}
        Ok(())
    }

    /// True if the WAL still has a segment before the one that contains the frame at `frame_position`. `None` stands
    /// for the next frame to be written.
    pub(crate) fn has_file_before(&self, frame_position: Option<Position>) -> bool {
        let start_of_its_file = self.log.digest_near(frame_position.unwrap_or(self.log.end()));
        start_of_its_file.is_some_and(|(start, _)| start > self.log.first())
    }

    /// Marks for deletion every segment that has ever contained a frame below `below`; a later trim deletes it. Call
    /// this repeatedly: it returns true once no such segment is left. See `Wal::erase`.
    pub(crate) fn erase(&mut self, below: Position) -> Result<bool, Error> {
        self.log.erase(below, self.digest)
    }

    /// Reads about `READ_BYTES` of frames from `from` on. Returns their records, each with its frame's position.
    pub(crate) fn read(&mut self, from: Position) -> Result<Vec<(Position, RaftRecord)>, Error> {
        let mut records = Vec::new();
        for stored in self.log.read(from, READ_BYTES)? {
            records.extend(decode_frame(&stored)?.into_iter().map(|record| (stored.position, record)));
        }
        Ok(records)
    }
}

pub(crate) fn decode_frame(stored: &StoredFrame) -> Result<Vec<RaftRecord>, Error> {
    let mut records = Vec::new();
    for record in Frame::decode(&stored.bytes)?.records {
        if !(1..=FORMAT).contains(&record.kind) {
            let reason = format!("it has format {}, this release reads formats up to {FORMAT}", record.kind);
            return Err(Error::other_io(format!("reading {LOCATION}"), reason));
        }
        records.push(decode(LOCATION, &record.payload)?);
    }
    Ok(records)
}

fn plain_error(error: AppendError) -> Error {
    match error {
        AppendError::Full => Error::NoSpace,
        AppendError::TooLarge { size, limit } => Error::RequestTooLarge { size, limit },
        AppendError::Unknown => Error::OutcomeUnknown,
        AppendError::Final(error) => error,
    }
}
