//! Tells a compactor whether a store is nearly full, and which revisions are too young to compact.
//!
//! An *early* compaction frees space before the retention has ended. The automatic compaction in `storage` polls more
//! often while `is_near_limit`, and uses `SparedRevisions` to keep the last second readable. `space.rs` decides when to
//! compact early.

use std::time::Duration;

use storage_types::{Revision, SpaceUse};

use crate::ages::RevisionAges;

/// The store is nearly full if less than `1 / FREE_SHARE` of its *data limit* is free. That limit is the size at which
/// puts are refused: the quota, or less if disk space is short.
const FREE_SHARE: u64 = 8;
/// Revisions younger than this are never compacted early, so that a client can list and then watch.
const SPARED: Duration = Duration::from_secs(1);

/// True if writes wait for space or the store is nearly full, so that an early compaction may be needed.
pub fn is_near_limit(space: &SpaceUse) -> bool {
    space.writes_wait || space.used_bytes > space.limit.bytes - space.limit.bytes / FREE_SHARE
}

/// The revisions of the last second, which an early compaction spares.
#[derive(Debug, Default)]
pub struct SparedRevisions {
    ages: RevisionAges,
}

impl SparedRevisions {
    /// Records the current revision. `now` is on any clock that does not go back.
    pub fn sample(&mut self, now: Duration, current: Revision) {
        self.ages.sample(now, current, SPARED);
    }

    /// Returns the newest revision that an early compaction may reach: one at least `SPARED` old, or 0 if there is
    /// none.
    pub fn target(&self) -> Revision {
        self.ages.reached_before(SPARED)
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
    fn the_last_second_stays() {
        assert_eq!([sampled(0).target(), sampled(10).target()], [Revision(0), Revision(90)]);
        assert_eq!(sampled(100).ages.len(), 2);
    }

    #[test]
    fn a_store_is_near_its_limit_in_the_last_eighth_or_while_writes_wait() {
        let is_near = |used_bytes, writes_wait| {
            let mut space = SpaceUse::default();
            space.limit.bytes = 2560;
            space.used_bytes = used_bytes;
            space.writes_wait = writes_wait;
            is_near_limit(&space)
        };
        assert_eq!([is_near(2240, false), is_near(2241, false), is_near(0, true)], [false, true, true]);
    }
}
