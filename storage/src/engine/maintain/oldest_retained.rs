//! Stores the policy of the kept history, counts the history, and drops as much of it as `Retention` demands.
//!
//! Age raises the floor of all keys. A demand takes the oldest versions of the range with the most bytes.

use std::time::Duration;

use compaction::history::Demand;

use crate::api::error::Error;
use crate::api::history::{HistoryLoss, OldVersions};
use crate::api::request::KeyRange;
use crate::api::types::Revision;
use crate::base::{Base, KeptHistory};
use crate::engine::maintain::{commit_space, rest_after_step};
use crate::engine::retention::{KeptHistoryCount, PolicyChange};
use crate::engine::shared::Shared;
use crate::engine::space::DiskEvent;

/// The most changes that a step visits.
const STEP_ROWS: usize = 100_000;

/// Stores a new policy, or else counts and drops history. A crash leaves the old row or the new one, and all versions
/// of that row. Errors: `NoSpace`, with nothing written; `Io`, `Corrupt`.
pub(super) fn follow(shared: &Shared) -> Result<(), Error> {
    let change = shared.published().retention.policy_change().clone();
    if change != PolicyChange::Unchanged {
        return store_policy(shared, &change);
    }

    let now = shared.clock.monotonic();
    if shared.published().retention.age_is_due(now) {
        drop_aged(shared, now)?;
    }

    let counted = count(shared)?;
    if counted.upto.is_some() {
        store_count(shared)?;
    }
    shared.publish_base(|head| head.retention.record_count(counted));
    if shared.published().retention.count_is_due() {
        // Without a stored count, the whole history is counted.
        rest_after_step(shared, now);
    }

    let demand = shared.published().kept_history_demand();
    if let Some(demand) = demand {
        drop_demanded(shared, demand)?;
    }
    Ok(())
}

fn store_policy(shared: &Shared, change: &PolicyChange) -> Result<(), Error> {
    let view = shared.view();
    let old = view.sources.base.kept();
    let kept = match change {
        PolicyChange::Keep(policy) => Some(KeptHistory::with_policy(old, policy.clone(), view.compacted)),
        PolicyChange::KeepNothing | PolicyChange::Unchanged => None,
    };
    store(shared, old, kept.as_ref())?;
    shared.publish_base(|head| head.retention.record_stored(change));
    Ok(())
}

/// Raises the floor past the versions that are too old.
fn drop_aged(shared: &Shared, now: Duration) -> Result<(), Error> {
    let wall_ms = shared.clock.wall_ms();
    let is_dated = !shared.published().time.awaits_correction(wall_ms);
    let view = shared.view();
    let Some(old) = view.sources.base.kept() else { return Ok(()) };
    let retention_ms = u64::try_from(old.policy.retention.as_millis()).unwrap_or(u64::MAX);
    let oldest_ms = wall_ms.saturating_sub(retention_ms);
    let aged = if is_dated { view.sources.reached_at(oldest_ms, view.current)? } else { None };

    let mut kept = old.clone();
    kept.raise_oldest_retained(aged.unwrap_or(old.oldest_retained).min(view.compacted));
    store(shared, Some(old), Some(&kept))?;
    shared.publish_base(|head| head.retention.record_aged(view.compacted, now));
    Ok(())
}

/// Takes a step of the count.
fn count(shared: &Shared) -> Result<KeptHistoryCount, Error> {
    let upto = shared.published().retention.countable();
    let base = shared.base();
    let is_complete = base.advance_tally(upto)?;
    Ok(KeptHistoryCount { upto: is_complete.then_some(upto), bytes: base.tally().bytes() })
}

/// Spares the next start a long count. Space that is scarce is left to the flushes.
fn store_count(shared: &Shared) -> Result<(), Error> {
    let base = shared.base();
    let lacks_space = shared.published().disk.puts_lack_space();
    if !lacks_space && base.store_tally()? { publish(shared, &base) } else { Ok(()) }
}

/// Drops the oldest versions of the busiest range, and records the loss.
fn drop_demanded(shared: &Shared, demand: Demand) -> Result<(), Error> {
    let head = shared.published();
    let reader = head.sources.base.clone();
    let upto = head.retention.countable();
    drop(head);
    let Some(kept) = reader.kept() else { return Ok(()) };

    let tally = shared.base().tally();
    let before = tally.bytes();
    let (range, step_bytes) = tally.busiest(demand, kept.busy_gaps());
    let begins = kept.begins_of(&range, demand.versions);
    let (target, _) = reader.oldest_retained_freeing(step_bytes, &range, demand.versions, begins, upto)?;
    let below = if demand.versions == OldVersions::Deleted && range == KeyRange::all() {
        let mut raised = kept.clone();
        raised.raise_oldest_retained(target);
        store(shared, Some(kept), Some(&raised))?;
        target
    } else {
        // It would keep each commit from reusing the pages of the one before.
        drop(reader);
        widen_gap(shared, &range, demand.versions, target)?
    };

    let counted = count(shared)?;
    let bytes = before.total().saturating_sub(counted.bytes.total());
    if bytes > 0 {
        let has_deletions = demand.versions == OldVersions::Deleted;
        let loss = HistoryLoss { range, below, bytes, has_deletions, cause: demand.cause };
        shared.published().retention.losses.add(loss);
    }

    // The count ends the wait for the sweep, so the loss is on record first.
    shared.publish_base(|head| head.retention.record_count(counted));
    Ok(())
}

/// Moves the beginning of a range's history towards `target`. Returns the new beginning.
///
/// Where space is short, a step takes several commits. Choosing the target anew for each would cost more than the commit.
/// A flush or a stop waits for one commit only.
fn widen_gap(shared: &Shared, range: &KeyRange, versions: OldVersions, target: Revision) -> Result<Revision, Error> {
    let base = shared.base();
    let mut rows_left = small!(STEP_ROWS, 2);
    let mut rows = commit_space::reserve_sweep(shared, rows_left)?;
    loop {
        let begins = base.widen_busy_gap(range, versions, target, rows)?;
        publish(shared, &base)?;

        rows_left -= rows;
        let head = shared.published();
        let flush_waits = head.sources.frozen.is_some() && !head.disk.is_commit_blocked();
        drop(head);
        if begins >= target || rows_left == 0 || flush_waits || shared.queue.is_ending() {
            return Ok(begins);
        }
        rows = match commit_space::reserve_sweep(shared, rows_left) {
            // The caller records what is gone already. The next step meets the error again.
            Err(Error::NoSpace) => return Ok(begins),
            reserved => reserved?,
        };
    }
}

/// Commits and publishes the row, unless base has it already.
fn store(shared: &Shared, old: Option<&KeptHistory>, kept: Option<&KeptHistory>) -> Result<(), Error> {
    if kept == old {
        return Ok(());
    }
    let base = shared.base();
    base.reserve_sweep(1)?;
    base.set_kept(kept)?;
    publish(shared, &base)
}

fn publish(shared: &Shared, base: &Base) -> Result<(), Error> {
    let reader = base.reader()?;
    shared.publish_base(|head| {
        head.set_base_reader(reader, base);
        if head.sources.frozen.is_none() {
            head.disk.note(DiskEvent::Committed);
        }
    });
    Ok(())
}
