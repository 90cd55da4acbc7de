//! The context of all services: the keyspace, the settings, the ids for headers, and helpers for blocking calls.

use std::future::Future;
use std::sync::Arc;

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use prost::Message;
use rpc_members::{MemberGate, Node};
use rpc_net::memory::replies;
use rpc_state::errors::RequestErrors;
use rpc_state::metrics::Timed;
use rpc_wire::convert::Envelope;
use rpc_wire::pb::etcdserverpb::ResponseHeader;
use rpc_wire::status;
use storage::access::{Access, Caller, Judged, Rights};
use storage::log::{DirectoryLoss, Standing};
use storage::{Error, Keyspace, MemberId, Pending, Revision};
use tokio::sync::{Semaphore, watch};
use tonic::{Request, Response, Status};

use crate::blocking_read::{BlockingRead, BlockingReadPermit, ReadError};
use crate::call::inline_reads::InlineReads;
use crate::config::ServiceConfig;

const DIRECTORY_MOVED: &str =
    "the data directory of this server was moved; move it back, or restart the server on the new path";
const DIRECTORY_LOST: &str = "the data directory of this server was deleted, moved or replaced; run \
    `sternpost snapshot save FILE` before the server ends";

/// The most chunks read ahead, across all replies. Further replies read each chunk on demand.
const READ_AHEAD_CHUNKS_MAX: usize = 8;

/// The state that the services share.
#[derive(Debug)]
pub struct Context {
    pub(super) keyspace: Keyspace,
    pub(super) config: ServiceConfig,
    pub(super) member: MemberId,
    cluster: u64,
    inline_reads: InlineReads,
    /// Limits the chunks that are read ahead.
    pub(super) ahead: Arc<Semaphore>,
}

/// The outcome of a call.
pub(super) type Answered<T> = Result<Response<T>, Status>;

impl Context {
    /// Creates the context and caches the member and cluster ids.
    pub fn new(keyspace: Keyspace, config: ServiceConfig) -> Arc<Context> {
        let status = keyspace.status();
        Arc::new(Context {
            keyspace,
            config,
            member: status.member,
            cluster: status.cluster,
            inline_reads: InlineReads::default(),
            ahead: Arc::new(Semaphore::new(READ_AHEAD_CHUNKS_MAX)),
        })
    }

    /// Where an error of the keyspace is reported, and becomes a status.
    pub(super) fn errors(&self) -> &RequestErrors {
        &self.config.state.errors
    }

    pub(super) fn standing(&self) -> Standing {
        self.config.node.standing()
    }

    /// Waits for work that may need a quorum of members.
    pub(super) async fn in_time<T>(&self, work: Pending<T>) -> Result<T, Error> {
        self.config.node.in_time(work).await
    }

    /// The outcome of a write that users and roles may refuse.
    pub(super) async fn judged<T>(&self, write: Pending<Judged<T>>) -> Result<T, Status> {
        let outcome = self.in_time(write).await;
        if matches!((&self.config.node, &outcome), (rpc_members::Node::Member(_), Err(Error::OutcomeUnknown))) {
            self.config.state.metrics.peers.write_timed_out();
        }
        match outcome {
            Ok(judged) => judged.map_err(status::refused),
            // Boxed, so that the future of every write stays small.
            Err(Error::NoSpace) => Err(Box::pin(self.no_space()).await),
            Err(error) => Err(self.write_failure(&error)),
        }
    }

    /// The status of a write that has failed. Without its cause, `server stopped` would invite a restart of the last copy.
    pub(super) fn write_failure(&self, error: &Error) -> Status {
        match self.keyspace.server().kind_of_directory_loss() {
            Some(DirectoryLoss::Moved) => status::with_cause(self.errors().report(error), DIRECTORY_MOVED),
            Some(DirectoryLoss::Back) | None => self.errors().report(error),
            Some(_) => status::with_cause(self.errors().report(error), DIRECTORY_LOST),
        }
    }

    /// Makes every acknowledged write visible, grants of permissions included.
    pub(super) async fn barrier(&self) -> Result<(), Status> {
        self.config.node.check_not_stalled()?;
        self.config.node.barrier().await.map_err(|error| self.errors().report(&error))
    }

    /// Answers a stream of requests. `end` learns whether the client needs a leader, and gives the error that ends it.
    pub(super) fn while_led<R, T, S, E>(
        &self,
        request: Request<R>,
        end: impl FnOnce(&Node, bool) -> Option<E>,
        answer: impl FnOnce(R) -> S,
    ) -> Response<BoxStream<'static, S::Item>>
    where
        T: Send + 'static,
        S: Stream<Item = Result<T, Status>> + Send + 'static,
        E: Future<Output = Status> + Send + 'static,
    {
        let end = end(&self.config.node, MemberGate::needs_leader(request.metadata().as_ref()));
        let answers = answer(request.into_inner()).boxed();
        let Some(end) = end else { return Response::new(answers) };
        let answers = answers.take_until(Box::pin(end));
        let answers = stream::unfold(answers, |mut answers| async move {
            let next = answers.next().await.or_else(|| answers.take_result().map(Err))?;
            Some((next, answers))
        });
        Response::new(answers.boxed())
    }

