//! The writes of a call.
//!
//! A write enters the keyspace with its caller's name. The keyspace checks the permissions at the write's position in
//! the WAL, so no write can overtake a revocation.

use std::time::Instant;

use prost::Message;
use rpc_members::Node;
use rpc_net::audit::{AuditRecorder, CallFacts};
use rpc_wire::pb::etcdserverpb::ResponseHeader;
use rpc_wire::status;
use storage::access::Judged;
use storage::wal::DirectoryLoss;
use storage::{
    Committed, CompactionPrelude, DeleteRange, DeleteRangeReply, Error, LeaseGrantReply, OnBehalf, Pending, Put,
    PutReply, Revision, ToTheEnd, Txn, TxnReply,
};
use tonic::Status;

use super::Call;
use super::write_reply::ReplyMemory;
use crate::context::Answered;

const DIRECTORY_MOVED: &str =
    "the data directory of this server was moved; move it back, or restart the server on the new path";
const DIRECTORY_LOST: &str = "the data directory of this server was deleted, moved or replaced; run \
    `sternpost snapshot save FILE --consistency=s` before the server ends";

impl Call {
    /// Commits a put, a deletion or a transaction.
    ///
    /// Its reply may contain keys, which are read after the commit. A committed write cannot be refused any more, so
    /// the memory for those keys is reserved first.
    pub(crate) async fn write_keys<W: KeyWrite>(
        &self,
        write: W,
        commit: impl FnOnce(OnBehalf<'_>, W) -> Pending<Judged<Committed<W::Reply>>>,
    ) -> Result<WrittenKeys<'_, W::Reply>, Status> {
        let begun = Instant::now();
        let record_failure = |_: &Status| self.record_duration(begun, false);

        let audit = write.audit_when_committed(&self.notes);
        let (write, memory) = write.reserve_reply(self).await.inspect_err(record_failure)?;

        let committed = self.commit(|keyspace| commit(keyspace, write)).await.inspect_err(record_failure)?;
        audit(&committed);

        Ok(WrittenKeys { call: self, begun, committed, memory })
    }

