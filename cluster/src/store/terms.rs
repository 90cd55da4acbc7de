//! Lists the last committed index of each term, in the log and in the part of it that this process has trimmed.
//!
//! A term has only one leader, so a term and an index identify an entry. Another member's list therefore shows whether
//! its log lacks an entry that is committed on this member, which means that the two logs have diverged.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::RaftStore;
use crate::records::LogPoint;

/// The number of terms that the list keeps.
const TERMS_MAX: usize = 1024;

/// The last committed index of each of a log's newest terms. No term between the first and the last is left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TermEnds {
    /// By term, the last index that is known to be committed.
    ends: BTreeMap<u64, u64>,
    /// Always empty. It is serialized only because members that run 0.9.0 expect the field.
    first_frames: BTreeMap<u64, [u8; 16]>,
}

impl TermEnds {
    /// Builds the list from the log in `store`, up to its commit index.
    pub fn of(store: &RaftStore) -> TermEnds {
        let log = store.index();
        let mut ends = log.trimmed_terms.clone();

        let mut last = log.hard.commit;
        while let Some(slot) = log.slot(last) {
            ends.learn(slot.term, last);
            last = log.point.index + log.slots.partition_point(|earlier| earlier.term < slot.term) as u64;
            assert!(last < slot.index, "terms never fall along a log");
        }
        ends
    }

    pub(super) fn learn(&mut self, term: u64, index: u64) {
        self.ends.insert(term, index);
        if self.ends.len() > TERMS_MAX {
            self.ends.pop_first();
        }
    }

    /// True if the log that this list describes has reached a term after `own.term`, but lacks `own`, an entry of the
    /// local log. Returns false if the list cannot tell, because the terms around `own` are too old to be listed.
    pub(crate) fn exclude(&self, own: &LogPoint) -> bool {
        let Some((_, later_end)) = self.ends.range(own.term + 1..).next() else { return false };
        let earlier = self.ends.range(..=own.term).next_back();
        *later_end <= own.index || earlier.is_some_and(|(term, end)| *term < own.term || *end < own.index)
    }
}
