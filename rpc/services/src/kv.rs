//! Keys: read, write, delete, transact, compact.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::Stream;
use rpc_auth::caller;
use rpc_net::audit::{AuditLevel, AuditNotes};
use rpc_net::memory::replies::{self, SMALL_REPLY_BYTES};
use rpc_state::metrics::Timed;
use rpc_wire::convert::{self, Envelope};
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::pb::etcdserverpb::kv_server::Kv;
use rpc_wire::{raw_reply, status};
use storage::access::{Access, Caller, Judged, Rights};
use storage::{
    DeleteRangeReply, Error, KeyRange, PutReply, RangeEnd, RangeReply, RangeRequest, Revision, Txn, TxnReply,
};
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};
use tracing::warn;

use crate::blocking_read::BlockingReadPermit;
use crate::call::counting::CompareAndSwap;
use crate::call::undo_log::UndoLog;
use crate::context::Context;
use crate::range;
use crate::range::reply::BegunReply;

/// The service `etcdserverpb.KV`.
#[derive(Debug)]
pub struct KvService {
    context: Arc<Context>,
    /// Limits the requests that wait for the sweep. Each occupies a thread for a long time that reads could use.
    sweep: Arc<Semaphore>,
}

/// The most physical compactions that wait for the sweep at once. Further ones queue.
const SWEEP_WAITS_MAX: usize = 2;

impl KvService {
    /// The service over a keyspace.
    pub fn new(context: Arc<Context>) -> KvService {
        KvService { context, sweep: Arc::new(Semaphore::new(SWEEP_WAITS_MAX)) }
    }

    /// Reads one key.
    async fn read(&self, request: RangeRequest) -> Result<RangeReply, Status> {
        if replies::is_scarce()
            && let Some(reply) = Box::pin(self.read_if_small(request.clone())).await?
        {
            return Ok(reply);
        }
        let read =
            move |context: &Context| context.config.state.metrics.durations.range(|| context.keyspace.range(&request));
        self.context.short_reply(read).await
    }

    /// Reads one key without reserving memory, and drops a large reply. So others' unread replies hold up no small read.
    async fn read_if_small(&self, request: RangeRequest) -> Result<Option<RangeReply>, Status> {
        let is_small =
            |reply: &RangeReply| reply.kvs.iter().all(|kv| kv.key.len() + kv.value.len() <= SMALL_REPLY_BYTES);
        self.context.read(move |context, _| Ok(Some(context.keyspace.range(&request)?).filter(is_small))).await
    }

    /// Reads a range. Returns the first chunk of the reply.
    async fn list(&self, request: RangeRequest) -> Result<BegunReply, Status> {
        let read = move |context: &Context, permit: &BlockingReadPermit| {
            context.config.state.metrics.durations.range(|| range::reply::range(context, &request, permit))
        };
        BegunReply::read(&self.context, read).await
    }

    /// Waits until the sweep reaches a compacted revision. Returns early on a full disk; the compaction still holds.
    async fn wait_swept(&self, revision: Revision) -> Result<(), Status> {
        self.context.config.state.backup.give_way(revision).await;
        let swept = move |context: &Context| match context.keyspace.wait_swept(revision) {
            Err(Error::NoSpace) => {
                warn!(%revision, "no room to remove what was compacted yet");
                Ok(())
            }
            done => done,
        };
        // The permit moves to the thread, which keeps waiting even if the client disconnects.
        let turn = Arc::clone(&self.sweep).acquire_owned().await.map_err(|_| status::stopped())?;
        self.context
            .read(move |context, _| {
                let _turn = turn;
                Ok(swept(context)?)
            })
            .await
    }

    /// Runs a read-only transaction. Returns the first chunk of the reply.
    async fn read_txn(&self, txn: Arc<Txn>) -> Result<BegunReply, Status> {
        BegunReply::read(&self.context, move |context, permit| range::reply::txn(context, &txn, permit)).await
    }
}

#[tonic::async_trait]
impl Kv for KvService {
    type RangeStreamStream = Pin<Box<dyn Stream<Item = Result<pb::RangeStreamResponse, Status>> + Send>>;

