//! Where each term ended, in the log and in the part that this process has trimmed.
//!
//! A term has one leader. So another member's list shows if a quorum has gone on without an entry that is committed here.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use storage::Position;

use super::RaftStore;
use crate::records::LogPoint;

/// The newest terms that are remembered.
const TERMS_MAX: usize = 1024;

/// Names an entry. The order is that by which Raft compares the logs of candidates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct EntryName {
    pub(crate) term: u64,
    pub(crate) index: u64,
}

impl EntryName {
    pub(crate) fn of(point: &LogPoint) -> EntryName {
        EntryName { term: point.term, index: point.index }
    }

    /// True if no log can have both entries: terms never fall along a log.
    pub(crate) fn excludes(self, other: EntryName) -> bool {
        self.term != other.term && self.term.cmp(&other.term) != self.index.cmp(&other.index)
    }
}

/// The newest terms of one history, without a gap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermEnds {
    /// By term, the last index that is known to be committed.
    ends: BTreeMap<u64, u64>,
    /// Only 0.4.0 fills and reads this part of the packet.
    first_frames: BTreeMap<u64, [u8; 16]>,
}

impl TermEnds {
    /// The terms of a log up to its commit.
    pub fn of(store: &RaftStore) -> TermEnds {
        let log = store.index();
        let mut ends = log.trimmed_terms.clone();

        let mut last = log.hard.commit;
        while let Some(slot) = log.slot(last) {
            ends.learn(EntryName { term: slot.term, index: last });
            last = log.point.index + log.slots.partition_point(|earlier| earlier.term < slot.term) as u64;
            assert!(last < slot.index, "terms never fall along a log");
        }
        ends
    }

    pub(crate) fn learn(&mut self, entry: EntryName) {
        let end = self.ends.entry(entry.term).or_default();
        *end = entry.index.max(*end);

        if self.ends.len() > TERMS_MAX {
            self.ends.pop_first();
        }
    }

    /// True if this history cannot have an entry. False also if the entry is older than the list.
    pub(crate) fn exclude(&self, entry: EntryName) -> bool {
        let earlier = self.ends.range(..=entry.term).next_back().map(|(&term, &index)| EntryName { term, index });
        let later = self.ends.range(entry.term + 1..).next().map(|(&term, &index)| EntryName { term, index });
        let has_ended_before = later.is_some() && earlier.is_some_and(|end| end.index < entry.index);

        has_ended_before || earlier.into_iter().chain(later).any(|end| end.excludes(entry))
    }
}

impl RaftStore {
    /// The last entry, committed or not.
    pub(crate) fn last_entry(&self) -> EntryName {
        self.last_committed(Position(u64::MAX))
    }

    /// The stored commit may lag behind the database file at `flushed`. So without that file, every entry counts.
    pub(crate) fn last_committed(&self, flushed: Position) -> EntryName {
        let log = self.index();
        let index = flushed.0.max(log.hard.commit).clamp(log.point.index, log.last());
        EntryName { term: log.term(index).expect("the log has no gap"), index }
    }

    pub(crate) fn has_entry(&self, entry: EntryName) -> bool {
        self.index().term(entry.index) == Some(entry.term)
    }
}
