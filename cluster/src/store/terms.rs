//! Where each term ended, also in the part of the log that is trimmed.
//!
//! A term has one leader, so a log that reaches an index in a term has all entries of any log that ends earlier in that
//! term. With another member's list, a member can thus prove that its own files are not the last copy of any write.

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
}

/// By term, the last index that is known to be committed. Terms may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermEnds(BTreeMap<u64, u64>);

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
        let end = self.0.entry(entry.term).or_default();
        *end = entry.index.max(*end);

        if self.0.len() > TERMS_MAX {
            self.0.pop_first();
        }
    }

    /// True if this history is known to have an entry, and so all before it.
    pub(crate) fn include(&self, entry: EntryName) -> bool {
        entry.index == 0 || self.0.get(&entry.term).is_some_and(|end| *end >= entry.index)
    }

    /// Without the newest term, whose end moves with each write.
    pub(crate) fn finished(mut self) -> TermEnds {
        self.0.pop_last();
        self
    }
}

impl RaftStore {
    /// Adds what an earlier process, or the sender of a snapshot, knew about the trimmed part of the log.
    pub(crate) fn learn_terms(&self, ends: &TermEnds) {
        let mut log = self.index();
        let trimmed = EntryName::of(&log.point);

        for (&term, &index) in ends.0.range(..trimmed.term).filter(|(_, index)| **index < trimmed.index) {
            log.trimmed_terms.learn(EntryName { term, index });
        }
    }

    /// The last entry, committed or not.
    pub(crate) fn last_entry(&self) -> EntryName {
        self.last_acknowledged(None)
    }

    /// The last entry that counts as acknowledged. The stored commit may lag behind the database file at `flushed`, so
    /// without that file every entry counts.
    pub(crate) fn last_acknowledged(&self, flushed: Option<Position>) -> EntryName {
        let log = self.index();
        let proven = flushed.map_or(u64::MAX, |flushed| flushed.0.max(log.hard.commit));

        let index = proven.clamp(log.point.index, log.last());
        EntryName { term: log.term(index).expect("the log has no gap"), index }
    }

    pub(crate) fn has_entry(&self, entry: EntryName) -> bool {
        self.index().term(entry.index) == Some(entry.term)
    }
}