    async fn range(&self, request: Request<pb::RangeRequest>) -> Result<Response<pb::RangeResponse>, Status> {
        self.context.count(&request).range(request.get_ref());
        let caller = caller(&request);
        let notes = AuditNotes::of(&request);
        let serializable = request.get_ref().serializable;
        let request = request.into_inner();
        let request = convert::range(request).map_err(|error| status::of(&error))?;
        let range = request.range.clone();
        notes.add(|facts| facts.range("read", &range));
        if !serializable {
            self.context.barrier().await?;
        }
        let may_read = |rights: Rights<'_>| rights.check_read(&range);
        if request.range.end != RangeEnd::SingleKey {
            let list = self.context.permitted(&caller, may_read, self.list(request));
            // Boxed, so that the future of a single key stays small.
            let first = Box::pin(self.context.timed(Timed::Range, list)).await?;
            let chunks = first.chunks(Arc::clone(&self.context));
            let chunks = self.context.while_permitted(caller, reads(range), chunks);
            return Ok(raw_reply::reply(pb::RangeResponse::default(), chunks));
        }
        let read = self.context.permitted(&caller, may_read, self.read(request));
        let reply = self.context.timed(Timed::Range, read).await?;
        Ok(Response::new(convert::range_reply(self.context.header(reply.revision), reply)))
    }

