//! A write that is committed, but whose reply still lacks its reads.
//!
//! A reply may include ranges and previous versions. The committer does not read them, because that would delay all
//! other writes. It passes on the view in which it applied the command, and the caller reads them there, on a thread
//! that may block.

use std::fmt;

use crate::engine::queue::QueueSlot;
use crate::keyspace::Keyspace;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::pending::Pending;
use crate::keyspace::writes::{check, pick_deleted, pick_put, pick_txn};
use crate::model::error::Error;
use crate::model::permit::ReadPermit;
use crate::model::reply::{DeleteRangeReply, PutReply, TxnReply};
use crate::model::request::{DeleteRange, Put, Txn};
use crate::model::types::Revision;
use crate::mvcc::apply::Reply;
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::deferred_reads::{DeferredReads, Settled};

/// A request that is durable and applied. Its reply may lack ranges and previous versions, which `read` adds.
///
/// Until it is read or dropped, it keeps old pages of the database file in use.
#[must_use = "the answer is still to be read"]
pub struct Committed<T> {
    reply: Reply,
    deferred: Option<Box<DeferredReads>>,
    pick: fn(Reply) -> Option<T>,
}

impl<T> Committed<T> {
    /// Wraps the committer's reply. Errors: that of the command.
    pub(super) fn new(settled: Result<Settled, Error>, pick: fn(Reply) -> Option<T>) -> Result<Committed<T>, Error> {
        let Settled { outcome, deferred } = settled?;
        Ok(Committed { reply: outcome?, deferred, pick })
    }

    /// The revision of the write. If the write changed nothing, the store's revision at that moment.
    pub fn revision(&self) -> Option<Revision> {
        match &self.reply {
            Reply::Put(PutReply { revision, .. })
            | Reply::DeleteRange(DeleteRangeReply { revision, .. })
            | Reply::Txn(TxnReply { revision, .. }) => Some(*revision),
            Reply::LeaseGrant(_) | Reply::Done(..) | Reply::Refused(_) => None,
        }
    }

    /// True if `read` has nothing to read.
    pub fn is_complete(&self) -> bool {
        self.deferred.is_none()
    }

    /// True if `read` has at most a few keys to read.
    pub fn is_short(&self) -> bool {
        self.deferred.as_ref().is_none_or(|deferred| deferred.is_short())
    }

    /// Returns the whole reply. Blocks on the disk if parts are missing. Errors: those of `permit`, `Io`, `Corrupt`.
    /// The write has taken effect even if this fails.
    pub fn read(mut self, permit: &dyn ReadPermit) -> Result<T, Error> {
        if let Some(deferred) = self.deferred {
            deferred.read_into(&mut self.reply, permit)?;
        }
        Ok((self.pick)(self.reply).expect("a command gets the reply of its kind"))
    }
}

impl Committed<TxnReply> {
    /// True if all conditions were true. Reads nothing.
    pub fn succeeded(&self) -> bool {
        matches!(&self.reply, Reply::Txn(reply) if reply.succeeded)
    }

    /// The reply without its reads. It shows which branches were taken.
    pub fn outline(&self) -> Option<&TxnReply> {
        if let Reply::Txn(reply) = &self.reply { Some(reply) } else { None }
    }
}

impl<T> fmt::Debug for Committed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Committed").field("complete", &self.is_complete()).finish_non_exhaustive()
    }
}

impl Keyspace {
    fn commit<T: Send + 'static>(&self, command: Command, pick: fn(Reply) -> Option<T>) -> Pending<Committed<T>> {
        match self.submit(QueueSlot::IfFree, command) {
            Ok(receiver) => Pending::new(async move { Committed::new(receiver.await, pick) }),
            Err(error) => Pending::new(std::future::ready(Err(error))),
        }
    }
}

impl ServerHandle<'_> {
    /// Like `put`, but leaves reading the previous version to the caller.
    pub fn commit_put(self, put: Put) -> Pending<Committed<PutReply>> {
        self.0.commit(Command::Put(put), pick_put)
    }

    /// Like `delete_range`, but leaves reading the previous versions to the caller.
    pub fn commit_delete_range(self, delete: DeleteRange) -> Pending<Committed<DeleteRangeReply>> {
        self.0.commit(Command::DeleteRange(delete), pick_deleted)
    }

    /// Like `txn`, but leaves reading ranges and previous versions to the caller. Errors: those of `txn`.
    pub fn commit_txn(self, txn: Txn) -> Pending<Committed<TxnReply>> {
        match check(&txn) {
            Ok(()) => self.0.commit(Command::Txn(txn, None), pick_txn),
            Err(error) => Pending::new(std::future::ready(Err(error))),
        }
    }
}
