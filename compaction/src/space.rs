//! The order of the steps by which a full store frees space. For `storage`; no stable API.
//!
//! The size of unflushed changes is only an estimate. A put may have to wait because of that estimate, but it is
//! refused only if the exact size of the flushed data leaves no space for it.

use std::time::Duration;

use storage_types::Revision;

use crate::history::{KeptHistoryRule, Shortfall};

/// An early compaction, one before the retention has ended, frees at least `1 / GAIN_SHARE_MIN` of the data limit.
const GAIN_SHARE_MIN: u64 = 256;

/// If a put lacks space only by the estimate for unflushed changes, and that estimate exceeds `1 / FLUSHED_SHARE` of
/// `Deficit::slack`, the store flushes instead of dropping kept history (compacted versions that are still stored).
const FLUSHED_SHARE: u64 = 4;
/// How long puts wait for a list, a watch or a backup that still reads revisions that an early compaction would drop.
const READER_GRACE: Duration = Duration::from_secs(3);

/// The steps that free space, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Flushes the memtable, which makes its estimated size exact, and lets the sweep reach the latest compaction.
    Flush,
    /// Deletes compacted versions, except the *kept history*, which stays for the commands `history` and `undo`.
    Sweep,
    /// Drops kept history, but not its *reserves*: the minimum amounts of it that even a full store keeps.
    DropKeptHistory,
    /// Compacts revisions before their retention has ended.
    Compact,
}

/// The space that a put lacks, and the space that could be freed, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Deficit {
    /// The bytes that the put lacks; never zero.
    pub lacking: u64,
    /// The estimated size of the changes that are not yet flushed. `lacking` is computed with this estimate included.
    pub unflushed: u64,
    /// The extra bytes to free, so that the next puts need not wait too.
    pub slack: u64,
    /// The limit for the size of all stored data.
    pub limit: u64,
    /// The flush or sweep that must still run before an earlier compaction frees its space; `None` if there is none.
    pub pending: Option<Remedy>,
    /// The size of the kept history and its reserves (the minimum that stays), which tell how much can be dropped.
    pub history: KeptHistoryRule,
    /// An upper bound for the bytes that an early compaction would free; 0 if automatic compaction is off.
    pub compactable: u64,
}

impl Deficit {
    /// Returns the next step that frees space for the put, or `None` if the put must be refused. Kept history is
    /// dropped, or revisions are compacted, only if that can free enough.
    pub fn remedy(&self) -> Option<Remedy> {
        let yieldable = self.history.yieldable();
        if self.counted() == 0 {
            // The put lacks space only by the estimate for unflushed changes. If that estimate is small, drop kept
            // history at once. Flushing ever smaller memtables would make many puts wait, and only postpone the drop.
            let is_nearly_counted = self.unflushed <= self.slack / FLUSHED_SHARE && self.pending.is_none();
            return Some(if is_nearly_counted && self.lacking <= yieldable {
                Remedy::DropKeptHistory
            } else {
                Remedy::Flush
            });
        }

        let dropping = (self.counted() <= yieldable).then_some(Remedy::DropKeptHistory);
        self.pending.or(dropping).or((self.gain_needed() <= self.compactable).then_some(Remedy::Compact))
    }

    /// Returns how much kept history to drop; `None` unless `remedy` returns `DropKeptHistory`.
    pub fn shortfall(&self) -> Option<Shortfall> {
        let lacking = self.lacking.min(self.history.yieldable());
        (self.remedy() == Some(Remedy::DropKeptHistory)).then_some(Shortfall { lacking, slack: self.slack })
    }

    /// Returns the bytes that an early compaction must free for the put. If kept history is smaller than its reserves
    /// (the minimum that is never dropped), compacted versions first fill that gap and free nothing, so the gap is
    /// added. The result is at least `1 / GAIN_SHARE_MIN` of `limit`. Otherwise the store would compact again and again
    /// for tiny gains, each time taking revisions from its clients.
    pub fn gain_needed(&self) -> u64 {
        let lacking = self.counted().saturating_sub(self.history.yieldable());
        lacking.saturating_add(self.history.unfilled_reserves()).max(self.limit / GAIN_SHARE_MIN).max(1)
    }

    fn counted(&self) -> u64 {
        self.lacking.saturating_sub(self.unflushed)
    }
}

/// The bounds for the revision of an early compaction, which frees space before the retention has ended.
#[derive(Clone, Copy, Debug)]
pub struct EarlyTarget {
    /// The lowest revision that frees [`Deficit::gain_needed`].
    pub needed: Revision,
    /// The lowest revision that frees `Deficit::slack` in addition.
    pub wanted: Revision,
    /// The newest revision that is at least a second old. Younger revisions are never compacted early, so that a client
    /// can list and then watch. [`SparedRevisions`](crate::SparedRevisions) computes this bound.
    pub aged: Revision,
}

