//! Rewrites the log from memory after another program has truncated or overwritten one of its files.
//!
//! Until the rewrite, the WAL refuses writes as on a full volume, so the member acknowledges no entries. The new log is
//! one frame with all that a restart needs: the cached entries, the index up to which the log is trimmed, and the hard
//! state. If an entry is neither cached nor flushed to the database file, the rewrite waits until it is flushed.

use storage::Error;

use super::{LogIndex, RaftStore, weight};
use crate::records::{RaftRecord, Reserve};

/// The bytes that the rewritten log reserves for the trim point (which includes the table of members) and the hard
/// state.
const OTHER_RECORDS_BYTES: u64 = 1 << 20;

impl LogIndex {
    /// Builds the records that replace the whole log, and returns them with the bytes to reserve on the disk. Returns
    /// `None` if an entry that must be kept is no longer cached.
    fn records_from_memory(&self) -> Option<(Vec<RaftRecord>, u64)> {
        let before_cached = self.cached.front().map_or(self.last(), |first| first.index - 1);
        let point = before_cached.max(self.point.index).max(self.erased_below.0.saturating_sub(1));
        if point > self.point.index && point > self.flushed.min(self.hard.commit) {
            return None;
        }

        let entries = self.cached.iter().filter(|entry| entry.index > point);
        let mut records: Vec<_> = entries.clone().cloned().map(RaftRecord::Entry).collect();
        records.push(RaftRecord::Point(self.point_at(point)?, true));
        Some((records, entries.map(weight).sum::<u64>() + OTHER_RECORDS_BYTES))
    }
}

impl RaftStore {
    /// True if the next write will check the WAL files, and repair any damage that it finds. Returns false without
    /// waiting if another thread has locked the files.
    pub(super) fn awaits_repair(&self) -> bool {
        self.records.try_lock().is_some_and(|records| records.log.is_suspect())
    }

    /// Rewrites the log from memory if a WAL file has lost frames and all needed entries are cached. No write may be in
    /// progress. The caller must then trim the old files.
    pub(super) fn rewrite_if_cut(&self) -> Result<(), Error> {
        if !self.records().log.is_cut() {
            return Ok(());
        }
        let Some((frame, bytes)) = self.index().records_from_memory() else { return Ok(()) };

        let has_begun = self.records().begin_anew(usize::try_from(bytes).unwrap_or(usize::MAX))?;
        if !has_begun {
            return Ok(());
        }
        match self.write(frame, self.hard(), Reserve::Used) {
            // The space for the frame was reserved, so `NoSpace` means that the new file was damaged too. A later call
            // tries again.
            Err(Error::NoSpace) if self.records().log.is_cut() => Ok(()),
            // The new log must not accept other frames without this first one, so the error is fatal.
            Err(Error::NoSpace) => Err(Error::other_io("beginning a new WAL", "the system refuses the write")),
            written => written,
        }
    }
}
