//! Decides which old versions may be deleted.
//!
//! A compaction makes a version unreadable if a newer version of its key lies at or below the compacted revision. The
//! *sweep* deletes such versions from the database file later. Three things limit how far it goes:
//!
//! - The flushed revision: the sweep sees only what is in the database file.
//! - A *pin*, which a snapshot, a backup or a scan takes on the revision that it reads.
//! - The *kept history*: compacted versions that stay stored, from the oldest retained revision on. They are dropped
//!   when they are too old, or when `compaction`'s `KeptHistoryRule` demands their space. A server's `VersionRule`
//!   decides which versions are kept at all.
//!
//! This file only decides. `maintain/` does the work.

use std::sync::Arc;
use std::time::Duration;

use compaction::history::{Demand, KeptHistoryRule, Shortfall, age_step, default_limit};
use compaction::space::Remedy;

use crate::db::{DbReader, KeptHistory, RuleProgress, RuleSchedule};
use crate::engine::history_losses::KeptHistoryLosses;
use crate::engine::pins::{RevisionPin, RevisionPins};
use crate::engine::space::DiskUse;
use crate::model::history::{
    HistoryErasure, HistoryGap, HistoryLoss, HistoryPolicy, KeptBytes, LossCause, SparedSpan, SweepRule, VersionRule,
};
use crate::model::request::KeyRange;
use crate::model::types::Revision;
use crate::mvcc::apply::State;

/// The progress of the sweep, and all limits on it.
#[derive(Debug)]
pub(crate) struct Retention {
    compacted: Revision,
    /// The revision below which a compaction has ended all kept history. The database file learns of it later.
    erased: Revision,
    /// The last such compaction in this process that has dropped anything.
    erasure: Option<HistoryErasure>,
    spared: SparedSpan,
    /// `None` in a library.
    rules: Option<GivenRules>,
    stored: StoredVersions,
    pins: RevisionPins,
    policy_change: PolicyChange,
    /// The compacted revision and the monotonic time when the kept history was last checked for versions that are too
    /// old.
    aged: Option<(Revision, Duration)>,
    count: KeptHistoryCount,
    /// True until this process sets a policy or takes its first write. The stored policy may stem from an earlier start
    /// with other settings, so it drops nothing meanwhile.
    awaits_settings: bool,
    /// An upper bound for the bytes that an early compaction would free. It is 0 without automatic compaction, and
    /// unlimited until the compactor has counted.
    pub(crate) compactable: u64,
    pub(crate) losses: KeptHistoryLosses,
}

/// A server's rule for old versions, and the one that it replaces.
#[derive(Debug)]
struct GivenRules {
    given: Arc<dyn VersionRule>,
    earlier: Option<Arc<dyn VersionRule>>,
    schedule: RuleSchedule,
    is_provisional: bool,
}

/// What the database file contains as of its last commit.
#[derive(Debug)]
struct StoredVersions {
    /// The revision that the database file has reached.
    flushed: Revision,
    swept: Revision,
    /// How far the rows of kept history have left `index`.
    moved_upto: Revision,
    kept: Option<KeptHistory>,
    current_bytes: u64,
    encodings: Encodings,
}

/// How far the stored values are compressed. If this changes, so do the sizes of kept versions, and they are counted
/// again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Encodings {
    compresses: bool,
    /// The replaced versions up to this revision are stored as deltas.
    deltas_upto: Revision,
    /// Some values still follow an earlier setting.
    has_backlog: bool,
}

impl Encodings {
    fn of(db: &DbReader) -> Encodings {
        let compression = db.compression();
        Encodings {
            compresses: compression.is_on,
            deltas_upto: compression.deltas_upto,
            has_backlog: compression.has_backlog(),
        }
    }
}

/// A change to the policy of the kept history that is not stored in the database file yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PolicyChange {
    Unchanged,
    Keep(HistoryPolicy),
    KeepNothing,
}

/// The bytes of kept history that the maintenance thread has counted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeptHistoryCount {
    /// The revision that the count has reached; `None` while revisions are missing.
    pub(crate) upto: Option<Revision>,
    pub(crate) bytes: KeptBytes,
}

