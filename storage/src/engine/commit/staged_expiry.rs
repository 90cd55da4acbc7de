//! Expires a lease whose keys do not fit into memory at once, by deleting them in stages first.
//!
//! A stage is an ordinary transaction, so every release applies it alike. The lease stays due meanwhile, and expires
//! after the last stage. Before the first stage the log marks the lease as expiring, so that neither a renewal nor a
//! restart nor an election gives it time again.

use std::collections::BTreeMap;

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::api::error::Error;
use crate::api::request::{AlarmKind, Compare, CompareResult, CompareTarget, DeleteRange, Key, KeyRange, Op, Txn};
use crate::api::types::{LeaseId, Position, RevisionPair};
use crate::apply::State;
use crate::apply::command::Command;
use crate::apply::deletion_cost::leased_key_cost;
use crate::engine::commit::Committer;
use crate::engine::commit::deletions::disk_limit;
use crate::engine::lease_clock::Due;
use crate::engine::queue::Queued;

/// The most memory that the keys of a stage take, in bytes: about 2,400 short keys. Other writes wait for one stage.
const STAGE_BYTES: usize = 1 << 20;

/// The leases that expire in stages.
#[derive(Debug, Default)]
pub(super) struct StagedExpiries(BTreeMap<LeaseId, Progress>);

#[derive(Debug)]
struct Progress {
    /// The mark of the expiry. A lease with another mark was renewed, or granted again.
    mark: Position,
    /// The key at which the next stage begins; `None` after the last stage.
    next: Option<Bytes>,
}

impl StagedExpiries {
    pub(super) fn begin(&mut self, expiry: Due) {
        self.0.insert(expiry.id, Progress { mark: expiry.mark, next: Some(Bytes::new()) });
    }

    /// Forgets the leases that are gone, or have a new mark.
    pub(super) fn retain_current(&mut self, state: &State) {
        self.0.retain(|lease, progress| state.would_expire(*lease, progress.mark));
    }

    /// True if the expiry has begun, and needs another stage.
    pub(super) fn has_keys_left(&self, expiry: Due) -> bool {
        self.next_key(expiry).is_some()
    }

    fn next_key(&self, expiry: Due) -> Option<Bytes> {
        self.0.get(&expiry.id).filter(|progress| progress.mark == expiry.mark)?.next.clone()
    }
}

impl Committer {
    /// Deletes the next keys of the lease, in a frame of their own. A stage that fails is tried again after a pause.
    pub(super) fn commit_expiry_stage(&mut self, expiry: Due) -> Result<(), Error> {
        let is_current = self.state.would_expire(expiry.id, expiry.mark) && self.shared.keeps_time();
        let Some(start) = self.deletions.staged.next_key(expiry).filter(|_| is_current) else { return Ok(()) };
        if self.state.alarms().iter().any(|alarm| alarm.kind == AlarmKind::Corrupt) {
            // `apply` would refuse the transaction.
            self.held_back = true;
            return Ok(());
        }

        if !self.mark_as_expiring(expiry)? {
            self.held_back = true;
            return Ok(());
        }

        let stage = self.keys_of_stage(expiry.id, &start);
        if let Err(error @ Error::Corrupt { .. }) = &stage {
            self.set_aside(expiry, error);
            return Ok(());
        }

        let (keys, next) = stage?;
        if !keys.is_empty() {
            let before = self.state.applied.revision;
            self.commit_alone(Command::Txn(deletion_of(expiry.id, keys)?, None))?;
            self.freeze_if(None);
            if self.state.applied.revision == before {
                self.held_back = true;
                return Ok(());
            }
        }

        // The expiry counts the keys again, and so finds those that a stage has missed.
        self.deletions.staged.0.insert(expiry.id, Progress { mark: expiry.mark, next });
        Ok(())
    }

    /// Returns false if the mark is not in the log, because the log is full or the lease was renewed first. No stage
    /// shares its frame: the stage would delete keys in either case.
    fn mark_as_expiring(&mut self, expiry: Due) -> Result<bool, Error> {
        let is_marked = |state: &State| state.leases.get(&expiry.id).is_some_and(|row| row.is_expiring);
        if !is_marked(&self.state) {
            self.commit_alone(Command::begin_expiry(expiry.id, expiry.mark))?;
        }
        Ok(is_marked(&self.state))
    }

    fn commit_alone(&mut self, command: Command) -> Result<(), Error> {
        let bytes = command.bytes_within(usize::MAX)?;
        // Without a receiver the command counts as abandoned, so a member that is cut off gives it up.
        let (reply, _) = oneshot::channel();
        let queued = Queued { command, bytes, effort_max: usize::MAX, reply: Some(reply), called: None };
        self.batch(vec![queued], &[]).map(drop)
    }

    /// The keys of one stage, and the first key of the next.
    fn keys_of_stage(&self, lease: LeaseId, start: &[u8]) -> Result<(Vec<Bytes>, Option<Bytes>), Error> {
        let sources = self.shared.published().sources.clone();
        let bytes_max =
            small!(STAGE_BYTES, 1).min(self.deletions.bytes_max).min(disk_limit(&self.shared.published().disk));

        let mut keys = Vec::new();
        let mut bytes = 0;
        let mut next = None;
        sources.visit_lease_keys(lease, start, &mut |key| {
            // A corrupt row would have the stage refused, again and again.
            sources.get_live(&key, RevisionPair::MAX)?;
            bytes += leased_key_cost(&key);
            if bytes > bytes_max && !keys.is_empty() {
                next = Some(key);
                return Ok(false);
            }
            keys.push(key);
            Ok(true)
        })?;
        Ok((keys, next))
    }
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
