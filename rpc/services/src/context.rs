//! What all services share: the keyspace, the settings, the ids for headers, and the threads that reads run on.

use std::future::Future;
use std::sync::Arc;

use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt};
use rpc_members::{MemberAdmission, Node};
use rpc_net::memory::replies;
use rpc_state::errors::RequestErrors;
use rpc_state::replica::Replica;
use rpc_wire::pb::etcdserverpb::ResponseHeader;
use rpc_wire::status;
use storage::wal::Standing;
use storage::{Error, Keyspace, MemberId, Revision};
use tokio::sync::{Semaphore, watch};
use tonic::{Request, Response, Status};

use crate::blocking_read::{BlockingRead, BlockingReadPermit, ReadError};
use crate::call::inline_reads::InlineReads;
use crate::config::ServiceConfig;

/// The most chunks read ahead, across all replies. Any further chunk is read on demand.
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

    /// Waits until this member has applied every write that any member has acknowledged, changes of users and roles
    /// included. A read that follows is linearizable.
    pub(super) async fn barrier(&self) -> Result<(), Status> {
        self.config.node.check_not_stalled()?;
        self.config.node.barrier().await.map_err(|error| self.errors().report(&error))?;
        match self.replica() {
            Some(replica) => replica.barrier().await,
            None => Ok(()),
        }
    }

    /// `None` unless the server follows an etcd.
    pub(super) fn replica(&self) -> Option<&Arc<dyn Replica>> {
        self.config.state.replica.get()
    }

    /// Answers a stream of requests with `answer`, until the future from `end` resolves with an error. `end` is told
    /// whether the client has asked for a member with a leader.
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
        let needs_leader = MemberAdmission::needs_leader(request.metadata().as_ref());
        let end = match self.replica().cloned() {
            // For a replica, its source stands in the place of a leader.
            Some(replica) if needs_leader => {
                Some(async move { replica.interrupted().map(|()| status::leaderless()).await }.boxed())
            }
            _ => end(&self.config.node, needs_leader).map(FutureExt::boxed),
        };
        let answers = answer(request.into_inner()).boxed();
        let Some(end) = end else { return Response::new(answers) };
        let answers = answers.take_until(end);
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

    /// The same as the field of a reply, which is optional.
    pub(super) fn header(&self, revision: Revision) -> Option<ResponseHeader> {
        Some(self.header_at(revision))
    }

    /// A header at the current revision.
    pub(super) fn header_now(&self) -> Option<ResponseHeader> {
        self.header(self.keyspace.revision())
    }

    /// Runs a read on a blocking thread, where it may wait for the disk. A long read must check its permit between
    /// steps, so that it stops when it is cancelled.
    pub(super) async fn read_blocking<T, F>(self: &Arc<Self>, call: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&Context, &BlockingReadPermit) -> Result<T, ReadError> + Send + 'static,
    {
        self.begin_blocking_read(call).await
    }

    /// Like `read_blocking`, but starts at once. Dropping the result cancels the read.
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
    pub(super) async fn read_short<T, F>(self: &Arc<Self>, call: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&Context) -> Result<T, Error> + Send + 'static,
    {
        if !self.inline_reads.allowed() {
            return self.read_blocking(|context, _| Ok(call(context)?)).await;
        }
        self.inline_reads.run_timed(|| call(self)).map_err(|error| self.errors().report(&error))
    }

    /// Like `read_short`, for a read whose result is the reply. It reserves memory first, unless memory is plentiful and
    /// the read runs inline: the connection then counts the reply before another call can run.
    pub(super) async fn read_short_reply<T, F>(self: &Arc<Self>, call: F) -> Result<T, Status>
    where
        T: Send + 'static,
        F: FnOnce(&Context) -> Result<T, Error> + Send + 'static,
    {
        if replies::is_scarce() || !self.inline_reads.allowed() {
            let _reservation = replies::reserve().await;
            return self.read_blocking(|context, _| Ok(call(context)?)).await;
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
}
