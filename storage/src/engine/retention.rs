//! Decides which versions may go: compacted ones, unless a hold or the kept history needs them.
//!
//! The floor of the history rises when old versions are too old, too many, or take room that puts need. Anything else
//! that must keep versions stored takes a hold.

use std::sync::Arc;
use std::time::Duration;

use crate::api::history::HistoryPolicy;
use crate::api::types::Revision;
use crate::base::{KeptHistory, Snapshot};
use crate::engine::holds::{RevisionHold, RevisionHolds};

/// The default share of the data limit for old versions.
const LIMIT_SHARE: u64 = 8;
/// A move of the floor drops this share of the limit more than it must, because each move costs two commits.
const SLACK_SHARE: u64 = 8;
/// The floor follows the clock in steps of this share of the retention, within bounds.
const AGE_STEPS: u32 = 16;
const AGE_STEP_MIN: Duration = Duration::from_secs(1);
const AGE_STEP_MAX: Duration = Duration::from_secs(300);

/// The state of the sweep, and all reasons to hold it back.
#[derive(Debug)]
pub(crate) struct Retention {
    compacted: Revision,
    stored: StoredVersions,
    holds: RevisionHolds,
    policy_change: PolicyChange,
    last_look: Option<FloorLook>,
}

/// The figures of the last commit of base.
#[derive(Debug)]
struct StoredVersions {
    /// The revision that base has reached.
    flushed: Revision,
    swept: Revision,
    kept: Option<KeptHistory>,
    old_bytes: u64,
}

/// A policy that is not in base yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PolicyChange {
    Unchanged,
    Keep(HistoryPolicy),
    KeepNothing,
}

/// When the floor was last brought up to date.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FloorLook {
    pub(crate) compacted: Revision,
    /// On the monotonic clock.
    pub(crate) at: Duration,
}

/// The space that history competes for, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpacePressure {
    pub(crate) data_limit: u64,
    /// The room that puts or a rewrite lack.
    pub(crate) lacking: u64,
}

impl StoredVersions {
    fn of(base: &Snapshot) -> StoredVersions {
        StoredVersions {
            flushed: base.applied().revision,
            swept: base.swept(),
            kept: base.kept().cloned(),
            old_bytes: base.old_bytes(),
        }
    }
}

impl Retention {
    pub(super) fn new(base: &Snapshot, compacted: Revision) -> Retention {
        Retention {
            compacted,
            stored: StoredVersions::of(base),
            holds: RevisionHolds::default(),
            policy_change: PolicyChange::Unchanged,
            last_look: None,
        }
    }

    /// Takes the figures of a commit of base.
    pub(super) fn take_base(&mut self, base: &Snapshot) {
        self.stored = StoredVersions::of(base);
    }

    pub(super) fn take_compacted(&mut self, compacted: Revision) {
        self.compacted = compacted;
    }

    /// The history that base keeps, if it keeps any.
    pub(crate) fn kept(&self) -> Option<&KeptHistory> {
        self.stored.kept.as_ref()
    }

    /// True if compacted versions are kept or still being dropped.
    pub(super) fn has_history(&self) -> bool {
        self.kept().is_some() && self.stored.swept < self.compacted
    }

    /// The sweep has visited all changes up to this revision, and kept none of them as history.
    pub(crate) fn swept(&self) -> Revision {
        self.stored.swept
    }

    /// The sweep has visited all changes up to this revision, with one of its cursors.
    pub(crate) fn visited(&self) -> Revision {
        self.kept().map_or(self.swept(), |kept| kept.gaps_swept.max(self.swept()))
    }

    /// The revision up to which compacted versions may be dropped.
    pub(super) fn droppable(&self) -> Revision {
        self.holds.lowest().map_or(self.compacted, |held| held.min(self.compacted))
    }

    /// True if a hold keeps compacted versions stored.
    pub(super) fn is_held_back(&self) -> bool {
        self.droppable() < self.compacted
    }

    /// True if the sweep has work. It never goes beyond the revision of base.
    pub(crate) fn sweep_is_due(&self) -> bool {
        let upto = self.droppable().min(self.stored.flushed);
        self.visited() < upto || self.kept().is_some_and(|kept| self.swept() < kept.floor.min(upto))
    }

    /// Holds a revision that is not compacted. A flush or sweep that is under way drops nothing of it.
    pub(super) fn hold(&mut self, revision: Revision, now: Duration) -> Arc<RevisionHold> {
        self.holds.add(revision, now)
    }

    /// Notes a step of the holder. False if the hold has ended.
    pub(super) fn renew(&self, hold: &Arc<RevisionHold>, now: Duration) -> bool {
        self.holds.renew(hold, now)
    }

    /// Ends the holds below the compacted revision that have stalled, and all of them if space is scarce.
    pub(super) fn end_holds(&mut self, space_is_scarce: bool, now: Duration) {
        self.holds.end_below(self.compacted, space_is_scarce, now);
    }

    /// Asks for a policy to be stored, unless base has it already.
    pub(crate) fn ask_for(&mut self, policy: Option<HistoryPolicy>) {
        if self.policy_waits() || self.kept().map(|kept| &kept.policy) != policy.as_ref() {
            self.policy_change = policy.map_or(PolicyChange::KeepNothing, PolicyChange::Keep);
        }
    }

    pub(super) fn policy_change(&self) -> &PolicyChange {
        &self.policy_change
    }

    /// True if a policy was asked for and is not in base yet.
    pub(crate) fn policy_waits(&self) -> bool {
        self.policy_change != PolicyChange::Unchanged
    }

    /// Notes that base has this change now or, without a change, that the floor is up to date.
    pub(super) fn note_stored(&mut self, change: &PolicyChange, look: FloorLook) {
        self.last_look = (*change == PolicyChange::Unchanged).then_some(look);
        // Another policy may have been asked for meanwhile.
        if self.policy_change == *change {
            self.policy_change = PolicyChange::Unchanged;
        }
    }

    /// The most bytes that old versions may take.
    pub(crate) fn bytes_max(&self, data_limit: u64) -> u64 {
        self.kept().map_or(0, |kept| kept.policy.bytes_max.unwrap_or(data_limit / LIMIT_SHARE))
    }

    /// True if the floor may have to rise.
    pub(super) fn floor_is_due(&self, pressure: SpacePressure, now: Duration) -> bool {
        let Some(kept) = self.kept().filter(|kept| kept.floor < self.compacted) else { return false };
        let step = (kept.policy.retention / AGE_STEPS).clamp(AGE_STEP_MIN, AGE_STEP_MAX);
        let is_recent = |look: FloorLook| look.compacted == self.compacted && now < look.at + step;
        !self.last_look.is_some_and(is_recent) || self.surplus_bytes(pressure) > 0
    }

    /// The bytes of old versions that must go. It is 0 while the figures include versions that are about to go.
    pub(super) fn surplus_bytes(&self, pressure: SpacePressure) -> u64 {
        if self.sweep_is_due() || self.is_held_back() {
            return 0;
        }
        let old = self.stored.old_bytes;
        let limit = self.bytes_max(pressure.data_limit);
        match old.saturating_sub(limit).max(pressure.lacking) {
            0 => 0,
            surplus => surplus.saturating_add(limit.min(old) / SLACK_SHARE),
        }
    }
}
