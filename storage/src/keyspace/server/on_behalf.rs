//! Writes on behalf of a user, checked against that user's permissions (RBAC).
//!
//! The command is logged together with its caller, and `apply` checks it against the users and roles at its position in
//! the WAL. So every replay and every member reaches the same decision. An earlier check, before the queue, only keeps
//! commands that would be denied out of the WAL.

use std::sync::Arc;

use crate::engine::queue::QueueSlot;
use crate::keyspace::Keyspace;
use crate::keyspace::committed::Committed;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::leases::{done, granted};
use crate::keyspace::pending::Pending;
use crate::keyspace::server::compaction_prelude::CompactionPrelude;
use crate::keyspace::writes::{check, pick_deleted, pick_put, pick_txn};
use crate::model::access::{Access, AccessChange, Caller, Judged};
use crate::model::error::Error;
use crate::model::permit::ToTheEnd;
use crate::model::reply::{Alarm, DeleteRangeReply, LeaseGrantReply, PutReply, TxnReply};
use crate::model::request::{DeleteRange, KeyRange, Put, Txn};
use crate::model::types::{LeaseId, Revision};
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::deferred_reads::Settled;
use crate::mvcc::apply::recovery::RevisionBump;
use crate::mvcc::apply::{Reply, permissions};

/// One write for a caller. Each method does the same as its namesake of [`Keyspace`]. The inner result, `Judged`, is an
/// error if the caller lacks the permission.
#[derive(Debug)]
pub struct OnBehalf<'a> {
    keyspace: &'a Keyspace,
    caller: Caller,
    is_undo: bool,
}

impl<'a> ServerHandle<'a> {
    /// The current users and roles.
    pub fn access(self) -> Arc<Access> {
        self.0.inner.shared.access.borrow().clone()
    }

    /// Resolves when the users and roles are no longer `known`.
    pub async fn access_changed(self, known: &Arc<Access>) {
        // The sender lives as long as `self.0`.
        drop(self.0.inner.shared.access.subscribe().wait_for(|now| !Arc::ptr_eq(now, known)).await);
    }

    /// Begins a write for a caller. The write is denied even if the permission is revoked while it is queued.
    pub fn on_behalf_of(self, caller: Caller) -> OnBehalf<'a> {
        OnBehalf { keyspace: self.0, caller, is_undo: false }
    }
}

