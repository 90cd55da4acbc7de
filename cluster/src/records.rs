//! Raft's records, as the payloads of frames in a `LocalLog`.
//!
//! A frame is atomic and ends with the hard state. Nothing is ever cut: an entry replaces those from its index on.

use std::time::Duration;

use bytes::Bytes;
use raft::prelude::{Entry, EntryType};
use serde::{Deserialize, Serialize};
use storage::log::frame::{Frame, FrameBuffer, FrameHeader, MAX_FRAME_LEN};
use storage::log::{AppendError, LocalLog, Log};
use storage::{Digest, Error, Position};
use tracing::warn;

use crate::encoding::{decode, encode};
use crate::table::MemberTable;

/// The format of records, kept as their kind in the frame.
const FORMAT: u8 = 1;
/// The bytes of frames that are read at once.
const READ_BYTES: usize = 1 << 20;
/// The pause between two tries on a full disk.
const FULL_PAUSE: Duration = Duration::from_millis(100);
pub(crate) const PLACE: &str = "the log of this member";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RaftRecord {
    Entry(LogEntry),
    Hard(HardRecord),
    /// The entries up to the point are gone. The later ones stay if the flag is true.
    Point(LogPoint, bool),
}

/// An entry: a frame, a table of members, or nothing at the start of a term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogEntry {
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) is_table: bool,
    pub(crate) content: Bytes,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HardRecord {
    pub(crate) term: u64,
    pub(crate) vote: u64,
    /// May lag: a change of it alone is not written.
    pub(crate) commit: u64,
    pub(crate) starts: u64,
}

/// A committed place of the log, with everything that raft needs to go on from there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPoint {
    /// The position.
    pub index: u64,
    /// The term of the entry there.
    pub term: u64,
    /// The members there.
    pub table: MemberTable,
}

impl LogEntry {
    pub(crate) fn table(&self) -> Result<Option<MemberTable>, Error> {
        self.is_table.then(|| decode("a table of members", &self.content)).transpose()
    }
}

/// A table travels in the entry's context, so that raft's protobuf library parses no byte from outside.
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

/// The files of the records.
#[derive(Debug)]
pub(crate) struct RecordLog {
    pub(crate) log: LocalLog,
    digest: Digest,
}

impl RecordLog {
    pub(crate) fn new(log: LocalLog) -> RecordLog {
        RecordLog { digest: log.recovery().digest, log }
    }

    /// Writes and syncs one frame. On a full disk it waits: to the others, the member is down meanwhile.
    pub(crate) fn write(&mut self, records: &[RaftRecord]) -> Result<Position, Error> {
        let mut frame = FrameBuffer::new(&FrameHeader::of_term(0));
        records.iter().for_each(|record| frame.push(FORMAT, |out| encode(record, out)));
        let append = if frame.len() > MAX_FRAME_LEN { Log::append_large } else { Log::append };
        let mut warned = false;
        loop {
            match append(&mut self.log, &mut frame, self.digest) {
                Ok(place) => {
                    self.digest = self.digest.chain(frame.bytes());
                    return Ok(place);
                }
                Err(AppendError::Full) => {
                    if !std::mem::replace(&mut warned, true) {
                        warn!("no space for the log: this member waits until the volume has room");
                    }
                    std::thread::sleep(FULL_PAUSE);
                }
                Err(AppendError::TooLarge { size, limit }) => return Err(Error::RequestTooLarge { size, limit }),
                Err(AppendError::Unknown) => return Err(Error::OutcomeUnknown),
                Err(AppendError::Final(error)) => return Err(error),
            }
        }
    }

    /// As `Log::erase`.
    pub(crate) fn erase(&mut self, below: Position) -> Result<bool, Error> {
        self.log.erase(below, self.digest)
    }

    /// The records of some frames from `from` on, each with its frame's place.
    pub(crate) fn read(&mut self, from: Position) -> Result<Vec<(Position, RaftRecord)>, Error> {
        let mut records = Vec::new();
        for stored in self.log.read(from, READ_BYTES)? {
            for record in Frame::decode(&stored.bytes)?.records {
                if record.kind != FORMAT {
                    let reason = format!("it has format {}, this release reads format {FORMAT}", record.kind);
                    return Err(Error::Io { doing: format!("reading {PLACE}"), reason });
                }
                records.push((stored.position, decode(PLACE, &record.payload)?));
            }
        }
        Ok(records)
    }
}
