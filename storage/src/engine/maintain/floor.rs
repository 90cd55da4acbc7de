//! Stores the policy of the kept history, and raises its floor as far as `Retention` demands.

use crate::api::error::Error;
use crate::base::KeptHistory;
use crate::engine::retention::{FloorLook, PolicyChange};
use crate::engine::shared::{Shared, View};

/// Stores a new policy, or else raises the floor. A crash leaves the old row or the new one, and all versions of both.
/// Errors: `NoSpace`, with nothing written; `Io`, `Corrupt`.
pub(super) fn follow(shared: &Shared) -> Result<(), Error> {
    let head = shared.published();
    let view = head.view();
    let change = head.retention.policy_change().clone();
    let surplus = head.retention.surplus_bytes(head.space_pressure());
    drop(head);
    let look = FloorLook { compacted: view.compacted, at: shared.clock.monotonic() };
    let old = view.sources.base.kept();
    let kept = match &change {
        PolicyChange::Keep(policy) => Some(KeptHistory::with_policy(old, policy.clone(), view.compacted)),
        PolicyChange::KeepNothing => None,
        PolicyChange::Unchanged => old.map(|old| raised(old, &view, surplus, shared.clock.wall_ms())).transpose()?,
    };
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
            head.disk.out_of_room &= head.sources.frozen.is_some();
        }
        head.retention.note_stored(&change, look);
    });
    Ok(())
}

/// The history without the versions that are too old at `now_ms`, and without its oldest `surplus` bytes.
fn raised(old: &KeptHistory, view: &View, surplus: u64, now_ms: u64) -> Result<KeptHistory, Error> {
    let mut kept = old.clone();
    if surplus > 0 {
        kept.raise_floor(view.sources.base.floor_freeing(surplus, kept.floor, view.compacted)?);
    }
    let retention_ms = u64::try_from(kept.policy.retention.as_millis()).unwrap_or(u64::MAX);
    let aged = view.sources.reached_at(now_ms.saturating_sub(retention_ms), view.current)?;
    kept.raise_floor(aged.unwrap_or(kept.floor).min(view.compacted));
    Ok(kept)
}
