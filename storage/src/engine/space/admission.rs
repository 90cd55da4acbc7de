//! The one decision whether a put fits, waits for space or is refused. It reads the published state, under its lock.

use compaction::history::Demand;
use compaction::space::{Deficit, Remedy};

use crate::engine::shared::Published;
use crate::engine::space::{DiskCondition, WalKind};
use crate::model::reply::DataLimit;

/// A flush comes before any version is dropped if it raises the limit by this share of the slack.
const GAIN_SHARE_OF_SLACK: u64 = 4;

/// The answer to a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Fits,
    /// A remedy is under way, or the alarm is about to clear.
    Waits,
    /// The put is refused. With a shortage, all further puts are to be refused too; without one, smaller puts may fit.
    Full(Option<Shortage>),
}

/// The limit that leaves no useful space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// The quota, and perhaps the volume too.
    Quota,
    Volume,
}

impl Published {
    /// Decides whether `bytes` of pages may be added, behind admitted commands of `ahead` bytes.
    pub(crate) fn admit(&self, bytes: u64, ahead: u64) -> Admission {
        match self.admit_unaided(bytes, ahead) {
            Admission::Full(_) if self.has_space_offer() => Admission::Waits,
            admission => admission,
        }
    }

    /// The same without the space that the server offers.
    pub(super) fn admit_unaided(&self, bytes: u64, ahead: u64) -> Admission {
        let disk = &self.disk;
        if disk.is_commit_blocked() || disk.has(DiskCondition::VolumeShort) {
            return Admission::Full(self.shortage().or(Some(Shortage::Volume)));
        }

        let deficit =
            self.deficit(if disk.has(DiskCondition::Alarm) { bytes.max(disk.resume_margin()) } else { bytes }, ahead);
        if deficit.is_none() && !disk.has(DiskCondition::Alarm) {
            return Admission::Fits;
        }

        let limit = disk.limit().bytes + self.limit_gain_by_flush();
        let may_come_free = bytes <= limit && deficit.is_none_or(|deficit| deficit.remedy().is_some());
        if may_come_free && self.alarms_end_with_space() { Admission::Waits } else { Admission::Full(self.shortage()) }
    }

    /// Decides on the deletion of a range. A deletion takes space until it is swept, and the sweep needs some too. So
    /// on a volume that other programs have filled, deletions stop short of the last bytes, and go on after a
    /// compaction.
    pub(crate) fn admit_deletion(&self) -> Admission {
        let disk = &self.disk;
        if disk.free_without_copies() >= disk.limits().for_sweep + self.unflushed_bytes() {
            return Admission::Fits;
        }

        let is_filled = disk.deletions_fill_volume();
        let is_under_way = self.sources.frozen.is_some() || (is_filled && self.compaction_is_under_way());
        if is_under_way && !disk.is_commit_blocked() {
            return Admission::Waits;
        }
        if is_filled && !disk.is_fully_compacted() { Admission::Full(None) } else { Admission::Fits }
    }

    /// True until the last compaction has freed all that it will.
    fn compaction_is_under_way(&self) -> bool {
        self.remedy() == Some(Remedy::Flush)
            || self.retention.sweep_is_due()
            || self.retention.count_is_due()
            || self.demand_of_deletions().is_some()
    }

    /// None before a compaction: the deletions in the way are no history yet, so the next one is refused anyway.
    fn demand_of_deletions(&self) -> Option<Demand> {
        if !self.disk.is_fully_compacted() {
            return None;
        }
        self.retention.demand(self.retention.rule(&self.disk).all_above_reserves(), &self.disk)
    }

    /// True unless an alarm depends on an operator or on other members.
    fn alarms_end_with_space(&self) -> bool {
        let limits = &self.disk.limits();
        let is_own = self.disk.has(DiskCondition::Alarm) && !limits.is_sticky && limits.wal_kind == WalKind::Local;
        self.alarms_asked_for.is_empty() && self.alarms.len() == usize::from(is_own)
    }

