//! Raft's committed entries as the log of a keyspace: one frame per entry, with the same bytes on every member.

use std::sync::Arc;

use storage::wal::frame::{FrameBuffer, FrameHeader};
use storage::wal::{AppendError, Colleagues, FramePlace, StoredFrame, Wal};
use storage::{Digest, Error, Position, WalId};

use crate::handle::ClusterHandle;
use crate::records::LogEntry;
use crate::store::RaftStore;

/// Presents a member's committed Raft entries to its keyspace as a `Wal`.
#[derive(Debug)]
pub struct SharedLog {
    /// The cluster's id.
    pub id: WalId,
    /// This member's Raft log.
    pub store: RaftStore,
    /// The running member; `None` for a read-only log.
    pub member: Option<ClusterHandle>,
}

impl SharedLog {
    /// Converts a Raft entry to a WAL frame, with the cluster id and the entry's index in its header. A new leader's
    /// empty entry becomes an empty frame that announces the term. A membership change becomes such a frame too, only
    /// to fill its position in the log: announcing the same term a second time has no effect.
    fn frame(&self, entry: &LogEntry) -> Result<StoredFrame, Error> {
        let mut frame = match entry.is_table || entry.content.is_empty() {
            true => FrameBuffer::new(&FrameHeader::of_term(entry.term)),
            false => FrameBuffer::from_stamped(&entry.content)?,
        };
        frame.stamp(self.id, Position(entry.index));
        Ok(StoredFrame { position: Position(entry.index), bytes: frame.into_bytes() })
    }
}

impl Wal for SharedLog {
    fn id(&self) -> WalId {
        self.id
    }

    fn first(&self) -> Position {
        self.store.trimmed().next()
    }

    /// Always `None`: this log keeps no digests (hashes of all frames up to a position). Members compare their logs by
    /// the frame headers instead, each of which has the digest of the frames that its proposer had applied.
    fn digest_near(&self, _: Position) -> Option<(Position, Digest)> {
        None
    }

    fn end(&self) -> Position {
        self.store.committed().next()
    }

    /// Always fails with `Full`. A running member proposes its frames to Raft instead. Only a read-only keyspace calls
    /// `append`, and the failure does it no harm.
    fn append(&mut self, _: &mut FrameBuffer, _: Digest) -> Result<Position, AppendError> {
        Err(AppendError::Full)
    }

    /// Returns where the content of the entry at `position` lies in Raft's WAL segments. That location is valid for the
    /// frame that `read` returns too, because only the frame's WAL id, position and checksums differ from the content.
    fn place_of(&self, position: Position) -> Option<FramePlace> {
        self.store.content_location(position.0)
    }

    fn read(&mut self, from: Position, max_bytes: usize) -> Result<Vec<StoredFrame>, Error> {
        self.store.read(from.0, self.end().0, max_bytes as u64)?.iter().map(|entry| self.frame(entry)).collect()
    }

    /// Only records that the entries below `below` are flushed to the database file. Always returns false: the caller
    /// has nothing more to trim. The Raft thread trims the log later, and keeps some flushed entries for members that
    /// lag.
    fn trim(&mut self, below: Position) -> Result<bool, Error> {
        self.store.set_flushed(below.0.saturating_sub(1));
        Ok(false)
    }

    fn erase(&mut self, below: Position, _: Digest) -> Result<bool, Error> {
        self.store.erase(below)
    }

    fn size_bytes(&self) -> u64 {
        self.store.disk_bytes()
    }

    fn colleagues(&self) -> Option<Arc<dyn Colleagues>> {
        Some(Arc::new(self.member.clone()?))
    }
}
