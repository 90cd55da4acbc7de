//! The rule by which kept history is dropped before its retention ends.
//!
//! Kept history is dropped only if it exceeds its own limit, or if that lets a waiting write proceed. Replaced versions
//! are dropped first, then the last versions of deleted keys. Each kind has a reserve that is not dropped.
//!
//! The reserve is `min(32 MiB, data limit ÷ 64, kept history's limit ÷ 8)`. A revision is dropped whole, so dropping
//! one that deleted many keys can leave less than the reserve.
//!
//! Because replaced versions are dropped first, deleted pods could fill all of kept history's limit. So enforcing that
//! limit leaves 12.5 % of it to replaced versions. Only a put that waits for space can reduce them further.

use std::time::Duration;

use super::{KeptBytes, LossCause, OldVersions};

/// By default, kept history may use `1 / LIMIT_SHARE` of the data limit.
const LIMIT_SHARE: u64 = 8;
/// With compression, the default limit is larger if there is room: kept history may use all of the data limit that the
/// current values leave, except for `1 / FREE_SHARE` of the data limit, which stays free.
const FREE_SHARE: u64 = 4;
/// Expired kept history is dropped this many times per retention period. `AGE_STEP_MIN` and `AGE_STEP_MAX` bound the
/// interval.
const AGE_STEPS: u32 = 16;
const AGE_STEP_MIN: Duration = Duration::from_secs(1);
const AGE_STEP_MAX: Duration = Duration::from_secs(300);
/// Each kind of old versions has a reserve that is not dropped: `1 / RESERVE_SHARE` of the data limit, and at most
/// `RESERVE_BYTES_MAX` and `1 / REPLACED_SHARE` of kept history's limit.
const RESERVE_SHARE: u64 = 64;
const RESERVE_BYTES_MAX: u64 = 32 << 20;
/// Once the replaced versions are down to `1 / REPLACED_SHARE` of kept history's limit, enforcing that limit drops the
/// history of deleted keys instead. Under Kubernetes, most kept history is deleted pods. Without this share, they would
/// displace the earlier versions of all objects that still exist.
const REPLACED_SHARE: u64 = 8;
/// When kept history exceeds its limit, replaced versions are dropped until it is up to `1 / SLACK_SHARE` below that
/// limit. So drops stay rare; each costs a database commit. `SLACK_SHARE_OF_DELETIONS` is the same for deleted keys.
const SLACK_SHARE: u64 = 8;
const SLACK_SHARE_OF_DELETIONS: u64 = 32;

/// Computes the default limit for kept history, in bytes. `compressed` is the stored size of the current values, or
/// `None` if compression is off.
pub fn default_limit(data_limit: u64, compressed: Option<u64>) -> u64 {
    let unused = compressed.map_or(0, |current| (data_limit - data_limit / FREE_SHARE).saturating_sub(current));
    unused.max(data_limit / LIMIT_SHARE)
}

/// Returns the interval at which kept history older than `retention` is dropped.
pub fn age_step(retention: Duration) -> Duration {
    (retention / AGE_STEPS).clamp(AGE_STEP_MIN, AGE_STEP_MAX)
}

/// Decides how much kept history to drop, from its size, its limit and the reserve of each kind, all in bytes.
#[derive(Clone, Copy, Debug)]
pub struct KeptHistoryRule {
    kept: KeptBytes,
    limit: u64,
    reserve: u64,
}

/// The space that waiting writes lack, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Shortfall {
    /// The bytes that the waiting writes lack; zero if no write waits for kept history to be dropped.
    pub lacking: u64,
    /// The extra bytes to free, so that the next writes need not wait too.
    pub slack: u64,
}

/// The kept history to drop next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    /// The kind of versions to drop.
    pub versions: OldVersions,
    /// The number of bytes to drop.
    pub bytes: u64,
    /// The reason for the drop.
    pub cause: LossCause,
}

impl KeptHistoryRule {
    /// Builds the rule from the size of the kept history, its own limit, and the limit for all data.
    pub fn new(kept: KeptBytes, limit: u64, data_limit: u64) -> KeptHistoryRule {
        let reserve = (data_limit / RESERVE_SHARE).min(RESERVE_BYTES_MAX).min(limit / REPLACED_SHARE);
        KeptHistoryRule { kept, limit, reserve }
    }

