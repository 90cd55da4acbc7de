//! The ages of revisions on the monotonic clock.
//!
//! Stored dates never go back. After one write under a wall clock that was ahead, they make no later revision old.

use std::collections::VecDeque;
use std::time::Duration;

use crate::api::types::Revision;

#[derive(Default)]
pub(super) struct RevisionAges {
    /// When each revision was first seen, oldest first.
    samples: VecDeque<(Duration, Revision)>,
}

impl RevisionAges {
    pub(super) fn sample(&mut self, now: Duration, current: Revision) {
        if self.samples.back().is_none_or(|(_, newest)| *newest < current) {
            self.samples.push_back((now, current));
        }
    }

    /// The newest sampled revision that has this age. Forgets the samples before it.
    pub(super) fn newest_older_than(&mut self, age: Duration, now: Duration) -> Option<Revision> {
        let old = self.samples.partition_point(|(seen, _)| seen.saturating_add(age) <= now);
        self.samples.drain(..old.checked_sub(1)?);
        self.samples.front().map(|(_, revision)| *revision)
    }
}
