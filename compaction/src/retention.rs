//! The retention of automatic compaction: which revisions stay readable, by age or by number.
//!
//! The schedule only computes the revision to compact at. The caller passes in the time and the current revision, and
//! compacts. The automatic compaction in `storage` runs at the interval that `round` returns, and calls `expired` for a
//! retention by age. `sample` and `compacted` follow etcd's slower schedule, for programs that compact by themselves.

use std::time::Duration;

use storage_types::Revision;

use crate::ages::RevisionAges;

/// The revisions that stay readable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// All revisions: nothing is compacted.
    KeepAll,
    /// The revisions that are younger than this duration, which must be above zero.
    Age(Duration),
    /// This many revisions below the current one; at least one.
    Revisions(i64),
}

/// Proposes compactions under a policy, on etcd's schedule. Call `sample` once per `interval`.
///
/// | policy | first proposal | later proposals | proposed revision |
/// |---|---|---|---|
/// | by age | after one period | once per period, and at least hourly | the current one of a period ago |
/// | by number | after five minutes | every five minutes | the current one, less that number |
///
/// By age, the revision is sampled ten times per period, and at least ten times per hour. A revision is proposed again
/// only if its compaction has failed.
#[derive(Debug)]
pub struct CompactionSchedule {
    policy: Policy,
    /// The sampled revisions, with their times.
    ages: RevisionAges,
    /// When the next proposal is due.
    next: Duration,
    /// The last compacted revision.
    done: Revision,
}

/// The interval between compactions under `Policy::Revisions`.
const BY_NUMBER: Duration = Duration::from_secs(300);
/// The longest interval between compactions under `Policy::Age`.
const HOUR: Duration = Duration::from_secs(3600);
/// How often the current revision is sampled per retention period, or per hour if the period is longer.
const SAMPLES: u32 = 10;
/// The shortest interval that `round` returns.
const ROUND_MIN: Duration = Duration::from_secs(1);

impl CompactionSchedule {
    /// Builds a schedule that begins at `now`, which may come from any monotonic clock.
    pub fn new(policy: Policy, now: Duration) -> CompactionSchedule {
        let first = match policy {
            Policy::KeepAll => Duration::ZERO,
            Policy::Age(period) => period,
            Policy::Revisions(_) => BY_NUMBER,
        };
        CompactionSchedule { policy, ages: RevisionAges::default(), next: now.saturating_add(first), done: Revision(0) }
    }

    /// Records the current revision. Returns the newest revision that is past the retention; 0 or less if none is.
    ///
    /// `dated` is the newest expired revision according to the wall-clock times that the store has recorded, which
    /// survive a restart. Under `Policy::Age`, the result is the higher of `dated` and the revision that this
    /// schedule's monotonic samples give. `dated` alone is not enough, because recorded times never decrease: after one
    /// write while the wall clock was ahead, all later revisions look too young.
    pub fn expired(&mut self, now: Duration, current: Revision, dated: Option<Revision>) -> Revision {
        match self.policy {
            Policy::KeepAll => Revision(0),
            Policy::Revisions(keep) => Revision(current.0.saturating_sub(keep)),
            Policy::Age(period) => {
                self.ages.sample(now, current, period);
                self.ages.reached_before(period).max(dated.unwrap_or_default())
            }
        }
    }

    /// How often the automatic compaction in `storage` compacts the expired revisions; `None` if never.
    pub fn round(&self) -> Option<Duration> {
        self.interval().map(|interval| interval.clamp(ROUND_MIN, BY_NUMBER))
    }

    /// How often to call `sample`; `None` if never.
    pub fn interval(&self) -> Option<Duration> {
        match self.policy {
            Policy::KeepAll => None,
            Policy::Age(period) => Some(period.min(HOUR) / SAMPLES),
            Policy::Revisions(_) => Some(BY_NUMBER),
        }
    }

    /// Records the `current` revision. Returns the revision to compact to, or `None` if no compaction is due.
    pub fn sample(&mut self, now: Duration, current: Revision) -> Option<Revision> {
        let target = self.expired(now, current, None);
        let is_due = now >= self.next && target > self.done && target.0 > 0;
        if is_due { Some(target) } else { None }
    }

    /// Records that the store is compacted at `revision`, even if it already was, and schedules the next proposal. Do
    /// not call this after a failure, so that the next `sample` proposes again.
    pub fn compacted(&mut self, revision: Revision, now: Duration) {
        self.done = self.done.max(revision);
        let pause = match self.policy {
            Policy::Age(period) => period.min(HOUR),
            Policy::KeepAll | Policy::Revisions(_) => Duration::ZERO,
        };
        self.next = now + pause;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Samples at every interval for `minutes`, at ten revisions a minute. Returns each proposal with its minute.
    fn proposals(policy: Policy, minutes: u64) -> Vec<(u64, i64)> {
        let mut retention = CompactionSchedule::new(policy, Duration::ZERO);
        let Some(interval) = retention.interval() else { return Vec::new() };
        let mut now = Duration::ZERO;
        let mut all = Vec::new();
        while now <= Duration::from_secs(minutes * 60) {
            let minute = now.as_secs() / 60;
            let current = Revision(i64::try_from(minute * 10).unwrap_or(i64::MAX));
            if let Some(revision) = retention.sample(now, current) {
                all.push((minute, revision.0));
                retention.compacted(revision, now);
            }
            now += interval;
        }
        all
    }

    #[test]
    fn nothing_is_proposed_if_everything_is_kept() {
        assert_eq!(proposals(Policy::KeepAll, 100), []);
    }

    #[test]
    fn a_short_period_is_kept_and_cut_once_per_period() {
        let ten_minutes = Policy::Age(Duration::from_secs(600));
        assert_eq!(proposals(ten_minutes, 45), [(11, 10), (21, 110), (31, 210), (41, 310)]);
    }

    #[test]
    fn a_long_period_is_cut_once_an_hour() {
        let three_hours = Policy::Age(Duration::from_secs(3 * 3600));
        assert_eq!(proposals(three_hours, 380), [(186, 60), (246, 660), (306, 1260), (366, 1860)]);
    }

    #[test]
    fn a_number_of_revisions_is_kept_every_five_minutes() {
        assert_eq!(proposals(Policy::Revisions(100), 22), [(15, 50), (20, 100)]);
    }

    #[test]
    fn an_idle_store_is_cut_once() {
        let mut retention = CompactionSchedule::new(Policy::Age(Duration::from_secs(60)), Duration::ZERO);
        let proposed: Vec<Revision> = (0..600)
            .filter_map(|second| {
                let now = Duration::from_secs(second);
                let revision = retention.sample(now, Revision(7))?;
                retention.compacted(revision, now);
                Some(revision)
            })
            .collect();
        assert_eq!(proposed, [Revision(7)]);
    }

    #[test]
    fn a_proposal_that_failed_is_made_again_at_the_next_sample() {
        let mut retention = CompactionSchedule::new(Policy::Revisions(10), Duration::ZERO);
        let later = |minutes: u64| Duration::from_secs(60 * minutes);
        assert_eq!(retention.sample(later(5), Revision(30)), Some(Revision(20)));
        assert_eq!(retention.sample(later(10), Revision(40)), Some(Revision(30)));
        retention.compacted(Revision(30), later(10));
        assert_eq!(retention.sample(later(15), Revision(40)), None);
    }
}