    /// The bytes of kept history above the reserves, which may be dropped for waiting writes.
    pub(crate) fn yieldable(&self) -> u64 {
        self.above_reserve(OldVersions::Replaced) + self.above_reserve(OldVersions::Deleted)
    }

    /// Builds a `Shortfall` for all kept history above the reserves, so that `demand` asks to drop all of it.
    pub fn all_above_reserves(&self) -> Shortfall {
        Shortfall { lacking: self.yieldable(), slack: 0 }
    }

    /// Returns the bytes that kept history still lacks to fill its two reserves, for replaced versions and deleted
    /// keys.
    pub(crate) fn unfilled_reserves(&self) -> u64 {
        2 * self.reserve - (self.kept.total() - self.yieldable())
    }

    /// Returns the kept history to drop next: for the writes in `shortfall` if that frees enough for them, otherwise to
    /// enforce kept history's limit. Returns `None` if neither applies.
    pub fn demand(&self, shortfall: Shortfall) -> Option<Demand> {
        self.for_writes(shortfall).or_else(|| self.for_limit())
    }

    fn for_writes(&self, Shortfall { lacking, slack }: Shortfall) -> Option<Demand> {
        if lacking == 0 || lacking > self.yieldable() {
            return None;
        }
        let has_replaced = self.above_reserve(OldVersions::Replaced) > 0;
        let versions = if has_replaced { OldVersions::Replaced } else { OldVersions::Deleted };
        let bytes = lacking.saturating_add(slack).min(self.above_reserve(versions));
        Some(Demand { versions, bytes, cause: LossCause::WaitingWrite })
    }

    fn for_limit(&self) -> Option<Demand> {
        let excess = self.kept.total().checked_sub(self.limit).filter(|excess| *excess > 0)?;
        let (versions, bytes) = match self.kept.replaced.saturating_sub(self.limit / REPLACED_SHARE) {
            0 => (OldVersions::Deleted, excess + self.limit / SLACK_SHARE_OF_DELETIONS),
            spare => (OldVersions::Replaced, spare.min(excess + self.limit / SLACK_SHARE)),
        };
        Some(Demand { versions, bytes, cause: LossCause::Limit })
    }

    fn above_reserve(&self, versions: OldVersions) -> u64 {
        self.kept.of(versions).saturating_sub(self.reserve)
    }
}

#[cfg(test)]
mod tests {
    use super::LossCause::{Limit, WaitingWrite};
    use super::OldVersions::{Deleted, Replaced};
    use super::*;

    /// With a limit of 3,200 and reserves of 100.
    fn demand(replaced: u64, deleted: u64, lacking: u64) -> Option<(OldVersions, u64, LossCause)> {
        let rule = KeptHistoryRule::new(KeptBytes { replaced, deleted }, 3200, 6400);
        rule.demand(Shortfall { lacking, slack: 10 }).map(|demand| (demand.versions, demand.bytes, demand.cause))
    }

    #[test]
    fn nothing_goes_within_the_limit_unless_that_lets_a_write_through() {
        assert_eq!(demand(1600, 1600, 0), None);
        assert_eq!(demand(1600, 1600, 3001), None);
        assert_eq!(demand(100, 100, 1), None);
    }

    #[test]
    fn a_waiting_write_takes_replaced_versions_then_deletions_and_never_a_reserve() {
        assert_eq!(demand(1600, 1600, 50), Some((Replaced, 60, WaitingWrite)));
        assert_eq!(demand(1600, 1600, 3000), Some((Replaced, 1500, WaitingWrite)));
        assert_eq!(demand(100, 1600, 1500), Some((Deleted, 1500, WaitingWrite)));
    }

    #[test]
    fn the_limit_takes_replaced_versions_down_to_their_share_then_deletions() {
        assert_eq!(demand(1601, 1600, 0), Some((Replaced, 401, Limit)));
        assert_eq!(demand(500, 3000, 0), Some((Replaced, 100, Limit)));
        assert_eq!(demand(400, 3000, 0), Some((Deleted, 300, Limit)));
    }
}
