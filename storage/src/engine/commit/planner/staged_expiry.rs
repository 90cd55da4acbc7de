//! Expires a lease whose keys do not fit into memory at once, by deleting them in stages first.
//!
//! A stage is an ordinary transaction, so every release applies it alike. The lease stays due meanwhile, and expires
//! after the last stage. Before the first stage the WAL marks the lease as expiring, so that neither a renewal nor a
//! restart nor an election gives it time again.

use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::engine::commit::planner::{Store, StoreState};
use crate::engine::lease_clock::Due;
use crate::engine::queue::Queued;
use crate::model::error::Error;
use crate::model::request::{AlarmKind, Compare, CompareResult, CompareTarget, DeleteRange, Key, KeyRange, Op, Txn};
use crate::model::types::{LeaseId, Position};
use crate::mvcc::apply::State;
use crate::mvcc::apply::command::Command;

/// The leases that expire in stages.
#[derive(Debug, Default)]
pub(super) struct StagedExpiries(BTreeMap<LeaseId, Progress>);

#[derive(Debug)]
struct Progress {
    /// The renewal that the expiry names. A lease with another one was renewed, or granted again.
    renewed_at: Position,
    /// The key at which the next stage begins; `None` after the last stage.
    next: Option<Bytes>,
}

impl StagedExpiries {
    pub(super) fn begin(&mut self, expiry: Due) {
        self.0.insert(expiry.id, Progress { renewed_at: expiry.renewed_at, next: Some(Bytes::new()) });
    }

    /// Forgets the leases that are gone, or were renewed.
    pub(super) fn retain_current(&mut self, state: &State) {
        self.0.retain(|lease, progress| state.would_expire(*lease, progress.renewed_at));
    }

    /// True if the expiry has begun, and needs another stage.
    pub(super) fn has_keys_left(&self, expiry: Due) -> bool {
        self.next_key(expiry).is_some()
    }

    fn next_key(&self, expiry: Due) -> Option<Bytes> {
        self.0.get(&expiry.id).filter(|progress| progress.renewed_at == expiry.renewed_at)?.next.clone()
    }

    /// The command for the next frame of this expiry: first `LeaseBeginExpiry`, then one stage of deletions per frame.
    /// No stage shares the first frame, because it would delete keys even if the lease was renewed just before.
    /// Errors: `Io`.
    pub(super) fn next_command(
        &mut self,
        store: &impl Store,
        state: &StoreState,
        expiry: Due,
    ) -> Result<Option<Queued>, Error> {
        let applied = store.applied();
        let Some(start) = self.next_key(expiry) else { return Ok(None) };
        // Under the alarm, `apply` would refuse the transaction.
        let is_corrupt = applied.alarms().iter().any(|alarm| alarm.kind == AlarmKind::Corrupt);
        if is_corrupt || state.next_expiry.is_none() || !applied.would_expire(expiry.id, expiry.renewed_at) {
            return Ok(None);
        }
        if !applied.leases.get(&expiry.id).is_some_and(|row| row.is_expiring) {
            return unawaited(Command::LeaseBeginExpiry(expiry.id, expiry.renewed_at)).map(Some);
        }

        let stage = store.stage(expiry.id, &start);
        if let Err(error @ Error::Corrupt { .. }) = &stage {
            store.lease_clock().set_aside(expiry, error, state.now);
            return Ok(None);
        }

        // After the last stage the expiry counts the keys again, and so finds those of a stage that has failed.
        let stage = stage?;
        self.0.insert(expiry.id, Progress { renewed_at: expiry.renewed_at, next: stage.next });
        if stage.keys.is_empty() {
            return Ok(None);
        }
        unawaited(Command::Txn(deletion_of(expiry.id, stage.keys)?, None)).map(Some)
    }
}

/// Without a receiver the command counts as abandoned, so a member that is cut off gives it up.
fn unawaited(command: Command) -> Result<Queued, Error> {
    let bytes = command.bytes_within(usize::MAX)?;
    let (reply, _) = oneshot::channel();
    Ok(Queued { command, bytes, reply: Some(reply), called: None })
}

/// Deletes the keys if all of them are still attached to the lease: another member may write one in between.
fn deletion_of(lease: LeaseId, keys: Vec<Bytes>) -> Result<Txn, Error> {
    let mut txn = Txn::default();
    for key in keys {
        let range = KeyRange::single(Key::new(key).map_err(|_| Error::corrupt("lease_keys", "a key is empty"))?);
        let target = CompareTarget::Lease(lease.0);
        txn.compares.push(Compare { range: range.clone(), result: CompareResult::Equal, target });
        txn.success.push(Op::DeleteRange(DeleteRange { range, prev_kv: false }));
    }
    Ok(txn)
}
