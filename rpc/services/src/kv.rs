//! The service `etcdserverpb.KV`: read, write, delete, transact, compact.
//!
//! Each handler begins a [`Call`](crate::call::Call), which does what all calls share: counting, audit, the size
//! limit, the barrier of a linearizable read, permissions, memory and timing. `call/mod.rs` lists those duties.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::{Stream, stream};
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::pb::etcdserverpb::kv_server::Kv;
use rpc_wire::{convert, raw_reply, status};
use storage::{Error, OnBehalf, RangeEnd, Revision};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};
use tracing::warn;

use crate::call::requests::{StreamedRange, TxnCall};
use crate::context::{Answered, Context};

/// The most physical compactions that wait for the sweep at once. Further ones queue.
const SWEEP_WAITS_MAX: usize = 2;

/// The service `etcdserverpb.KV`.
#[derive(Debug)]
pub struct KvService {
    context: Arc<Context>,
    /// Limits the requests that wait for the sweep. Each occupies one of the threads for reads, for a long time.
    sweep_waits: Arc<Semaphore>,
}

#[tonic::async_trait]
impl Kv for KvService {
    type RangeStreamStream = Pin<Box<dyn Stream<Item = Result<pb::RangeStreamResponse, Status>> + Send>>;

    async fn range(&self, request: Request<pb::RangeRequest>) -> Answered<pb::RangeResponse> {
        let (call, request) = self.context.begin(request).await?;
        if request.range.end != RangeEnd::SingleKey {
            // Boxed, so that the future of a single key's read stays small.
            return Box::pin(call.read_range(request)).await;
        }

        let reply = call.read_key(request).await?;
        Ok(Response::new(convert::range_reply(self.context.header(reply.revision), reply)))
    }

    async fn range_stream(&self, request: Request<pb::RangeRequest>) -> Answered<Self::RangeStreamStream> {
        let (call, request) = self.context.begin(request.map(StreamedRange)).await?;
        let messages = call.stream_range(request).await?;

        // The messages are encoded already, so tonic's own stream stays empty.
        Ok(raw_reply::reply(Box::pin(stream::empty()), messages))
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Answered<pb::PutResponse> {
        let (call, put) = self.context.begin(request).await?;
        let written = call.write_keys(put, |keyspace, put| keyspace.commit_put(put)).await?;
        written.reply(convert::put_reply).await
    }

    async fn delete_range(&self, request: Request<pb::DeleteRangeRequest>) -> Answered<pb::DeleteRangeResponse> {
        let (call, delete) = self.context.begin(request).await?;
        let written = call.write_keys(delete, |keyspace, delete| keyspace.commit_delete_range(delete)).await?;
        written.reply(convert::delete_reply).await
    }

    async fn txn(&self, request: Request<pb::TxnRequest>) -> Answered<pb::TxnResponse> {
        let (call, request) = self.context.begin(request).await?;
        let (txn, swap, undo) = match request {
            TxnCall::ReadOnly(txn) => return Box::pin(call.read_txn(txn)).await,
            TxnCall::Write { txn, swap, undo } => (txn, swap, undo),
        };

        let is_marked = undo.is_some() && self.prepare_undo_mark().await;
        let commit =
            |keyspace: OnBehalf<'_>, txn| if is_marked { keyspace.commit_undo(txn) } else { keyspace.commit_txn(txn) };
        let written = call.write_keys(txn, commit).await?;
        if let Some(swap) = swap
            && !written.succeeded()
        {
            swap.count_conflict(&self.context);
        }

        let reply = written.reply(convert::txn_reply).await?;
        if let Some(undo) = undo {
            undo.log(reply.get_ref());
        }
        Ok(reply)
    }

    async fn compact(&self, request: Request<pb::CompactionRequest>) -> Answered<pb::CompactionResponse> {
        let (call, request) = self.context.begin(request).await?;
        let upto = Revision(request.revision);
        let outcome = match call.prepare_compaction(upto, false).await? {
            Some(prelude) => call.try_write(|keyspace| keyspace.compact(upto, prelude)).await,
            None => call.try_write(|keyspace| keyspace.compact_and_erase(upto)).await,
        };

        // A revision that was compacted before is waited for too, because its sweep may still be running.
        if request.physical && matches!(outcome, Ok(Ok(_)) | Err(Error::Compacted { .. })) {
            self.wait_swept(upto).await?;
        }

        let revision = outcome.map_err(|error| call.write_failure(&error))?.map_err(status::refused)?;
        Ok(Response::new(pb::CompactionResponse { header: self.context.header(revision) }))
    }
}

impl KvService {
    /// The service over a keyspace.
    pub fn new(context: Arc<Context>) -> KvService {
        KvService { context, sweep_waits: Arc::new(Semaphore::new(SWEEP_WAITS_MAX)) }
    }

    /// False if the store cannot mark an undo now. Its write then counts as anybody's, which only withholds more.
    async fn prepare_undo_mark(&self) -> bool {
        let prepared = self.context.read_blocking(|context, _| Ok(context.keyspace.server().prepare_undo_mark()));
        prepared.await.unwrap_or(false)
    }

    /// Waits until the sweep has reached a compacted revision. On a full disk it returns early, and the revision is
    /// compacted all the same.
    async fn wait_swept(&self, revision: Revision) -> Result<(), Status> {
        self.context.config.state.backup.release_below(revision).await;

        let permit = Arc::clone(&self.sweep_waits).acquire_owned().await.map_err(|_| status::stopped())?;
        let wait = self.context.read_blocking(move |context, _| {
            // The thread owns the permit, because it keeps waiting if the client disconnects.
            let _permit = permit;
            match context.keyspace.maintenance().wait_swept(revision) {
                Err(Error::NoSpace) => warn!(%revision, "no disk space to remove what was compacted yet"),
                swept => swept?,
            }
            Ok(())
        });
        wait.await
    }
}