impl StoredVersions {
    fn of(db: &DbReader) -> StoredVersions {
        StoredVersions {
            flushed: db.applied().revision,
            swept: db.swept(),
            moved_upto: db.moved_upto(),
            kept: db.kept().cloned(),
            current_bytes: db.current_bytes(),
            encodings: Encodings::of(db),
        }
    }
}

impl Retention {
    pub(super) fn new(db: &DbReader, state: &State) -> Retention {
        Retention {
            compacted: state.applied.compacted,
            erased: state.erased,
            erasure: None,
            spared: db.kept().and_then(|kept| kept.rule).unwrap_or_default().spared,
            rules: None,
            stored: StoredVersions::of(db),
            pins: RevisionPins::default(),
            policy_change: PolicyChange::Unchanged,
            aged: None,
            count: KeptHistoryCount::default(),
            awaits_settings: true,
            compactable: 0,
            losses: KeptHistoryLosses::default(),
        }
    }

    /// The revision up to which old versions may be dropped: the compacted revision, or the lowest pin below it.
    pub(super) fn droppable(&self) -> Revision {
        self.pins.lowest().map_or(self.compacted, |pinned| pinned.min(self.compacted))
    }

    /// The limit for the sweep and for the count of kept history: `droppable`, but at most the flushed revision.
    pub(super) fn countable(&self) -> Revision {
        self.droppable().min(self.stored.flushed)
    }

    /// The lowest pinned revision at or above `from`.
    pub(crate) fn oldest_pinned(&self, from: Revision) -> Option<Revision> {
        self.pins.lowest_from(from)
    }

    /// True if a pin keeps compacted versions stored.
    pub(super) fn is_pinned(&self) -> bool {
        self.droppable() < self.compacted
    }

    /// True if the sweep has work. It never goes beyond the revision of the database file.
    pub(crate) fn sweep_is_due(&self) -> bool {
        let upto = self.countable();
        self.visited() < upto || self.kept().is_some_and(|kept| self.swept() < kept.oldest_retained.min(upto))
    }

    /// Pins a revision that is not compacted. Even a flush or sweep that is already running drops no version that it
    /// needs.
    pub(super) fn pin(&mut self, revision: Revision, now: Duration) -> Arc<RevisionPin> {
        self.pins.add(revision, now)
    }

    /// Records that the pin's owner has made progress. Returns false if the pin has been ended.
    pub(super) fn renew(&self, pin: &Arc<RevisionPin>, now: Duration) -> bool {
        self.pins.renew(pin, now)
    }

    /// Ends the pins below the compacted revision whose owners have stalled. If space is scarce, ends all pins below
    /// it.
    pub(super) fn end_pins(&mut self, space_is_scarce: bool, now: Duration) {
        self.pins.end_below(self.compacted, space_is_scarce, now);
    }

    /// Updates `stored` after a commit of the database file. Invalidates the count if the gaps or the encodings have
    /// changed.
    pub(super) fn set_db_reader(&mut self, db: &DbReader) {
        let before = std::mem::replace(&mut self.stored, StoredVersions::of(db));
        let has_other_gaps = before.kept.as_ref().map(KeptHistory::gaps) != self.kept().map(KeptHistory::gaps);
        if has_other_gaps || before.encodings != self.stored.encodings {
            self.count.upto = None;
        }
    }

    /// Follows the compactions that were applied, and records one that drops kept history.
    pub(super) fn on_applied(&mut self, state: &State) {
        if state.erased > self.erased {
            // What the sweep has not visited yet is not counted either.
            let has_history = self.kept_bytes().total() > 0 || self.visited() < self.compacted;
            if has_history && self.compacted_history().is_some() {
                let below = state.erased;
                self.erasure = Some(HistoryErasure { below, time_ms: state.applied.time_ms });
                self.record_loss(KeyRange::all(), below, LossCause::Compaction);
            }
            self.erased = state.erased;
        }
        self.compacted = state.applied.compacted;
        self.spared = self.spared.then(state.spared);
    }