    /// The limit that the flushed data has reached, if nothing can free useful space.
    fn shortage(&self) -> Option<Shortage> {
        let wanted = self.disk.sizes().in_use + self.disk.resume_margin();
        if self.deficit(self.disk.resume_margin(), 0).is_some_and(|deficit| deficit.remedy().is_some()) {
            None
        } else if wanted > self.disk.quota() && self.disk.may_raise_for_quota() {
            Some(Shortage::Quota)
        } else {
            (wanted > self.disk.limit_of_volume()).then_some(Shortage::Volume)
        }
    }

    /// The space that waiting or refused puts lack. It is none if no put waits, however full the store is.
    pub(crate) fn awaited_space(&self) -> Option<Deficit> {
        let disk = &self.disk;
        if disk.is_commit_blocked() {
            // No flush is possible, and only a defragmentation gives the space of dropped versions back to the volume.
            let space = disk.copy_space();
            let deficit = self.deficit_of(space.copy.saturating_sub(space.free), 0)?;
            return Some(Deficit { pending: self.retention.pending_sweep(), ..deficit });
        }

        let to_resume =
            if disk.awaits_useful_space() { disk.resume_margin() } else { disk.has(DiskCondition::Overrun).into() };
        Some(to_resume.max(disk.waits().parked_bytes))
            .filter(|wanted| *wanted > 0)
            .and_then(|wanted| self.deficit(wanted, 0))
    }

    /// The step that those puts wait for.
    pub(crate) fn remedy(&self) -> Option<Remedy> {
        self.awaited_space()?.remedy()
    }

    fn deficit(&self, bytes: u64, ahead: u64) -> Option<Deficit> {
        let unflushed = self.unflushed_bytes().saturating_add(ahead);
        let deficit = self.deficit_of(self.disk.lacking(unflushed.saturating_add(bytes)), unflushed)?;

        // No step, and no refusal, may rest on a reserve that the next flush releases.
        let gain = self.limit_gain_by_flush();
        let after_flush = Deficit { lacking: deficit.lacking.saturating_sub(gain).max(1), ..deficit };
        let drops_versions = matches!(deficit.remedy(), Some(Remedy::DropKeptHistory | Remedy::Compact));
        if after_flush.remedy() != deficit.remedy() || (drops_versions && gain > deficit.slack / GAIN_SHARE_OF_SLACK) {
            return Some(Deficit { pending: Some(Remedy::Flush), ..deficit });
        }
        Some(deficit)
    }

    /// The growth of the data limit once the deletions in memory are flushed, and need their reserve no more.
    fn limit_gain_by_flush(&self) -> u64 {
        self.disk.limit_gain(self.sources.memtables().map(|memtable| memtable.read().reserved_bytes).sum())
    }

    fn deficit_of(&self, lacking: u64, unflushed: u64) -> Option<Deficit> {
        // The sweep visits only flushed changes.
        let awaits_flush = self.sources.db.applied().revision < self.compacted;
        (lacking > 0).then(|| Deficit {
            lacking,
            unflushed,
            slack: self.disk.resume_margin(),
            limit: self.disk.limit().bytes,
            pending: awaits_flush.then_some(Remedy::Flush).or_else(|| self.retention.pending_sweep()),
            history: self.retention.rule(&self.disk),
            compactable: self.retention.compactable,
        })
    }

    /// The kept history that must go next, for its limit, or for puts or deletions that wait.
    pub(crate) fn kept_history_demand(&self) -> Option<Demand> {
        if self.disk.waits().is_deletion_parked
            && self.disk.deletions_fill_volume()
            && let Some(demand) = self.demand_of_deletions()
        {
            return Some(demand);
        }

        let shortfall = self.awaited_space().and_then(|deficit| deficit.shortfall());
        self.retention.demand(shortfall.unwrap_or_default(), &self.disk)
    }

    /// The estimated page bytes of the changes in memory.
    pub(crate) fn unflushed_bytes(&self) -> u64 {
        self.sources.memtables().map(|memtable| memtable.read().page_bytes).sum()
    }

    /// All bytes that count against the limit.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.disk.sizes().in_use + self.unflushed_bytes()
    }

    /// The limit for data, and at least the bytes in use.
    pub(crate) fn data_limit(&self) -> DataLimit {
        let limit = self.disk.limit();
        DataLimit { bytes: limit.bytes.max(self.used_bytes()), ..limit }
    }
}
