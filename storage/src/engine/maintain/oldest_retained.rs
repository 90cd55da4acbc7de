//! Maintains the kept history: the compacted versions that stay stored, from the oldest retained revision on.
//!
//! Kept history is dropped for two reasons. When versions become too old, the oldest retained revision rises for all
//! keys. When `Retention` demands space, the key range with the most kept bytes loses its oldest versions.
//!
//! The new oldest retained revision is committed before the sweep deletes any version below it. So after a crash, the
//! database file never claims a version that it lacks.

use std::time::Duration;

use compaction::history::Demand;

use crate::db::{Db, KeptHistory};
use crate::engine::maintain::{commit_space, rest_after_step};
use crate::engine::retention::{KeptHistoryCount, PolicyChange};
use crate::engine::shared::Shared;
use crate::engine::space::DiskEvent;
use crate::model::error::Error;
use crate::model::history::{HistoryLoss, OldVersions};
use crate::model::request::KeyRange;
use crate::model::types::Revision;

/// The most changes that a step visits.
const STEP_ROWS: usize = 100_000;

/// Stores a new policy or an erasure if one is pending. Otherwise drops the versions that are too old, counts the rest, and drops
/// more if space demands it.
///
/// A crash leaves the old `KeptHistory` row or the new one, with all versions that this row promises. Errors:
/// `NoSpace`, with nothing written; `Io`, `Corrupt`.
pub(super) fn follow(shared: &Shared) -> Result<(), Error> {
    let change = shared.published().retention.policy_change().clone();
    if change != PolicyChange::Unchanged {
        return store_policy(shared, &change);
    }

    if shared.published().retention.rows_are_due() {
        return store_rows(shared);
    }

    let now = shared.clock.monotonic();
    if shared.published().retention.age_is_due(now) {
        drop_aged(shared, now)?;
    }

    let counted = count(shared)?;
    if counted.upto.is_some() {
        store_count(shared)?;
    }
    shared.publish_db(|head| head.retention.record_count(counted));
    if shared.published().retention.count_is_due() {
        // The count needs more steps. It takes many if no count was stored, so leave time to the clients.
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
    let old = view.sources.db.kept();
    let rule = shared.published().retention.rule_progress();
    let kept = match change {
        PolicyChange::Keep(policy) => {
            let mut kept = KeptHistory::with_policy(old, policy.clone(), view.compacted);
            kept.rule = rule;
            Some(kept)
        }
        PolicyChange::KeepNothing | PolicyChange::Unchanged => None,
    };
    store(shared, old, kept.as_ref())?;
    shared.publish_db(|head| head.retention.record_stored(change));
    Ok(())
}

/// Stores what the last `Forget` commands mean for the kept history. So the sweep need not wait for their flush.
fn store_rows(shared: &Shared) -> Result<(), Error> {
    let head = shared.published();
    let Some(old) = head.retention.kept().cloned() else { return Ok(()) };
    let mut kept = old.clone();
    kept.raise_oldest_retained(head.retention.erased());
    kept.erasure = head.retention.erasure();
    kept.rule = head.retention.rule_progress();
    drop(head);
    store(shared, Some(&old), Some(&kept))
}

/// Raises the oldest retained revision past the versions that are too old.
fn drop_aged(shared: &Shared, now: Duration) -> Result<(), Error> {
    let time = shared.published().time;
    let view = shared.view();
    let Some(old) = view.sources.db.kept() else { return Ok(()) };
    // The clock is read last, so that no time of a wrong clock meets the marks from after its correction.
    let oldest_ms = shared.wall_clock.confirmed_time_ago_ms(old.policy.retention);
    let is_dated = !time.awaits_correction(shared.clock.wall_ms());
    let aged = if is_dated { view.sources.reached_at(oldest_ms, view.current)? } else { None };

    let mut kept = old.clone();
    kept.raise_oldest_retained(aged.unwrap_or(old.oldest_retained).min(view.compacted));
    store(shared, Some(old), Some(&kept))?;
    shared.publish_db(|head| head.retention.record_aged(view.compacted, now));
    Ok(())
}

/// Counts the bytes of the next batch of kept versions.
fn count(shared: &Shared) -> Result<KeptHistoryCount, Error> {
    let upto = shared.published().retention.countable();
    let db = shared.db();
    let is_complete = db.advance_kept_size(upto)?;
    Ok(KeptHistoryCount { upto: is_complete.then_some(upto), bytes: db.kept_size().bytes() })
}

/// Stores the count, so that the next start need not repeat it. Does nothing while space is scarce, because flushes
/// need it.
fn store_count(shared: &Shared) -> Result<(), Error> {
    let db = shared.db();
    let lacks_space = shared.published().disk.puts_lack_space();
    if !lacks_space && db.store_kept_size()? { publish(shared, &db) } else { Ok(()) }
}

/// Drops the oldest versions of the busiest range, and records the loss.
fn drop_demanded(shared: &Shared, demand: Demand) -> Result<(), Error> {
    let head = shared.published();
    let reader = head.sources.db.clone();
    let upto = head.retention.countable();
    drop(head);
    let Some(kept) = reader.kept() else { return Ok(()) };

    let kept_size = shared.db().kept_size();
    let before = kept_size.bytes();
    let (range, step_bytes) = kept_size.busiest(demand, kept.evicted_gaps());
    let begins = kept.begins_of(&range, demand.versions);
    let (target, _) = reader.revision_that_frees(step_bytes, &range, demand.versions, begins, upto)?;
    let below = if demand.versions == OldVersions::Deleted && range == KeyRange::all() {
        let mut raised = kept.clone();
        raised.raise_oldest_retained(target);
        store(shared, Some(kept), Some(&raised))?;
        target
    } else {
        // An open reader would keep each of the following commits from reusing the pages of the one before.
        drop(reader);
        evict(shared, &range, demand.versions, target)?
    };

    let counted = count(shared)?;
    let bytes = before.total().saturating_sub(counted.bytes.total());
    if bytes > 0 {
        let has_deletions = demand.versions == OldVersions::Deleted;
        let loss = HistoryLoss { range, below, bytes, has_deletions, cause: demand.cause };
        shared.published().retention.losses.add(loss);
    }

    // Publishing the count wakes the callers that wait for the sweep. They must find the loss, so it is recorded first.
    shared.publish_db(|head| head.retention.record_count(counted));
    Ok(())
}

/// Evicts a range's oldest kept versions, up to `target` at most. Returns the revision at which its kept history now
/// begins.
///
/// If space is short, this takes several small commits. They share one target, because choosing a target costs more
/// than a commit. A flush or a stop ends the loop, so either waits for one commit only.
fn evict(shared: &Shared, range: &KeyRange, versions: OldVersions, target: Revision) -> Result<Revision, Error> {
    let db = shared.db();
    let mut rows_left = small!(STEP_ROWS, 2);
    let mut rows = commit_space::reserve_sweep(shared, rows_left)?;
    loop {
        let begins = db.evict(range, versions, target, rows)?;
        publish(shared, &db)?;

        rows_left -= rows;
        let head = shared.published();
        let flush_waits = head.sources.frozen.is_some() && !head.disk.is_commit_blocked();
        drop(head);
        if begins >= target || rows_left == 0 || flush_waits || shared.queue.is_ending() {
            return Ok(begins);
        }
        rows = match commit_space::reserve_sweep(shared, rows_left) {
            // Let the caller record what was dropped so far. The next step gets the error again.
            Err(Error::NoSpace) => return Ok(begins),
            reserved => reserved?,
        };
    }
}

/// Commits and publishes the `KeptHistory` row, unless it is unchanged.
fn store(shared: &Shared, old: Option<&KeptHistory>, kept: Option<&KeptHistory>) -> Result<(), Error> {
    if kept == old {
        return Ok(());
    }
    let db = shared.db();
    db.reserve_sweep(1)?;
    db.set_kept(kept)?;
    publish(shared, &db)
}

fn publish(shared: &Shared, db: &Db) -> Result<(), Error> {
    let reader = db.reader()?;
    shared.publish_db(|head| {
        head.set_db_reader(reader, db);
        if head.sources.frozen.is_none() {
            head.disk.record(DiskEvent::Committed);
        }
    });
    Ok(())
}
