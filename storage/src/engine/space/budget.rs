//! The budget: how much data base may still take, so that it can always be written and always be rewritten.
//!
//! The budget reserves space for base twice: for the current file and for the copy that a rewrite makes. Each gets a
//! margin of a little over 12.5 %. It also reserves one worst-case flush and the log. So deleting and compacting always
//! frees space, even if other programs fill the volume, and wherever redb allocates its pages.

use crate::base::COMMIT_BYTES;

/// The space for puts at which the alarm clears itself: a fraction of the volume, up to a maximum.
const USEFUL_SHARE: u64 = 32;
const USEFUL_BYTES_MAX: u64 = 64 << 20;
/// Further caps on that space: fractions of the quota and of the volume's capacity for data.
const USEFUL_SHARE_OF_QUOTA: u64 = 16;
const USEFUL_SHARE_OF_CAPACITY: u64 = 2;

/// The configured limits, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The pages in use at which puts are refused; none: only the volume counts.
    pub(crate) quota: Option<u64>,
    /// The worst-case size of a flush.
    pub(crate) flush: u64,
    /// The maximum size of the log.
    pub(crate) log: u64,
}

/// The measured disk usage, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measured {
    /// The size of the volume.
    pub(crate) total: u64,
    /// The free space, including the ballast.
    pub(crate) free: u64,
    /// The size of base on disk.
    pub(crate) base: u64,
    /// The size of the log on disk.
    pub(crate) log: u64,
    /// The pages that base has in use.
    pub(crate) in_use: u64,
    /// The growth of `in_use` if every key were deleted.
    pub(crate) deletions: u64,
}

/// The figures that decide whether a put is accepted, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Budget {
    /// The pages that were in use at the measurement.
    pub(crate) in_use: u64,
    /// The growth that the quota allows, not counting changes in memory.
    by_quota: u64,
    /// The growth that the volume allows.
    by_volume: u64,
    /// The bytes in use beyond the lower of those two limits.
    overdrawn: u64,
    /// The data limit if no other program used the volume. It does not follow the free space of the moment.
    pub(crate) steady_limit: u64,
    /// With less space remaining, a refused write raises the alarm. With at least this much, the alarm clears itself.
    pub(crate) useful: u64,
    /// The free space, including the ballast.
    pub(crate) free: u64,
    /// The free space needed for a rewrite and a concurrent flush.
    pub(crate) rewrite: u64,
}

impl Budget {
    pub(crate) fn new(limits: &Limits, measured: &Measured) -> Budget {
        let Measured { total, free, base, log, in_use, deletions } = *measured;
        let log_to_come = limits.log.saturating_sub(log);
        let all = base.saturating_add(free.saturating_sub(log_to_come));
        let beside = limits.flush.saturating_add(COMMIT_BYTES);
        let capacity_alone = capacity(total.saturating_sub(limits.log).saturating_sub(beside));
        let capacity = capacity(all.saturating_sub(beside));
        let quota = limits.quota.unwrap_or(u64::MAX);
        Budget {
            in_use,
            by_quota: quota.saturating_sub(in_use),
            by_volume: capacity.saturating_sub(in_use).saturating_sub(deletions),
            overdrawn: in_use.saturating_sub(quota).max(in_use.saturating_add(deletions).saturating_sub(capacity)),
            steady_limit: quota.min(capacity_alone),
            useful: useful(total, capacity, quota),
            free,
            rewrite: copy_bytes(in_use).saturating_add(beside),
        }
    }

    /// The bytes that may still be added, given `recent` page bytes in memory or in the queue.
    pub(crate) fn remaining(&self, recent: u64) -> u64 {
        self.by_quota.min(self.by_volume).saturating_sub(recent)
    }

    /// The bytes that must come free before `wanted` more fit.
    pub(crate) fn lacking(&self, wanted: u64) -> u64 {
        wanted.saturating_add(self.overdrawn).saturating_sub(self.remaining(0))
    }

    /// As `remaining`, by the quota alone.
    pub(crate) fn remaining_of_quota(&self, recent: u64) -> u64 {
        self.by_quota.saturating_sub(recent)
    }

    /// The same, by the volume alone.
    pub(crate) fn remaining_of_volume(&self, recent: u64) -> u64 {
        self.by_volume.saturating_sub(recent)
    }

    /// True if the volume allows less than the quota.
    pub(crate) fn is_limited_by_volume(&self) -> bool {
        self.by_volume < self.by_quota
    }

    /// The free space that the copy of a rewrite lacks.
    pub(crate) fn lacking_for_copy(&self, in_use: u64) -> u64 {
        copy_bytes(in_use).saturating_add(COMMIT_BYTES).saturating_sub(self.free)
    }

