//! The limits for data: the quota, and the share of the available space that leaves enough for getting out again.
//!
//! The *available space* is that of the store's own files plus the volume's free space. It must hold the database file
//! twice, for the current file and for the copy that a defragmentation makes, each with a margin of 12.5 %. It must
//! also hold the WAL and one flush. So deleting and compacting always frees space, wherever redb allocates its pages.
//!
//! The reserves for the WAL and a flush are shares of the available space, up to their configured sizes. The committer
//! keeps its memtables small enough for them, by `Bounds::within`.

use crate::db::{COMMIT_BYTES, worst_memtable_bytes};
use crate::model::options::Options;
use crate::wal::LONG;

/// WAL segments in addition to the space for frames: the current one, the oldest, and one being created.
const SEGMENTS_BESIDE: u64 = 3;
/// The largest shares of the available space that are reserved for the WAL and for a flush.
const WAL_SHARE: u64 = 8;
const FLUSH_SHARE: u64 = 10;
/// The space for puts at which the alarm clears itself: a fraction of the available space, up to a maximum.
const RESUME_SHARE: u64 = 32;
const RESUME_BYTES_MAX: u64 = 64 << 20;
/// Further caps on that space: fractions of the quota and of the volume's capacity for data.
const RESUME_SHARE_OF_QUOTA: u64 = 16;
const RESUME_SHARE_OF_CAPACITY: u64 = 2;

/// The share of the ballast that deletions leave to the sweep.
const SWEEP_SHARE_OF_BALLAST: u64 = 4;

/// Any stretch between two cuts of a memtable may have so many changes.
const FRAME_CHANGES_MIN: usize = 256;

fn frame_changes_max(ballast_bytes: u64) -> usize {
    let changes = ballast_bytes / SWEEP_SHARE_OF_BALLAST / (worst_memtable_bytes(1, 0) - COMMIT_BYTES);
    usize::try_from(changes).unwrap_or(usize::MAX).max(FRAME_CHANGES_MIN)
}

/// The WAL of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalKind {
    /// That of a single node.
    Local,
    /// That of a member. It keeps as much again for members that lag, however small the memtables are.
    Shared,
}

/// The configured limits, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) quota: u64,
    /// The worst-case size of a flush.
    flush: u64,
    /// The free space that a compaction and its sweep must still find after deletions.
    pub(crate) for_sweep: u64,
    /// A frame of more changes is large: `for_sweep` may not hold its flush.
    pub(crate) frame_changes_max: usize,
    /// The maximum size of the WAL.
    pub(crate) wal: u64,
    pub(crate) wal_kind: WalKind,
    /// Only an operator clears the alarm.
    pub(crate) is_sticky: bool,
}

impl Limits {
    pub(crate) fn new(options: &Options, wal_kind: WalKind) -> Limits {
        let wal = (2 * options.memtable_bytes as u64).saturating_add(SEGMENTS_BESIDE * LONG * options.segment_bytes);
        Limits {
            quota: options.quota_bytes.unwrap_or(u64::MAX),
            flush: worst_memtable_bytes(options.memtable_changes / 2, options.memtable_bytes / 2),
            for_sweep: options.ballast_bytes / SWEEP_SHARE_OF_BALLAST + COMMIT_BYTES,
            frame_changes_max: frame_changes_max(options.ballast_bytes),
            wal: if wal_kind == WalKind::Shared { wal.saturating_mul(2) } else { wal },
            wal_kind,
            is_sticky: options.sticky_no_space,
        }
    }

    /// The most that the WAL should take of the available space.
    pub(super) fn wal_share(&self, available: u64) -> u64 {
        if self.wal_kind == WalKind::Shared { u64::MAX } else { available / WAL_SHARE }
    }

    pub(super) fn flush_reserve(&self, available: u64) -> u64 {
        self.flush.min(available / FLUSH_SHARE + COMMIT_BYTES)
    }

    /// The page bytes that the available space allows, beside a WAL of this size.
    pub(super) fn capacity(&self, available: u64, log_bytes: u64) -> u64 {
        let wal = self.wal.min(self.wal_share(available)).max(log_bytes);
        let reserved = wal.saturating_add(self.flush_reserve(available)).saturating_add(COMMIT_BYTES);
        available.saturating_sub(reserved) / 18 * 8
    }

    /// The least available space that allows so many page bytes: the inverse of `capacity`.
    pub(super) fn space_for(&self, pages: u64, log_bytes: u64) -> u64 {
        let mut enough = u64::MAX;
        for bit in (0..u64::BITS).rev() {
            let less = enough - (1 << bit);
            enough = if self.capacity(less, log_bytes) >= pages { less } else { enough };
        }
        enough
    }

    /// With less space remaining, a refused put raises the alarm. With at least this much, the alarm clears itself.
    pub(super) fn resume_margin(&self, available: u64) -> u64 {
        let of_volume = (available / RESUME_SHARE).min(self.capacity(available, 0) / RESUME_SHARE_OF_CAPACITY);
        of_volume.min(self.quota / RESUME_SHARE_OF_QUOTA).clamp(1, RESUME_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::db::copy_bytes;
    use crate::memtable::Bounds;

    const MIB: u64 = 1 << 20;

    fn standard() -> Limits {
        Limits::new(&Options::standard(), WalKind::Local)
    }

    #[test]
    fn data_takes_a_third_of_little_space_and_more_of_much() {
        let percent = [64, 1024, 100 << 10].map(|mib| standard().capacity(mib * MIB, 0) * 100 / (mib * MIB));
        assert_eq!(percent, [33, 34, 43]);
    }

    #[test]
    fn at_the_limit_there_is_space_for_a_copy_the_log_and_the_largest_part() {
        let options = Options::standard();
        for available in [24, 57, 200, 1000, 100_000].map(|mib| mib * MIB) {
            let bounds = Bounds { bytes: options.memtable_bytes, changes: options.memtable_changes, batch_bytes: 1 };
            let Bounds { bytes, changes, .. } = bounds.within(available);
            let copies = 2 * copy_bytes(standard().capacity(available, 0));
            let needed = copies + 2 * bytes as u64 + worst_memtable_bytes(changes / 2, bytes / 2);
            assert!(needed <= available, "{needed} of {available}");
        }
    }

    #[test]
    fn the_space_for_some_data_is_the_least_that_holds_it() {
        for limits in [standard(), Limits::new(&Options::standard(), WalKind::Shared)] {
            for pages in [1, 150 * MIB, 8192 * MIB] {
                let space = limits.space_for(pages, 0);
                assert!(limits.capacity(space, 0) >= pages && limits.capacity(space - 64, 0) < pages, "{pages}");
            }
        }
    }

    #[test]
    fn the_resume_margin_is_a_share_of_the_available_space_and_of_the_quota() {
        let margin = |mib: u64, quota: u64| Limits { quota: quota * MIB, ..standard() }.resume_margin(mib * MIB) / MIB;
        assert_eq!([margin(64, 2048), margin(1000, 160), margin(1 << 30, 1 << 30)], [2, 10, 64]);
        assert_eq!(standard().resume_margin(0), 1);
    }
}
