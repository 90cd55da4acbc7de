//! The durable record that a member's database file differs from the quorum's. The member's log stays valid.

use storage::Error;

use super::RaftStore;
use crate::records::{RaftRecord, Reserve};

impl RaftStore {
    /// Records in the log that the database file must be replaced. From the next `open` on, the member must fetch a
    /// snapshot before it can start.
    pub(crate) fn mark_outvoted(&self) -> Result<(), Error> {
        self.write(vec![RaftRecord::Outvoted(true)], self.hard(), Reserve::Used)
    }

    /// True if `open` has found the record of `mark_outvoted`, and no snapshot has arrived since. Meanwhile `trimmed`
    /// returns `u64::MAX`, so that every database file counts as too old for the log, and `committed` returns zero.
    pub fn awaits_state(&self) -> bool {
        self.index().awaits_state
    }

    /// Undoes `mark_outvoted` and trusts the database file again. `--force-new-cluster` needs this, because no other
    /// member is left to send a snapshot.
    pub fn reclaim(&self) -> Result<(), Error> {
        if self.awaits_state() {
            self.write_when_space(vec![RaftRecord::Outvoted(false)], self.hard())?;
            self.overlook_outvoting();
        }
        Ok(())
    }

    /// Makes this process ignore the mark of `mark_outvoted`, so that the log's entries are readable again. The mark on
    /// the disk is not changed.
    pub(crate) fn overlook_outvoting(&self) {
        self.index().awaits_state = false;
    }
}
