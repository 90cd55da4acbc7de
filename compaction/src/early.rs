//! Tells a compactor whether a store is nearly full, and which revisions are too young to go.
//!
//! The store's own compactor uses these for its pace and for the last second; `space.rs` says when it compacts.

use std::time::Duration;

use storage_types::{Revision, SpaceUse};

use crate::ages::RevisionAges;

/// The store is nearly full if less than this share of its limit is free.
const FREE_SHARE: u64 = 8;
/// A compaction must free this share of the kept history's bytes. Otherwise the history is what fills the store.
const GAIN_SHARE_OF_HISTORY: u64 = 4;
/// Bounds for that gain, as shares of the limit.
const GAIN_SHARE_MAX: u64 = 8;
const GAIN_SHARE_MIN: u64 = 32;
pub(crate) const GAIN_SHARE_MIN_FOR_WRITES: u64 = 256;
/// The revisions of this time stay, unless writes wait. A watch that is no further behind keeps up.
const SPARED: Duration = Duration::from_secs(3);
/// The revisions of this time always stay, for a client between its list and its watch.
const SPARED_FROM_WRITES: Duration = Duration::from_secs(1);

/// How full a store is, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Fullness {
    /// The limit at which puts are refused.
    pub limit: u64,
    /// All bytes in use.
    pub used: u64,
    /// The part of them that is kept history.
    pub history: u64,
    /// True if puts wait for space, or are refused.
    pub writes_wait: bool,
}

impl Fullness {
    /// That of a keyspace with this use of space.
    pub fn of(space: &SpaceUse) -> Fullness {
        Fullness {
            limit: space.limit.bytes,
            used: space.used_bytes,
            history: space.history_bytes,
            writes_wait: space.writes_wait,
        }
    }

    /// True if an early compaction is worth a look.
    pub fn is_near_limit(&self) -> bool {
        self.writes_wait || self.used > self.limit - self.limit / FREE_SHARE
    }

    /// The bytes that an early compaction must free.
    pub fn gain_min(&self) -> u64 {
        let share = if self.writes_wait { GAIN_SHARE_MIN_FOR_WRITES } else { GAIN_SHARE_MIN };
        (self.history / GAIN_SHARE_OF_HISTORY).clamp(self.limit / share, self.limit / GAIN_SHARE_MAX).max(1)
    }
}

/// The revisions of the last seconds, which an early compaction spares.
#[derive(Debug, Default)]
pub struct SparedRevisions {
    ages: RevisionAges,
}

impl SparedRevisions {
    /// Records the current revision. `now` is on any clock that does not go back.
    pub fn sample(&mut self, now: Duration, current: Revision) {
        self.ages.sample(now, current, SPARED);
    }

    /// The revision to compact to while no write waits. A watch that is behind it does not keep up.
    pub fn target(&self) -> Revision {
        self.ages.reached_before(SPARED)
    }

    /// The revision to compact to while writes wait. `awaited` is the lowest revision above `target` that a watch has
    /// yet to read. Its previous values must stay too.
    pub fn target_for_writes(&self, awaited: Option<Revision>) -> Revision {
        let newest = self.ages.reached_before(SPARED_FROM_WRITES);
        awaited.map_or(newest, |awaited| newest.min(Revision(awaited.0 - 1))).max(self.target())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ten revisions a second, sampled for so many seconds.
    fn sampled(seconds: u8) -> SparedRevisions {
        let mut spared = SparedRevisions::default();
        (0..=seconds)
            .for_each(|second| spared.sample(Duration::from_secs(second.into()), Revision(10 * i64::from(second))));
        spared
    }

    #[test]
    fn three_seconds_stay_and_one_if_writes_wait() {
        assert_eq!([sampled(2).target(), sampled(10).target()], [Revision(0), Revision(70)]);
        assert_eq!(sampled(10).target_for_writes(None), Revision(90));
        assert_eq!(sampled(100).ages.len(), 4);
    }

    #[test]
    fn a_watch_is_spared_while_it_keeps_up() {
        let targets = [95, 80, 71, 5].map(|awaited| sampled(10).target_for_writes(Some(Revision(awaited))).0);
        assert_eq!(targets, [90, 79, 70, 70]);
    }

    #[test]
    fn revisions_go_early_only_if_they_weigh_beside_the_history() {
        let store = |used, history, writes_wait| Fullness { limit: 2560, used, history, writes_wait };
        assert!(!store(2240, 0, false).is_near_limit() && store(2241, 0, false).is_near_limit());
        assert!(store(0, 0, true).is_near_limit());
        let gains = [(0, false), (0, true), (800, true), (2000, true)];
        assert_eq!(
            gains.map(|(history, writes_wait)| store(2500, history, writes_wait).gain_min()),
            [80, 10, 200, 320]
        );
    }
}