    pub(super) fn record_joins(&mut self, joined: Vec<HistoryGap>) {
        joined.into_iter().for_each(|gap| self.record_loss(gap.range, gap.begins, LossCause::Join));
    }

    fn record_loss(&mut self, range: KeyRange, below: Revision, cause: LossCause) {
        self.losses.add(HistoryLoss { range, below, bytes: 0, has_deletions: true, cause });
    }

    /// The revision below which no key has kept history, even if the database file does not say so yet.
    pub(crate) fn erased(&self) -> Revision {
        self.erased
    }

    /// The last compaction that has dropped kept history.
    pub(crate) fn erasure(&self) -> Option<HistoryErasure> {
        self.erasure.or(self.kept()?.erasure)
    }

    /// True if the database file must learn of an erasure or of the rule's state: for the sweep, or to remember it.
    pub(crate) fn rows_are_due(&self) -> bool {
        let Some(kept) = self.kept() else { return false };
        kept.oldest_retained < self.erased.min(self.stored.flushed)
            || kept.erasure != self.erasure()
            || kept.rule != self.rule_progress()
    }

    /// Takes a server's rule. If it is a new one, it applies above the revision `compacted`.
    pub(crate) fn set_rule(&mut self, given: Arc<dyn VersionRule>, compacted: Revision) {
        let stored = self.kept().and_then(|kept| kept.rule).map(|progress| progress.schedule);
        let schedule = RuleSchedule::after_start(stored, given.id(), compacted);
        let earlier = if schedule.earlier_id == 0 { None } else { Some(given.earlier(schedule.earlier_id)) };
        self.rules = Some(GivenRules { given, earlier, schedule, is_provisional: true });
    }

    /// Records whether a member could not read a file that the rule has changed.
    pub(crate) fn set_provisional(&mut self, is_provisional: bool) {
        self.rules.iter_mut().for_each(|rules| rules.is_provisional = is_provisional);
    }

    /// True if the rule applies to some kept history, and every member could read the result.
    pub(crate) fn rule_needs_feature(&self) -> bool {
        self.compacted_history().is_some() && self.version_rule().is_some_and(|rule| !rule.is_provisional)
    }

    /// The rule that applies to the next compaction.
    pub(crate) fn next_rule(&self) -> Option<Arc<dyn VersionRule>> {
        self.rules.as_ref().map(|rules| Arc::clone(&rules.given))
    }

    /// The progress of the rule, as it is stored or is to be stored.
    pub(crate) fn rule_progress(&self) -> Option<RuleProgress> {
        let mut progress = self.kept().and_then(|kept| kept.rule);
        if let Some(rules) = &self.rules {
            let progress = progress.get_or_insert_default();
            progress.schedule = rules.schedule;
            progress.spared = self.spared;
        }
        progress
    }

    /// The rule that is in force.
    pub(crate) fn version_rule(&self) -> Option<SweepRule> {
        let GivenRules { given, earlier, schedule, is_provisional } = self.rules.as_ref()?;
        let rule = if self.compacted > schedule.waits_for { given } else { earlier.as_ref()? };
        let routine = if self.spared.upto == self.compacted { self.spared.behind } else { self.compacted };
        let drops_upto = if *is_provisional { Revision::FIRST } else { routine };
        Some(SweepRule { rule: Arc::clone(rule), is_provisional: *is_provisional, drops_upto })
    }

    /// The policy and the extent of the kept history; `None` if the store keeps none.
    pub(crate) fn kept(&self) -> Option<&KeptHistory> {
        self.stored.kept.as_ref()
    }

    /// True if a flush compresses values.
    pub(super) fn compresses(&self) -> bool {
        self.stored.encodings.compresses
    }

    /// Lets the policy drop history from now on.
    pub(crate) fn confirm_settings(&mut self) {
        self.awaits_settings = false;
    }

    /// The sweep has deleted every unreadable version up to this revision, and spared none as kept history.
    pub(crate) fn swept(&self) -> Revision {
        self.stored.swept
    }