    /// Commits a write whose reply contains no keys, such as a lease grant.
    pub(crate) async fn write<T: WriteOutcome>(
        &self,
        write: impl FnOnce(OnBehalf<'_>) -> Pending<Judged<T>>,
    ) -> Result<T, Status> {
        let begun = Instant::now();
        let outcome = self.commit(write).await;
        self.record_duration(begun, outcome.is_ok());

        outcome.inspect(|outcome| self.audit(|facts| outcome.audit(facts)))
    }

    /// Commits, times and audits a write as `write` does, but returns the keyspace's error as it is. The handler must
    /// pass that error to [`Call::write_failure`].
    pub(crate) async fn try_write<T: WriteOutcome>(
        &self,
        write: impl FnOnce(OnBehalf<'_>) -> Pending<Judged<T>>,
    ) -> Result<Judged<T>, Error> {
        let pending = self.submit(write);
        let begun = Instant::now();
        let outcome = self.context.config.node.in_time(pending).await;
        self.record_duration(begun, outcome.is_ok());

        if let Ok(Ok(outcome)) = &outcome {
            self.audit(|facts| outcome.audit(facts));
        }
        outcome
    }

    /// Prepares a client's compaction at `upto`; `None` if it leaves no kept history. That does not count for the
    /// timeout of its write.
    pub(crate) async fn prepare_compaction(
        &self,
        upto: Revision,
        is_forget: bool,
    ) -> Result<Option<CompactionPrelude>, Status> {
        // An apiserver may have announced its compaction through another member.
        let caught_up = self.context.config.node.in_time(self.context.keyspace.replica().caught_up()).await;
        caught_up.map_err(|error| self.write_failure(&error))?;

        let prepared = self.context.read_blocking(move |context, permit| {
            let server = context.keyspace.server();
            let keeps_history = is_forget
                || context.config.always_keeps_history
                || crate::routine::is_announced(&server.uneven_history(), upto)?;
            Ok(keeps_history.then(|| server.prepare_compaction(upto, permit)).transpose()?)
        });
        prepared.await
    }

    /// Commits one of the small transactions that a lock or an election consists of.
    pub(crate) async fn write_small_txn(&self, txn: Txn) -> Result<TxnReply, Status> {
        let noted = self.notes.txn(&txn);
        let committed = self.commit(|keyspace| keyspace.commit_txn(txn)).await?;
        noted.committed(&committed);

        self.context.read_short(move |_| committed.read(&ToTheEnd)).await
    }

    /// Submits a write, waits for its commit, and turns its error into a status. The methods above time and audit it.
    /// A handler calls this only for a write on the side, such as the lease of a lock.
    pub(crate) async fn commit<T>(&self, write: impl FnOnce(OnBehalf<'_>) -> Pending<Judged<T>>) -> Result<T, Status> {
        let config = &self.context.config;
        let outcome = config.node.in_time(self.submit(write)).await;
        if matches!((&config.node, &outcome), (Node::Member(_), Err(Error::OutcomeUnknown))) {
            config.state.metrics.peers.write_timed_out();
        }

        match outcome {
            Ok(permitted) => permitted.map_err(status::refused),
            // Boxed, so that the future of every write stays small.
            Err(Error::NoSpace) => Err(Box::pin(self.context.no_space()).await),
            Err(error) => Err(self.write_failure(&error)),
        }
    }

    fn submit<T>(&self, write: impl FnOnce(OnBehalf<'_>) -> Pending<T>) -> Pending<T> {
        write(self.context.keyspace.server().on_behalf_of(self.caller.clone()))
    }

    /// Reports the error of a write, and returns its status.
    ///
    /// If the data directory is gone, the status says so. A bare `server stopped` would invite a restart, and the
    /// server's open files may be the last copy of the data.
    pub(crate) fn write_failure(&self, error: &Error) -> Status {
        if let (Error::ReadOnlyReplica, Some(replica)) = (error, self.context.replica()) {
            return status::read_only_replica(&replica.status().urls);
        }

        let failure = self.context.errors().report(error);
        match self.context.keyspace.server().kind_of_directory_loss() {
            Some(DirectoryLoss::Back) | None => failure,
            Some(DirectoryLoss::Moved) => status::with_cause(failure, DIRECTORY_MOVED),
            Some(_) => status::with_cause(failure, DIRECTORY_LOST),
        }
    }
}

/// A committed write of keys, whose reply is still to be built.
#[must_use]
pub(crate) struct WrittenKeys<'a, T> {
    call: &'a Call,
    begun: Instant,
    committed: Committed<T>,
    memory: Option<ReplyMemory>,
}

impl<T: Send + 'static> WrittenKeys<'_, T> {
    /// Reads the keys that the reply contains, and converts it with `message`.
    pub(crate) async fn reply<M>(self, message: fn(Option<ResponseHeader>, T) -> M) -> Answered<M>
    where
        M: Message + Default + 'static,
    {
        let reply = self.call.reply_to_write(self.committed, self.memory, message).await;
        self.call.record_duration(self.begun, reply.is_ok());
        reply
    }
}

impl WrittenKeys<'_, TxnReply> {
    /// True if the transaction's conditions held.
    pub(crate) fn succeeded(&self) -> bool {
        self.committed.succeeded()
    }
}

/// A put, a deletion or a transaction.
pub(crate) trait KeyWrite: Sized {
    type Reply;

    /// Reserves memory if the reply may be large. Errors, with nothing written: the reply is too large, or memory is
    /// short.
    fn reserve_reply(self, call: &Call) -> impl Future<Output = Result<(Self, Option<ReplyMemory>), Status>> + Send;

    /// Returns what adds the outcome to the audit log.
    fn audit_when_committed<'a>(
        &self,
        notes: &'a AuditRecorder,
    ) -> impl FnOnce(&Committed<Self::Reply>) + Send + use<'a, Self> {
        |committed| {
            notes.add(|facts| facts.revision = committed.revision());
        }
    }
}

impl KeyWrite for Put {
    type Reply = PutReply;

    /// The reply has one value at most.
    async fn reserve_reply(self, _: &Call) -> Result<(Put, Option<ReplyMemory>), Status> {
        Ok((self, None))
    }
}

impl KeyWrite for DeleteRange {
    type Reply = DeleteRangeReply;

    async fn reserve_reply(self, call: &Call) -> Result<(DeleteRange, Option<ReplyMemory>), Status> {
        call.reserve_for_deleted(self).await
    }
}

impl KeyWrite for Txn {
    type Reply = TxnReply;

    async fn reserve_reply(self, call: &Call) -> Result<(Txn, Option<ReplyMemory>), Status> {
        call.reserve_for_txn(self).await
    }

    /// Replaces the keys of both branches by those that were written.
    fn audit_when_committed<'a>(&self, notes: &'a AuditRecorder) -> impl FnOnce(&Committed<TxnReply>) + Send + use<'a> {
        let noted = notes.txn(self);
        move |committed| {
            noted.committed(committed);
            notes.add(|facts| facts.detail("succeeded", committed.succeeded()));
        }
    }
}

/// The keyspace's reply to any other write.
pub(crate) trait WriteOutcome {
    /// Describes the outcome for the audit log.
    fn audit(&self, facts: &mut CallFacts);
}

impl WriteOutcome for Revision {
    fn audit(&self, facts: &mut CallFacts) {
        facts.revision = Some(*self);
    }
}

impl WriteOutcome for LeaseGrantReply {
    fn audit(&self, facts: &mut CallFacts) {
        facts.lease(self.id.0);
        facts.detail("ttl", self.ttl);
        facts.revision = Some(self.revision);
    }
}

/// The outcome of raising or clearing an alarm. The request says all that the audit log needs.
impl WriteOutcome for (Revision, bool) {
    fn audit(&self, _: &mut CallFacts) {}
}
