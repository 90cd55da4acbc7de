//! Appends a frame to the WAL: one write and one fsync.
//!
//! A crash before the fsync has returned leaves the whole frame, nothing of it, or a torn frame that the next start
//! cuts off. No caller has a reply by then. After the fsync, the frame survives a crash.

use std::io;

use crate::memtable::rows::ValueLocation;
use crate::model::types::{Digest, Position};
use crate::wal::frame::FrameBuffer;
use crate::wal::local::local_wal::LocalWal;
use crate::wal::local::read_buffer::ReadBuffer;
use crate::wal::local::refusal::{RefusedOperation, WalRefusal, is_refusal};
use crate::wal::local::sectors::data_offset;
use crate::wal::local::segment::{AHEAD, Segment, error_at};
use crate::wal::{AppendError, FramePlace};

/// No zeros are written after a frame of this size or more: they would cost more than the journal commit they save.
const LARGE: u64 = 12 * 1024;

impl LocalWal {
    /// Appends a frame of at most `limit` bytes, and returns its position once the frame is durable.
    pub(super) fn append_within(
        &mut self,
        frame: &mut FrameBuffer,
        digest: Digest,
        limit: usize,
    ) -> Result<Position, AppendError> {
        self.usable().map_err(AppendError::Final)?;
        if frame.len() > limit {
            return Err(AppendError::TooLarge { size: frame.len(), limit });
        }
        self.roll_if_full(frame.len(), digest)?;

        // Stamp the frame, and spread it over whole sectors.
        let position = self.end;
        let offset = self.offset;
        let layout = self.active().header.layout;
        let need = layout.stretch(frame.len());
        let zeros = self.zeros_ahead(need as u64);
        self.sectors.fill(need + zeros, |sectors| {
            layout.spread(frame.stamp(self.id, position), sectors);
            sectors.resize(sectors.len() + zeros, 0);
        });

        self.write_and_sync(offset)?;
        self.last_appended = self.location_for_values(offset, frame.len());
        self.repair_if_displaced()?;

        // The frame is durable. Move the end of the WAL behind it.
        self.files.appended(position, offset);
        self.files.record_success(RefusedOperation::Append);
        let end = offset + self.sectors.len() as u64;
        let active = self.active();
        active.written = active.written.max(end);
        self.offset += need as u64;
        self.end = position.next();
        self.record_load(need as u64);
        failpoint!(Durable);
        Ok(position)
    }

    /// Writes `self.sectors` to the active segment, and fsyncs it. Any error but a clean refusal ends the WAL.
    fn write_and_sync(&mut self, offset: u64) -> Result<(), AppendError> {
        failpoint!(Write, |error| self.fail(error).map_err(AppendError::Final));
        let segment = self.segments.last().expect("a log has one segment at least");
        let begun = self.now();
        let written = segment.file.write_direct(offset, &self.sectors);
        if let Err(error) = &written {
            self.refuse_if_unwritten(segment, offset, error)?;
        }

        failpoint!(Sync, |error| self.fail(error).map_err(AppendError::Final));
        let synced_from = self.now();
        let written = written.and_then(|()| segment.file.sync());
        if let Err(error) = written {
            let error = error_at("appending to", &segment.path, &error);
            return self.fail(error).map_err(AppendError::Final);
        }

        if let Some((_, meters)) = &self.timed {
            meters.write.observe_duration(synced_from.saturating_sub(begun));
            meters.sync.observe_duration(self.now().saturating_sub(synced_from));
            meters.bytes.add(self.sectors.len() as u64);
        }
        Ok(())
    }

    /// Returns `Full` if the system has refused a write, as on a full or read-only volume, and no sector of it has
    /// reached the segment. The WAL stays usable then.
    fn refuse_if_unwritten(&self, segment: &Segment, offset: u64, error: &io::Error) -> Result<(), AppendError> {
        if is_refusal(error) && ReadBuffer::of(segment).and_then(|mut buffer| buffer.first_written(offset)) == Ok(None)
        {
            self.files.record_refusal(WalRefusal::new(RefusedOperation::Append, &segment.path, error));
            return Err(AppendError::Full);
        }
        Ok(())
    }

    /// The location of the frame at `offset`, if this WAL keeps value files.
    fn location_for_values(&self, offset: u64, frame_len: usize) -> Option<FramePlace> {
        let header = &self.segments.last().expect("a log has one segment at least").header;
        self.values.as_ref()?;

        let start = ValueLocation { segment: header.first, offset: data_offset(offset) };
        Some(FramePlace { start, segment_len: header.len, write_len: frame_len })
    }

    /// Repairs the WAL if somebody has deleted, replaced or truncated the active segment. A deleted file still takes
    /// writes and fsyncs, but the next start would not find them.
    fn repair_if_displaced(&mut self) -> Result<(), AppendError> {
        if !self.active().is_in_place() {
            self.repair().map_err(AppendError::Final)?;
            self.refuse_if_cut()?;
        }
        Ok(())
    }

    /// How many zeros to write behind a frame that reaches blocks which were never written. The next frames then
    /// overwrite written blocks, so their fsyncs need no commit of the file system's journal.
    fn zeros_ahead(&mut self, need: u64) -> usize {
        let frame_end = self.offset + need;
        let active = self.active();
        if frame_end <= active.written || need >= LARGE {
            return 0;
        }

        let end = frame_end.next_multiple_of(AHEAD).min(active.header.len).max(frame_end);
        usize::try_from(end - frame_end).unwrap_or(0)
    }
}