    /// A header at a revision.
    pub(super) fn header_at(&self, revision: Revision) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.cluster,
            member_id: self.member.0,
            revision: revision.0,
            raft_term: self.standing().term,
        }
    }

    /// A header at a revision, as messages hold it.
    pub(super) fn header(&self, revision: Revision) -> Option<ResponseHeader> {
        Some(self.header_at(revision))
    }

    /// A header at the current revision.
    pub(super) fn header_now(&self) -> Option<ResponseHeader> {
        self.header(self.keyspace.revision())
    }

    /// Refuses a write request above the size limit.
    pub(super) fn check_size(&self, envelope: Envelope, message: &impl Message) -> Result<(), Status> {
        self.check_sized(envelope.size(message))
    }

    /// Like `check_size`, for a size measured before the message was converted.
    pub(super) fn check_sized(&self, size: usize) -> Result<(), Status> {
        Envelope::check(size, self.config.max_request_bytes).map_err(|error| status::of(&error))
    }

    /// Runs a request and records its duration.
    pub(super) async fn timed<T, E>(&self, kind: Timed, work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        self.config.state.metrics.durations.request(kind, work).await
    }

    /// Runs a call that may wait for the disk on a blocking thread. A long one must check its permit between steps, so
    /// that a cancelled read stops.
    pub(super) async fn read<T, F>(self: &Arc<Self>, call: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&Context, &BlockingReadPermit) -> Result<T, ReadError> + Send + 'static,
    {
        self.begin_blocking_read(call).await
    }

    /// Like `read`, but starts at once. Dropping the result cancels the read.
    pub(super) fn begin_blocking_read<T, F>(self: &Arc<Self>, call: F) -> BlockingRead<T>
    where
        T: Send + 'static,
        F: FnOnce(&Context, &BlockingReadPermit) -> Result<T, ReadError> + Send + 'static,
    {
        let context = Arc::clone(self);
        let state = &self.config.state;
        BlockingRead::begin(&state.memory.requests, Arc::clone(state), move |permit| call(&context, permit))
    }

    /// Runs a single-key read. It runs inline unless such reads recently waited for the disk.
    pub(super) async fn short<T, F>(self: &Arc<Self>, call: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&Context) -> Result<T, Error> + Send + 'static,
    {
        if !self.inline_reads.allowed() {
            return self.read(|context, _| Ok(call(context)?)).await;
        }
        self.inline_reads.run_timed(|| call(self)).map_err(|error| self.errors().report(&error))
    }

    /// Like `short`, for a read whose result is the reply. Reserves memory, unless the reply is built and counted at once.
    pub(super) async fn short_reply<T, F>(self: &Arc<Self>, call: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&Context) -> Result<T, Error> + Send + 'static,
    {
        if replies::is_scarce() || !self.inline_reads.allowed() {
            let _reservation = replies::reserve().await;
            return self.read(|context, _| Ok(call(context)?)).await;
        }
        self.inline_reads.run_timed(|| call(self)).map_err(|error| self.errors().report(&error))
    }

    /// Resolves when the server stops.
    pub(super) fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut shutdown: watch::Receiver<bool> = self.config.shutdown.clone();
        async move {
            if shutdown.wait_for(|stop| *stop).await.is_err() {
                // The sender is gone, so no stop signal can arrive.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Checks a caller's permissions as they are now.
    pub(super) fn check(&self, caller: &Caller, check: impl FnOnce(Rights<'_>) -> Judged<()>) -> Result<(), Status> {
        self.keyspace.access().rights(caller).and_then(check).map_err(status::refused)
    }

    /// Checks before a read, so that a refusal costs and tells nothing, and after it: the read may have seen writes
    /// that followed a revocation.
    pub(super) async fn permitted<T>(
        &self,
        caller: &Caller,
        check: impl Fn(Rights<'_>) -> Judged<()>,
        read: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let before = self.keyspace.access();
        before.rights(caller).and_then(&check).map_err(status::refused)?;
        let outcome = read.await;
        if !Arc::ptr_eq(&before, &self.keyspace.access()) {
            self.check(caller, check)?;
        }
        outcome
    }

    /// Judges the caller again for each chunk of a long reply.
    pub(super) fn while_permitted<T, S, C>(
        &self,
        caller: Caller,
        check: C,
        chunks: S,
    ) -> impl Stream<Item = S::Item> + use<T, S, C>
    where
        S: Stream<Item = Result<T, Status>>,
        C: Fn(&Access, &Caller) -> Judged<()>,
    {
        let keyspace = self.keyspace.clone();
        let caller = caller.admitted();
        chunks.map(move |chunk| check(&keyspace.access(), &caller).map_err(status::refused).and(chunk))
    }
}
