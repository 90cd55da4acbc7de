//! Where each term ended, also in the part of the log that is trimmed.
//!
//! A term has one leader, so a log that reaches an index in a term has all entries of any log that ends earlier in that
//! term. With another member's list, a member can thus prove that its own files are not the last copy of any write.
//!
//! A quorum that has lost an election uses the number of that term again. The first frame tells such terms apart: it has
//! the random name of its writer.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use storage::{Digest, Position};

use super::{LogIndex, RaftStore};
use crate::records::{LogEntry, LogPoint};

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

/// What is known about the terms of one history. Terms may be missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermEnds {
    /// By term, the last index that is known to be committed.
    ends: BTreeMap<u64, u64>,
    /// By term, the hash of its first frame, committed or not.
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

    fn learn_first_frame(&mut self, term: u64, hash: [u8; 16]) {
        self.first_frames.entry(term).or_insert(hash);

        if self.first_frames.len() > TERMS_MAX {
            self.first_frames.pop_first();
        }
    }

    /// True if two histories have used one number for different terms. The names of their entries prove nothing then.
    pub(crate) fn contradict(&self, other: &TermEnds) -> bool {
        self.first_frames.iter().any(|(term, own)| other.first_frames.get(term).is_some_and(|theirs| theirs != own))
    }

    /// True if this history is known to have an entry, and so all before it.
    pub(crate) fn include(&self, entry: EntryName) -> bool {
        entry.index == 0 || self.ends.get(&entry.term).is_some_and(|end| *end >= entry.index)
    }

    /// Without the end of the newest term, which moves with each write.
    pub(crate) fn finished(mut self) -> TermEnds {
        self.ends.pop_last();
        self
    }
}

impl LogIndex {
    /// Looks for the first frame of a term, before `entry` is appended. A log that begins within a term finds none.
    pub(super) fn note_first_frame(&mut self, entry: &LogEntry) {
        let before = self
            .slots
            .back()
            .map_or(EntryName::of(&self.point), |last| EntryName { term: last.term, index: last.index });
        if before.index + 1 == entry.index && before.term < entry.term {
            self.term_without_frame = Some(entry.term);
        }

        if self.term_without_frame == Some(entry.term) && !entry.is_table && !entry.content.is_empty() {
            self.term_without_frame = None;
            self.trimmed_terms.learn_first_frame(entry.term, Digest::default().chain(&entry.content).0);
        }
    }
}

impl RaftStore {
    /// Adds what an earlier process, or the sender of a snapshot, knew about the trimmed part of the log.
    pub(crate) fn learn_terms(&self, ends: &TermEnds) {
        let mut log = self.index();
        let trimmed = EntryName::of(&log.point);

        for (&term, &index) in ends.ends.range(..trimmed.term).filter(|(_, index)| **index < trimmed.index) {
            log.trimmed_terms.learn(EntryName { term, index });
        }
        for (&term, &hash) in &ends.first_frames {
            log.trimmed_terms.learn_first_frame(term, hash);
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
