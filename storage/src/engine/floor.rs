//! Raises the floor of the history when old versions are too old, too many, or take room that puts need.

use std::time::Duration;

use crate::api::error::Error;
use crate::api::history::HistoryPolicy;
use crate::api::types::Revision;
use crate::base::KeptHistory;
use crate::engine::shared::{Published, Shared};

/// The default share of the data limit for old versions.
const LIMIT_SHARE: u64 = 8;
/// A move drops this share of the limit more than it must, because choosing the floor reads all of `index`.
const SLACK_SHARE: u64 = 8;
/// The floor follows the clock in steps of this share of the retention, within bounds. Each step costs two commits.
const AGE_STEPS: u32 = 16;
const AGE_STEP_MIN: Duration = Duration::from_secs(1);
const AGE_STEP_MAX: Duration = Duration::from_secs(300);

/// The reasons to look at the floor again.
#[derive(Debug, Default)]
pub(crate) struct FloorDemands {
    /// A policy that is not in base yet.
    pub(crate) policy: Option<Option<HistoryPolicy>>,
    /// The bytes of the puts that wait for room.
    pub(crate) waiting_bytes: u64,
    /// The compacted revision and the monotonic time of the last look.
    looked: Option<(Revision, Duration)>,
}

impl Published {
    pub(crate) fn kept(&self) -> Option<&KeptHistory> {
        self.sources.base.kept()
    }

    /// True if compacted versions are kept or still being dropped.
    pub(crate) fn has_history(&self) -> bool {
        self.kept().is_some() && self.swept < self.compacted
    }

    /// The sweep has visited all changes up to this revision, with one of its cursors.
    pub(crate) fn visited(&self) -> Revision {
        self.kept().map_or(self.swept, |kept| kept.gaps_swept.max(self.swept))
    }

    pub(crate) fn history_bytes_max(&self) -> u64 {
        self.kept().map_or(0, |kept| kept.policy.bytes_max.unwrap_or(self.data_limit().bytes / LIMIT_SHARE))
    }

    /// True if `follow` may have work.
    pub(crate) fn floor_is_due(&self, now: Duration) -> bool {
        let Some(kept) = self.kept().filter(|kept| kept.floor < self.compacted) else { return false };
        let step = (kept.policy.retention / AGE_STEPS).clamp(AGE_STEP_MIN, AGE_STEP_MAX);
        let is_recent = |(compacted, at): (Revision, Duration)| compacted == self.compacted && now < at + step;
        !self.floor_demands.looked.is_some_and(is_recent) || self.surplus_bytes() > 0
    }

    /// The bytes of old versions that must go. It is 0 while the figures include versions that are about to go.
    fn surplus_bytes(&self) -> u64 {
        if self.sweep_is_due() || self.droppable() < self.compacted {
            return 0;
        }
        let old = self.sources.base.old_bytes();
        let limit = self.history_bytes_max();
        let lacking = if self.uncounted { 0 } else { self.lacking_bytes() };
        match old.saturating_sub(limit).max(lacking) {
            0 => 0,
            surplus => surplus.saturating_add(limit.min(old) / SLACK_SHARE),
        }
    }

    /// The room that puts or a rewrite lack. History yields at twice the room at which the alarm is raised.
    fn lacking_bytes(&self) -> u64 {
        if self.out_of_room {
            return u64::MAX;
        }
        let for_puts = (2 * self.budget.useful).max(self.floor_demands.waiting_bytes);
        for_puts.saturating_sub(self.remaining(0)).max(self.budget.lacking_for_copy(self.in_use))
    }
}

/// Stores a new policy, or else raises the floor. A crash leaves the old row or the new one, and all versions of both.
/// Errors: `NoSpace`, with nothing written; `Io`, `Corrupt`.
pub(super) fn follow(shared: &Shared) -> Result<(), Error> {
    let (view, policy, surplus) = {
        let head = shared.published();
        (head.view(), head.floor_demands.policy.clone(), head.surplus_bytes())
    };
    let old = view.sources.base.kept();
    let compacted = view.compacted;
    let now = shared.clock.monotonic();
    let mut kept = old.cloned();
    if let Some(policy) = &policy {
        kept = policy.clone().map(|policy| KeptHistory::with_policy(old, policy, compacted));
    } else if let Some(kept) = &mut kept {
        let retention_ms = u64::try_from(kept.policy.retention.as_millis()).unwrap_or(u64::MAX);
        let aged = view.sources.reached_at(shared.clock.wall_ms().saturating_sub(retention_ms), view.current)?;
        if surplus > 0 {
            kept.raise_floor(view.sources.base.floor_freeing(surplus, kept.floor, compacted)?);
        }
        kept.raise_floor(aged.unwrap_or(kept.floor).min(compacted));
    }
    let base = shared.base();
    let mut snapshot = None;
    if kept.as_ref() != old {
        base.reserve_sweep(1)?;
        base.set_kept(kept.as_ref())?;
        snapshot = Some(base.snapshot()?);
    }
    shared.publish_base(|head| {
        if let Some(snapshot) = snapshot {
            head.take_base(snapshot, &base);
            head.out_of_room &= head.sources.frozen.is_some();
        }
        head.floor_demands.looked = policy.is_none().then_some((compacted, now));
        head.floor_demands.policy.take_if(|waiting| Some(&*waiting) == policy.as_ref());
    });
    Ok(())
}
