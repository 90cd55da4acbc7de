//! Put, delete and transaction, and how a command is submitted to the committer.
//!
//! A write becomes a `Command` in the committer's queue, and the call returns a `Pending` at once. The committer
//! appends the queued commands to the WAL as one frame, and fsyncs it (group commit). Then it applies them to the
//! memtable, publishes the new revision, and replies. So a successful reply means that the write is durable, and that
//! every later read sees it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::oneshot;

use crate::engine::queue::{QueueSlot, Queued, WaitingCaller};
use crate::engine::watchdog::CommandLength;
use crate::keyspace::Keyspace;
use crate::keyspace::committed::Committed;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::pending::Pending;
use crate::model::error::Error;
use crate::model::permit::ToTheEnd;
use crate::model::reply::{DeleteRangeReply, PutReply, TxnReply};
use crate::model::request::{DeleteRange, Put, Txn};
use crate::mvcc::apply::command::{Command, LARGE_COMMAND_BYTES_MAX};
use crate::mvcc::apply::deferred_reads::Settled;
use crate::mvcc::apply::{Reply, overlap};

impl Keyspace {
    /// Writes a new version of a key. Errors: `KeyNotFound`, `LeaseNotFound`, `NoSpace`.
    pub fn put(&self, put: Put) -> Pending<PutReply> {
        self.send(Command::Put(put), pick_put)
    }

    /// Deletes all keys of a range, at one revision. Errors: `DeletionTooLarge` if those keys do not fit into
    /// [memory](crate::KeyspaceBuilder::deletion_bytes).
    pub fn delete_range(&self, delete: DeleteRange) -> Pending<DeleteRangeReply> {
        self.send(Command::DeleteRange(delete), pick_deleted)
    }

    /// Runs a transaction that may write. All of its changes get one revision.
    ///
    /// Errors, with nothing applied: those of its operations; `DuplicateKey`; `TooManyOps` if it is nested too deep.
    pub fn txn(&self, txn: Txn) -> Pending<TxnReply> {
        match check(&txn) {
            Ok(()) => self.send(Command::Txn(txn, None), pick_txn),
            Err(error) => Pending::new(std::future::ready(Err(error))),
        }
    }

    /// Queues a command, and returns its whole reply. `pick` takes the reply of the command's kind out of a `Reply`.
    ///
    /// The committer leaves ranges and previous versions unread. The returned future reads them, on the caller's
    /// thread.
    pub(crate) fn send<T: Send + 'static>(&self, command: Command, pick: fn(Reply) -> Option<T>) -> Pending<T> {
        self.send_to(QueueSlot::IfFree, command, pick)
    }

    /// Like `send`, but may use a slot in the queue that the caller has reserved.
    pub(super) fn send_to<T: Send + 'static>(
        &self,
        slot: QueueSlot,
        command: Command,
        pick: fn(Reply) -> Option<T>,
    ) -> Pending<T> {
        match self.submit(slot, command) {
            Ok(receiver) => Pending::new(async move { Committed::new(receiver.await, pick)?.read(&ToTheEnd) }),
            Err(error) => Pending::new(std::future::ready(Err(error))),
        }
    }

    /// Queues a command, and leaves the reads of its reply to the caller. Every caller's write passes through here.
    ///
    /// An error of this call means that the command was not queued. The future fails with `OutcomeUnknown` if the write
    /// times out, or if the committer ends without a reply.
    pub(super) fn submit(
        &self,
        slot: QueueSlot,
        command: Command,
    ) -> Result<impl Future<Output = Result<Settled, Error>> + Send + use<>, Error> {
        let shared = &self.inner.shared;
        if let Some(error) = shared.over() {
            return Err(self.refusal_after(error));
        }
        if self.inner.is_replica && !command.suits_replica(shared.published().compacted) {
            return Err(Error::ReadOnlyReplica);
        }
        let bytes = command.bytes_within(self.inner.command_bytes_max.load(Ordering::Relaxed))?;

        let (reply, receiver) = oneshot::channel();
        let call = WaitingCaller::new(shared.clock.monotonic());
        // One revision of a replica's source may have as many deletions as a range.
        let is_unbounded = command.deletes_many() || self.inner.is_replica;
        let length = if is_unbounded { CommandLength::Unbounded } else { CommandLength::Short };
        let called = Some(call.clone());
        shared.queue.push_to(slot, Queued { command, bytes, reply: Some(reply), called })?;

        // Only a single node times its writes out here. The writes of a member wait for a quorum.
        let timeouts = if shared.sequencer.is_shared() { None } else { Some(Arc::clone(&shared.write_timeouts)) };
        Ok(async move {
            let settled = match timeouts {
                Some(timeouts) => timeouts.limit(&call, length, receiver).await?,
                None => receiver.await,
            };
            settled.map_err(|_| Error::OutcomeUnknown)
        })
    }

    /// The error for a command that arrives after `ended` has ended the writes. A final error would suggest that the
    /// command may have taken effect, so it becomes `Stopped`. The loss of the data directory is reported as it is.
    fn refusal_after(&self, ended: Error) -> Error {
        match self.server().directory_loss() {
            Some(loss) => loss,
            None if ended.is_final() => Error::Stopped,
            None => ended,
        }
    }
}

impl ServerHandle<'_> {
    /// Raises the size limit for one write to `bytes`, but not above [`LARGE_COMMAND_BYTES_MAX`]. The default limit is
    /// `COMMAND_BYTES_MAX`. A write above the default gets a frame and a segment of its own, and other writes wait for
    /// it.
    pub fn allow_commands_up_to(self, bytes: usize) {
        self.0.inner.command_bytes_max.fetch_max(bytes.min(LARGE_COMMAND_BYTES_MAX), Ordering::Relaxed);
    }
}

/// Checks what can be checked of a transaction without reading the store. Errors: `TooManyOps` if it is nested too
/// deep, `DuplicateKey`.
pub(super) fn check(txn: &Txn) -> Result<(), Error> {
    txn.check_nesting()?;
    overlap::check(txn)
}

pub(super) fn pick_put(reply: Reply) -> Option<PutReply> {
    if let Reply::Put(put) = reply { Some(put) } else { None }
}

pub(super) fn pick_deleted(reply: Reply) -> Option<DeleteRangeReply> {
    if let Reply::DeleteRange(deleted) = reply { Some(deleted) } else { None }
}

pub(super) fn pick_txn(reply: Reply) -> Option<TxnReply> {
    if let Reply::Txn(txn) = reply { Some(txn) } else { None }
}
