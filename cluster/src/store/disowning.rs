//! A member's durable word that its log and database file are wrong, and that it needs the state of another.
//!
//! Nothing is deleted until that state is here, and the member does not run meanwhile. So it never votes without an
//! entry that it has confirmed.

use storage::{Error, Position};

use super::RaftStore;
use crate::records::{LogPoint, RaftRecord, Reserve};

impl RaftStore {
    /// From the next `open` on, the log goes on only from a fetched state. Term and vote stay.
    pub(crate) fn disown(&self) -> Result<(), Error> {
        self.write(vec![RaftRecord::Disowned(true)], self.hard(), Reserve::Used)
    }

    /// The same without another `open`, for a log on which Raft does not run.
    pub(crate) fn disown_at_once(&self) -> Result<(), Error> {
        self.disown()?;
        self.index().awaits_state = true;
        Ok(())
    }

    /// True if the member has given its data up, and has fetched no state since `open`. Meanwhile `trimmed` is beyond
    /// every database file, and `committed` is zero.
    pub fn awaits_state(&self) -> bool {
        self.index().awaits_state
    }

    /// The position before the first entry, also of a disowned log.
    pub(crate) fn log_start(&self) -> Position {
        Position(self.index().point.index)
    }

    #[cfg(test)]
    pub(crate) fn is_disowned(&self) -> bool {
        self.index().is_disowned
    }

    /// Takes data back that was given up, for a member that is the last one left.
    pub fn reclaim(&self) -> Result<(), Error> {
        if self.awaits_state() {
            self.write_patiently(vec![RaftRecord::Disowned(false)], self.hard())?;
            self.overlook_disowning();
        }
        Ok(())
    }

    /// Makes the entries readable again, and writes nothing.
    pub(crate) fn overlook_disowning(&self) {
        self.index().awaits_state = false;
    }

    /// True if a committed point may replace a disowned log: with it, the member votes for no one whom it would have
    /// refused before.
    pub(super) fn is_outdone_by(&self, point: &LogPoint) -> bool {
        let index = self.index();
        index.is_disowned && (Some(point.term), point.index) >= (index.term(index.last()), index.last())
    }

    /// The record that ends the disowning at a start. It waits until here because the point of a fetched state is
    /// written before the old database file is replaced.
    pub(super) fn end_of_disowning(&self, flushed: Position) -> Result<Option<RaftRecord>, Error> {
        let index = self.index();
        if index.is_disowned && (index.awaits_state || flushed.0 != index.point.index) {
            let reason = "this member has given its data up, and needs the state of another member".to_owned();
            return Err(Error::LogMismatch { position: flushed, reason });
        }
        Ok(index.is_disowned.then_some(RaftRecord::Disowned(false)))
    }
}