    /// True if base should be rewritten now because a later rewrite might not fit: the copy only just fits, and it
    /// frees a useful amount of space.
    pub(crate) fn wants_rewrite(&self, base: u64, in_use: u64) -> bool {
        let copy = copy_bytes(in_use);
        self.free < self.rewrite
            && self.free >= copy.saturating_add(COMMIT_BYTES)
            && base >= copy.saturating_add(self.useful)
    }
}

/// The page bytes that may be in use if `all` must hold two copies with their margins.
fn capacity(all: u64) -> u64 {
    all / 18 * 8
}

/// The disk space in which so many page bytes may be in use: the inverse of the budget.
pub(super) fn space_for(limits: &Limits, pages: u64) -> u64 {
    [limits.log, limits.flush, COMMIT_BYTES].into_iter().fold(pages.div_ceil(8).saturating_mul(18), u64::saturating_add)
}

/// The disk space for a copy of `in_use` bytes, including preallocated blocks.
fn copy_bytes(in_use: u64) -> u64 {
    in_use.saturating_add(in_use / 8)
}

fn useful(total: u64, capacity: u64, quota: u64) -> u64 {
    let of_volume = (total / USEFUL_SHARE).min(USEFUL_BYTES_MAX);
    of_volume.min(quota / USEFUL_SHARE_OF_QUOTA).min(capacity / USEFUL_SHARE_OF_CAPACITY).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The budget of a 64 MiB volume, from its free space, the size of base and the pages in use, in MiB.
    fn small(free: u64, base: u64, in_use: u64) -> Budget {
        let limits = Limits { quota: None, flush: 8 * MIB, log: 7 * MIB };
        let [free, base, in_use] = [free, base, in_use].map(|mib| mib * MIB);
        Budget::new(&limits, &Measured { total: 64 * MIB, free, base, log: 7 * MIB, in_use, deletions: 0 })
    }

    #[test]
    fn what_may_be_in_use_does_not_depend_on_the_files_garbage() {
        let left: Vec<u64> = [(56, 1, 0), (30, 27, 0), (30, 27, 10), (30, 27, 20), (30, 27, 22)]
            .map(|(free, base, in_use)| small(free, base, in_use).remaining(0) / 1024)
            .into();
        assert_eq!(left, [21845, 21845, 11605, 1365, 0]);
    }

    #[test]
    fn at_the_limit_there_is_room_for_a_copy_and_a_flush() {
        for all in [10_u64, 24, 57, 200, 1000, 100_000] {
            let limits = Limits { quota: None, flush: 8 * MIB, log: 7 * MIB };
            let empty = Measured { total: all * MIB, free: all * MIB, base: 0, log: 0, in_use: 0, deletions: 0 };
            let full = Budget::new(&limits, &empty).remaining(0);
            let base = copy_bytes(full);
            let left = (all * MIB).saturating_sub(limits.log);
            assert!(full == 0 || left - base >= copy_bytes(full) + limits.flush + COMMIT_BYTES, "{all} MiB");
        }
    }

    #[test]
    fn what_is_in_memory_and_what_deletions_would_add_counts() {
        let limits = Limits { quota: None, flush: 8 * MIB, log: 7 * MIB };
        let measured =
            Measured { total: 64 * MIB, free: 57 * MIB, base: 0, log: 7 * MIB, in_use: 4 * MIB, deletions: 2 * MIB };
        let budget = Budget::new(&limits, &measured);
        assert_eq!(budget.remaining(0), small(57, 0, 6).remaining(0));
        assert_eq!(budget.remaining(3 * MIB), small(57, 0, 9).remaining(0));
        assert_eq!(budget.remaining(u64::MAX), 0);
        // The quota counts only pages in use.
        let limits = Limits { quota: Some(10 * MIB), ..limits };
        assert_eq!(Budget::new(&limits, &measured).remaining(0), 6 * MIB);
    }

    #[test]
    fn what_is_useful_is_a_share_of_the_volume_of_the_quota_and_of_what_is_left() {
        let useful =
            |total: u64, capacity: u64, quota: u64| super::useful(total * MIB, capacity * MIB, quota * MIB) / MIB;
        assert_eq!(useful(64, 20, 2048), 2);
        assert_eq!(useful(200, 4, 2048), 2);
        assert_eq!(useful(1000, 300, 160), 10);
        assert_eq!(useful(1 << 30, 1 << 29, 1 << 30), 64);
        assert_eq!(super::useful(0, 0, 1), 1);
    }

    #[test]
    fn a_rewrite_is_wanted_before_there_is_no_room_for_it() {
        let wanted: Vec<bool> = [
            // Much garbage, but the room is there.
            (40, 17, 4),
            // The next flush may take it.
            (20, 37, 10),
            // It would gain nothing.
            (20, 37, 32),
            // It is too late.
            (10, 47, 10),
        ]
        .map(|(free, base, in_use)| small(free, base, in_use).wants_rewrite(base * MIB, in_use * MIB))
        .into();
        assert_eq!(wanted, [false, true, false, false]);
    }
}
