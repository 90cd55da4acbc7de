//! Writes the log again from memory, after somebody has truncated or overwritten one of its files.
//!
//! The files refuse records meanwhile, as on a full volume, so the member confirms nothing. One frame then contains all
//! that a start needs: the cached entries, the point before them, and the hard state. If the cache does not reach back
//! to the database file, the member waits for the flush that its keyspace has begun.

use storage::Error;

use super::{LogIndex, RaftStore, weight};
use crate::records::{RaftRecord, Reserve};

/// The bytes in the frame for the point with its table, and for the hard state.
const OTHER_RECORDS_BYTES: u64 = 1 << 20;

impl LogIndex {
    /// The records that stand for the whole log, with their weight; `None` if an entry that is needed is not in memory.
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
    /// True if the files await a repair, which only a write begins. It never waits: a busy writer repairs anyway.
    pub(super) fn awaits_repair(&self) -> bool {
        self.records.try_lock().is_some_and(|records| records.log.is_suspect())
    }

    /// Does nothing unless the log is cut. No order may be under way. The caller trims the old files afterwards.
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
            // The space for the frame was reserved, so the new file was cut too.
            Err(Error::NoSpace) if self.records().log.is_cut() => Ok(()),
            // A log without its first frame must take no other.
            Err(Error::NoSpace) => Err(Error::Io {
                doing: "beginning a new WAL".to_owned(),
                reason: "the system refuses the write".to_owned(),
            }),
            written => written,
        }
    }
}