impl EarlyTarget {
    /// Chooses the revision for an early compaction; `None` if the puts must keep waiting. The result is at least
    /// `needed`, and at most `wanted` and `aged`. It spares the revisions that a list, a watch or a backup still reads.
    /// Once the puts have `waited` for `READER_GRACE`, readers below `needed` are no longer spared. `oldest_read`
    /// returns the lowest revision, at or above its argument, that a reader needs.
    pub fn choose(&self, waited: Duration, oldest_read: impl Fn(Revision) -> Option<Revision>) -> Option<Revision> {
        let spared_from = if waited < READER_GRACE { Revision(0) } else { self.needed };
        let target = self.wanted.min(self.aged).min(oldest_read(spared_from).unwrap_or(self.wanted));
        (target >= self.needed).then_some(target)
    }
}

/// The sizes, in bytes, that tell whether a defragmented copy of the database file fits on the volume.
#[derive(Clone, Copy, Debug)]
pub struct CopySpace {
    /// The size of the database file.
    pub file: u64,
    /// The free space that the defragmented copy of the database file needs.
    pub copy: u64,
    /// The free space of the volume.
    pub free: u64,
    /// The free space that the next flush may take.
    pub flush: u64,
}

impl CopySpace {
    /// True if the database file must be defragmented now: its copy still fits on the volume, but may not fit after the
    /// next flush, and the defragmentation frees at least `gain_min` bytes.
    pub fn is_last_chance(&self, gain_min: u64) -> bool {
        (self.copy..self.copy.saturating_add(self.flush)).contains(&self.free)
            && self.file >= self.copy.saturating_add(gain_min)
    }
}

#[cfg(test)]
mod tests {
    use super::Remedy::{Compact, DropKeptHistory, Flush, Sweep};
    use super::*;
    use crate::history::KeptBytes;

    /// With reserves of 100, 900 bytes of kept history above them, and 2,000 that a compaction would free.
    fn deficit(lacking: u64, unflushed: u64) -> Deficit {
        let history = KeptHistoryRule::new(KeptBytes { replaced: 1000, deleted: 60 }, 3200, 6400);
        Deficit { lacking, unflushed, slack: 400, limit: 6400, pending: None, history, compactable: 2000 }
    }

    #[test]
    fn space_is_freed_in_one_order_and_only_by_a_step_that_helps() {
        assert_eq!(deficit(10, 101).remedy(), Some(Flush));
        assert_eq!(Deficit { pending: Some(Sweep), ..deficit(10, 0) }.remedy(), Some(Sweep));
        let remedies = [900, 901, 2860, 2861].map(|lacking| deficit(lacking, 0).remedy());
        assert_eq!(remedies, [Some(DropKeptHistory), Some(Compact), Some(Compact), None]);
    }

    #[test]
    fn an_estimate_refuses_no_put() {
        let without_compactor = |lacking, unflushed| Deficit { compactable: 0, ..deficit(lacking, unflushed) }.remedy();
        assert_eq!(
            [without_compactor(5000, 5000), without_compactor(5900, 5000), without_compactor(5901, 5000)],
            [Some(Flush), Some(DropKeptHistory), None]
        );
    }

    #[test]
    fn an_early_compaction_spares_readers_and_young_revisions() {
        let choose = |aged, seconds, readers: &[i64]| {
            let target = EarlyTarget { needed: Revision(20), wanted: Revision(50), aged: Revision(aged) };
            let oldest_read = |from| readers.iter().copied().map(Revision).filter(|read| *read >= from).min();
            target.choose(Duration::from_secs(seconds), oldest_read).map(|revision| revision.0)
        };
        assert_eq!([choose(90, 0, &[]), choose(30, 0, &[]), choose(19, 9, &[])], [Some(50), Some(30), None]);
        assert_eq!([choose(90, 9, &[25]), choose(90, 0, &[70])], [Some(25), Some(50)]);
        assert_eq!([choose(90, 2, &[10, 40]), choose(90, 3, &[10, 40])], [None, Some(40)]);
    }

    #[test]
    fn a_file_is_defragmented_before_its_copy_lacks_space() {
        let is_due = |file, free| CopySpace { file, copy: 12, free, flush: 9 }.is_last_chance(2);
        assert_eq!([is_due(37, 21), is_due(37, 20), is_due(13, 20), is_due(47, 11)], [false, true, false, false]);
    }
}