    async fn range_stream(
        &self,
        request: Request<pb::RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        self.context.count(&request).range(request.get_ref());
        let caller = caller(&request);
        let notes = AuditNotes::of(&request);
        let serializable = request.get_ref().serializable;
        let request = request.into_inner();
        let request = convert::range_stream(request)?;
        let range = request.range.clone();
        notes.add(|facts| facts.range("read", &range));
        if !serializable {
            self.context.barrier().await?;
        }
        self.context.check(&caller, |rights| rights.check_read(&range))?;
        let reservation = replies::reserve().await;
        // The chunks are encoded messages, so tonic's own stream stays empty.
        let chunks = reservation.until_end_of(range::stream::chunks(Arc::clone(&self.context), request));
        let chunks = self.context.while_permitted(caller, reads(range), chunks);
        Ok(raw_reply::reply(Box::pin(futures_util::stream::empty()), chunks))
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Result<Response<pb::PutResponse>, Status> {
        self.context.count(&request).put(request.get_ref());
        let caller = caller(&request);
        let notes = AuditNotes::of(&request);
        let request = request.into_inner();
        let size = Envelope::Put.size(&request);
        let put = convert::put(request).map_err(|error| status::of(&error))?;
        notes.add(|facts| facts.put(&put));
        self.context.check_sized(size)?;
        let put = self.context.keyspace.on_behalf_of(caller).commit_put(put);
        let message = |context: &Context, reply: PutReply| convert::put_reply(context.header(reply.revision), reply);
        self.context.timed(Timed::Put, self.context.carried_out(put, &notes, None, message)).await
    }

    async fn delete_range(
        &self,
        request: Request<pb::DeleteRangeRequest>,
    ) -> Result<Response<pb::DeleteRangeResponse>, Status> {
        self.context.count(&request).delete(request.get_ref());
        let caller = caller(&request);
        let notes = AuditNotes::of(&request);
        let request = request.into_inner();
        let size = Envelope::DeleteRange.size(&request);
        let delete = convert::delete_range(request).map_err(|error| status::of(&error))?;
        notes.add(|facts| facts.range("delete", &delete.range));
        self.context.check_sized(size)?;
        let message =
            |context: &Context, reply: DeleteRangeReply| convert::delete_reply(context.header(reply.revision), reply);
        let deleted = async {
            let (delete, memory) = self.context.reserve_for_deleted(&caller, delete).await?;
            let delete = self.context.keyspace.on_behalf_of(caller).commit_delete_range(delete);
            self.context.carried_out(delete, &notes, memory, message).await
        };
        self.context.timed(Timed::DeleteRange, deleted).await
    }

    async fn txn(&self, request: Request<pb::TxnRequest>) -> Result<Response<pb::TxnResponse>, Status> {
        self.context.count(&request).txn(request.get_ref());
        let swap = CompareAndSwap::of(&request);
        let undo = UndoLog::of(&request);
        let caller = caller(&request);
        let notes = AuditNotes::of(&request);
        let size = crate::call::undo_size::txn_size(&request);
        let serializable = is_serializable(request.get_ref());
        let request = request.into_inner();
        let txn = convert::txn(request, self.context.config.max_txn_ops).map_err(|error| status::of(&error))?;
        if txn.is_read_only() {
            notes.add(|facts| {
                facts.level = AuditLevel::Read;
                facts.txn(&txn);
            });
            if !serializable {
                self.context.barrier().await?;
            }
            let txn = Arc::new(txn);
            let read =
                self.context.permitted(&caller, |rights| rights.check_txn(&txn), self.read_txn(Arc::clone(&txn)));
            let first = Box::pin(self.context.timed(Timed::ReadonlyTxn, read)).await?;
            let chunks = first.chunks(Arc::clone(&self.context));
            let may_read = move |access: &Access, caller: &Caller| access.rights(caller)?.check_txn(&txn);
            let chunks = self.context.while_permitted(caller, may_read, chunks);
            return Ok(raw_reply::reply(pb::TxnResponse::default(), chunks));
        }

        let noted = notes.txn(&txn);
        if let Some(undo) = &undo {
            notes.add(|facts| undo.note(facts));
        }
        self.context.check_sized(size)?;
        let message = |context: &Context, reply: TxnReply| convert::txn_reply(context.header(reply.revision), reply);
        let done = async {
            let (txn, memory) = self.context.reserve_for_reply(&caller, txn).await?;
            let txn = self.context.keyspace.on_behalf_of(caller).commit_txn(txn, usize::MAX);
            let committed = self.context.judged(txn).await?;
            noted.committed(&committed);
            notes.add(|facts| facts.detail("succeeded", committed.succeeded()));
            if let Some(swap) = swap.filter(|_| !committed.succeeded()) {
                swap.count_conflict(&self.context);
            }
            self.context.answer_to(committed, memory, message).await
        };
        let reply = self.context.timed(Timed::Txn, done).await?;
        if let Some(undo) = undo {
            undo.log(reply.get_ref());
        }
        Ok(reply)
    }

    async fn compact(
        &self,
        request: Request<pb::CompactionRequest>,
    ) -> Result<Response<pb::CompactionResponse>, Status> {
        let caller = caller(&request);
        let notes = AuditNotes::of(&request);
        let request = request.into_inner();
        notes.add(|facts| facts.detail("compact_revision", request.revision));
        self.context.check_size(Envelope::Compaction, &request)?;
        let compact = self.context.keyspace.on_behalf_of(caller).compact(request.revision);
        let compacted = self.context.timed(Timed::Compaction, self.context.in_time(compact)).await;
        if let Ok(Ok(revision)) = compacted {
            notes.add(|facts| facts.revision = Some(revision));
        }
        if request.physical && matches!(compacted, Ok(Ok(_)) | Err(Error::Compacted { .. })) {
            // Also for a revision that was compacted before: its sweep may still be under way.
            self.wait_swept(Revision(request.revision)).await?;
        }
        let revision = compacted.map_err(|error| self.context.write_failure(&error))?.map_err(status::refused)?;
        Ok(Response::new(pb::CompactionResponse { header: self.context.header(revision) }))
    }
}

fn reads(range: KeyRange) -> impl Fn(&Access, &Caller) -> Judged<()> {
    move |access, caller| access.rights(caller)?.check_read(&range)
}

/// True if there are operations, and each is a serializable range.
fn is_serializable(txn: &pb::TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure).map(|op| &op.request).peekable();
    ops.peek().is_some()
        && ops.all(|op| matches!(op, Some(pb::request_op::Request::RequestRange(range)) if range.serializable))
}