impl OnBehalf<'_> {
    /// Needs write permission for the key, and for all keys that are attached to the put's lease.
    pub fn commit_put(self, put: Put) -> Pending<Judged<Committed<PutReply>>> {
        self.commit(Command::Put(put), pick_put)
    }

    /// Needs write permission for the whole range.
    pub fn commit_delete_range(self, delete: DeleteRange) -> Pending<Judged<Committed<DeleteRangeReply>>> {
        self.commit(Command::DeleteRange(delete), pick_deleted)
    }

    /// Needs the permissions for all conditions and for both branches.
    pub fn commit_txn(self, txn: Txn) -> Pending<Judged<Committed<TxnReply>>> {
        match check(&txn) {
            Ok(()) => self.commit(Command::Txn(txn, None), pick_txn),
            Err(error) => Pending::new(std::future::ready(Err(error))),
        }
    }

    /// Like `commit_txn`, and remembers the revision as an undo's. Ask `ServerHandle::prepare_undo_mark` first.
    pub fn commit_undo(self, txn: Txn) -> Pending<Judged<Committed<TxnReply>>> {
        OnBehalf { is_undo: true, ..self }.commit_txn(txn)
    }

    /// Changes users and roles. Needs the role `root`. Replies with the store's revision.
    pub fn change_access(self, change: AccessChange) -> Pending<Judged<Revision>> {
        self.send(Command::ChangeAccess(Box::new(change)), revision)
    }

    /// Needs the role `root`, as the next two do. Each begins when it is polled.
    pub fn compact(self, upto: Revision, prelude: CompactionPrelude) -> Pending<Judged<Revision>> {
        Pending::new(prelude.compact(self.keyspace.unowned(), Some(self.caller), upto))
    }

    /// Replies with the compacted revision.
    pub fn forget(self, range: KeyRange, upto: Revision, prelude: CompactionPrelude) -> Pending<Judged<Revision>> {
        let keyspace = self.keyspace.unowned();
        let forgotten = prelude.then(keyspace, Some(self.caller), upto, Command::Forget(range, upto.0));
        Pending::new(async move { Ok(forgotten.await?.map(|(begins, _)| begins)) })
    }

    /// Like `compact`, and leaves no kept history below `upto`. That also holds if the error is `Compacted` because
    /// `upto` is the compacted revision already.
    pub fn compact_and_erase(self, upto: Revision) -> Pending<Judged<Revision>> {
        let keyspace = self.keyspace.unowned();
        let head = keyspace.inner.shared.published();
        // Other members may keep history even if this one does not.
        let may_keep = head.retention.kept().is_some() || keyspace.inner.shared.sequencer.is_shared();
        let is_outdated = upto < head.compacted;
        drop(head);
        if is_outdated || !may_keep {
            return self.compact(upto, CompactionPrelude::default());
        }

        let erasure = Command::Forget(KeyRange::all(), upto.0);
        let erased = CompactionPrelude::default().then(keyspace.unowned(), Some(self.caller), upto, erasure);
        Pending::new(async move {
            match erased.await? {
                Ok((compacted, false)) => Err(Error::Compacted { asked: upto.0, compacted: compacted.0 }),
                judged => Ok(judged.map(|_| keyspace.revision())),
            }
        })
    }

    /// Raises the revision, and compacts nothing. All members must know `Command::Bump`. Needs the role `root`.
    pub fn bump_revision(self, bump: RevisionBump) -> Pending<Judged<Revision>> {
        self.send(Command::Bump(bump.0), revision)
    }

    /// Needs the role `root`.
    pub fn set_alarm(self, alarm: Alarm, raised: bool) -> Pending<Judged<(Revision, bool)>> {
        self.send(Command::SetAlarm(alarm.member, alarm.kind, raised), done)
    }

    /// Needs an authenticated caller, but no permission.
    pub fn lease_grant(self, id: Option<LeaseId>, ttl_seconds: i64) -> Pending<Judged<LeaseGrantReply>> {
        let caller = self.caller;
        self.keyspace.grant_by(id, ttl_seconds, move |keyspace, grant| {
            keyspace.server().on_behalf_of(caller.clone()).send(grant, granted)
        })
    }

    /// Needs write permission for all keys of the lease.
    pub fn lease_revoke(self, id: LeaseId) -> Pending<Judged<Revision>> {
        self.send(Command::LeaseRevoke(id), revision)
    }

    /// Checks that the caller may renew a lease, which needs write permission for all of its keys. Blocks on the disk.
    pub fn check_keep_alive(self, id: LeaseId) -> Result<Judged<()>, Error> {
        let sources = self.keyspace.inner.shared.view().sources;
        let access = self.keyspace.server().access();
        match access.check_named(&self.caller) {
            Ok(()) => permissions::lease_writable(&access, &sources, &self.caller, id),
            refused => Ok(refused),
        }
    }

    /// Like `commit`, but also does the reads of the reply.
    pub(crate) fn send<T: Send + 'static>(self, command: Command, pick: fn(Reply) -> Option<T>) -> Pending<Judged<T>> {
        let committed = self.commit(command, pick);
        Pending::new(async move {
            match committed.await? {
                Ok(committed) => committed.read(&ToTheEnd).map(Ok),
                Err(refusal) => Ok(Err(refusal)),
            }
        })
    }

    /// Queues a command if it passes the early check.
    fn commit<T: Send + 'static>(
        self,
        command: Command,
        pick: fn(Reply) -> Option<T>,
    ) -> Pending<Judged<Committed<T>>> {
        // A caller without the permission must not fill the queue and the WAL, or raise an alarm.
        let early = permissions::without_leases(&self.keyspace.inner.shared.access.borrow(), &self.caller, &command);
        if early.is_ok() {
            return self.queue(command, pick);
        }

        let keyspace = self.keyspace.unowned();
        let OnBehalf { caller, is_undo, .. } = self;
        Pending::new(async move {
            // The permission may just have been granted through another member. Catch up, and check again.
            keyspace.replica().caught_up().await?;
            match permissions::without_leases(&keyspace.server().access(), &caller, &command) {
                Ok(()) => OnBehalf { keyspace: &keyspace, caller, is_undo }.queue(command, pick).await,
                Err(refusal) => Ok(Err(refusal)),
            }
        })
    }

    /// Queues a command with its caller, for the check in `apply`.
    fn queue<T: Send + 'static>(self, command: Command, pick: fn(Reply) -> Option<T>) -> Pending<Judged<Committed<T>>> {
        let command = Command::OnBehalf(self.caller, Box::new(command));
        let command = if self.is_undo { Command::Undo(Box::new(command)) } else { command };
        let queued = self.keyspace.submit(QueueSlot::IfFree, command);
        Pending::new(async move {
            match queued?.await {
                Ok(Settled { outcome: Ok(Reply::Refused(refusal)), .. }) => Ok(Err(refusal)),
                settled => Committed::new(settled, pick).map(Ok),
            }
        })
    }
}

pub(crate) fn revision(reply: Reply) -> Option<Revision> {
    done(reply).map(|(revision, _)| revision)
}