    /// How far the sweep has got with any of its passes. The retire pass deletes only the versions that are not kept,
    /// and moves the rows of the others.
    pub(crate) fn visited(&self) -> Revision {
        let Some(kept) = self.kept() else { return self.swept() };
        let ruled = self.version_rule().map_or(kept.retire_cursor, |rule| kept.rule_cursor(&rule));
        kept.retire_cursor.min(self.stored.moved_upto).min(ruled).max(self.swept())
    }

    /// Asks for a policy to be stored, unless the database file has it already.
    pub(crate) fn ask_for(&mut self, policy: Option<HistoryPolicy>) {
        self.confirm_settings();
        if self.policy_waits() || self.kept().map(|kept| &kept.policy) != policy.as_ref() {
            self.policy_change = policy.map_or(PolicyChange::KeepNothing, PolicyChange::Keep);
        }
    }

    pub(super) fn policy_change(&self) -> &PolicyChange {
        &self.policy_change
    }

    /// True if a policy was asked for and is not in the database file yet.
    pub(crate) fn policy_waits(&self) -> bool {
        self.policy_change != PolicyChange::Unchanged
    }

    /// Records that this change of the policy is stored in the database file.
    pub(super) fn record_stored(&mut self, change: &PolicyChange) {
        self.aged = None;
        self.count.upto = None;
        // Another policy may have been asked for meanwhile.
        if self.policy_change == *change {
            self.policy_change = PolicyChange::Unchanged;
        }
    }

    /// Records that the kept history was checked for versions that are too old.
    pub(super) fn record_aged(&mut self, compacted: Revision, now: Duration) {
        self.aged = Some((compacted, now));
    }

    pub(super) fn record_count(&mut self, count: KeptHistoryCount) {
        self.count = count;
    }

    /// The kept history, if it contains anything: its oldest retained revision is below the compacted revision.
    fn compacted_history(&self) -> Option<&KeptHistory> {
        self.kept().filter(|kept| kept.oldest_retained.max(self.erased) < self.compacted)
    }

    pub(crate) fn kept_bytes(&self) -> KeptBytes {
        if self.compacted_history().is_some() { self.count.bytes } else { KeptBytes::default() }
    }

    /// The most bytes that kept history may take.
    pub(crate) fn bytes_max(&self, data_limit: u64) -> u64 {
        let default = default_limit(data_limit, self.compresses().then_some(self.stored.current_bytes));
        self.kept().map_or(0, |kept| kept.policy.bytes_max.unwrap_or(default))
    }

    /// True if versions may have become too old.
    pub(super) fn age_is_due(&self, now: Duration) -> bool {
        let Some(kept) = self.compacted_history() else { return false };
        if !self.is_in_force() {
            return false;
        }

        let interval = age_step(kept.policy.retention);
        self.aged.is_none_or(|(compacted, at)| compacted != self.compacted || now >= at + interval)
    }

    pub(super) fn count_is_due(&self) -> bool {
        self.compacted_history().is_some() && self.count.upto != Some(self.countable())
    }

    /// True if the stored policy is the one that this process wants.
    fn is_in_force(&self) -> bool {
        !self.awaits_settings && !self.policy_waits()
    }

    /// `Remedy::Sweep` if the sweep may still free space, or if the count may find kept history to drop.
    pub(crate) fn pending_sweep(&self) -> Option<Remedy> {
        let is_due = self.sweep_is_due() || self.count_is_due() || self.rows_are_due();
        if is_due || self.is_pinned() { Some(Remedy::Sweep) } else { None }
    }

    /// The kept history to drop next, if any. Returns `None` while a sweep or count is due, because the counted bytes
    /// are out of date then.
    pub(super) fn demand(&self, shortfall: Shortfall, disk: &DiskUse) -> Option<Demand> {
        if self.sweep_is_due() || self.count_is_due() || !self.is_in_force() {
            return None;
        }
        self.rule(disk).demand(shortfall)
    }

    /// The rule for dropping kept history. Its size limit ignores other programs' files, which may be deleted again.
    /// Its reserves depend on the space that is actually left.
    pub(super) fn rule(&self, disk: &DiskUse) -> KeptHistoryRule {
        KeptHistoryRule::new(self.kept_bytes(), self.bytes_max(disk.steady_limit()), disk.limit().bytes)
    }
}
