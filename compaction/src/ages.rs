//! The ages of revisions on a monotonic clock.

use std::collections::VecDeque;
use std::time::Duration;

use storage_types::Revision;

/// Samples of the current revision, each with its time, oldest first.
#[derive(Debug, Default)]
pub(crate) struct RevisionAges(VecDeque<(Duration, Revision)>);

impl RevisionAges {
    /// Records that the revision is `current` at `now`. Drops the samples that `reached_before` no longer needs for
    /// ages up to `age_max`.
    pub(crate) fn sample(&mut self, now: Duration, current: Revision, age_max: Duration) {
        // While the store is idle, only the first and the latest sample of its revision are kept.
        if self.0.iter().rev().nth(1).is_some_and(|(_, revision)| *revision == current) {
            self.0.pop_back();
        }
        self.0.push_back((now, current));

        while self.0.get(1).is_some_and(|(at, _)| at.saturating_add(age_max) <= now) {
            self.0.pop_front();
        }
    }

    /// The newest revision that was at least `age` old at the last sample, or 0 if there is none.
    pub(crate) fn reached_before(&self, age: Duration) -> Revision {
        let Some((now, _)) = self.0.back() else { return Revision(0) };
        let old = self.0.iter().rfind(|(at, _)| at.saturating_add(age) <= *now);
        old.map_or(Revision(0), |(_, revision)| *revision)
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}
