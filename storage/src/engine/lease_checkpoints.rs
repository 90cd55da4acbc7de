//! Lease checkpoints let a lease keep its remaining TTL across elections.
//!
//! A leader with checkpoints logs every renewal, and a checkpoint at most once per [`INTERVAL`]. So each member knows a
//! lower bound of a lease's age from the checkpoints behind its last renewal. That needs no clock, and time without a
//! leader does not count. A term without a checkpoint may have had unlogged renewals, so it ends with full TTLs.
//!
//! The count of checkpoints is not stored, so a member that restarts forgets the earlier ones.

use std::time::Duration;

/// The least time between two checkpoints.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);
/// The time that a holder has at least to find the new leader.
const GRACE: Duration = Duration::from_secs(2);

/// The checkpoints that this process has applied.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    /// The intervals between checkpoints of one term.
    intervals: u64,
    term_has_one: bool,
}

/// The count of intervals at a grant or a renewal.
#[derive(Clone, Copy, Debug)]
pub(super) struct CheckpointCount(u64);

impl Checkpoints {
    pub(super) fn count(&self) -> CheckpointCount {
        CheckpointCount(self.intervals)
    }

    pub(super) fn add_one(&mut self) {
        self.intervals += u64::from(self.term_has_one);
        self.term_has_one = true;
    }

    pub(super) fn begin_term(&mut self) {
        self.term_has_one = false;
    }

    /// The time that a lease has left at the end of this term; `None` if that is unknown.
    pub(super) fn remaining(&self, ttl: Duration, renewed: CheckpointCount) -> Option<Duration> {
        // The renewal came within the first of these intervals.
        let whole_intervals = u32::try_from((self.intervals - renewed.0).saturating_sub(1)).unwrap_or(u32::MAX);
        self.term_has_one.then(|| ttl.saturating_sub(INTERVAL * whole_intervals).max(GRACE.min(ttl)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_intervals_of_terms_with_checkpoints_count() {
        let ttl = Duration::from_secs(10);
        let mut checkpoints = Checkpoints::default();
        let granted = checkpoints.count();
        let mut left_after = |count| {
            checkpoints.begin_term();
            (0..count).for_each(|_| checkpoints.add_one());
            checkpoints.remaining(ttl, granted).map(|left| left.as_secs())
        };

        assert_eq!([1, 2, 4, 0, 100].map(&mut left_after), [Some(10), Some(10), Some(7), None, Some(2)]);
    }
}
