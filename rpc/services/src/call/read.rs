//! The reads of a call. Each checks the caller's permissions, and reserves memory before it builds a large reply.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use rpc_net::memory::replies::{self, Reservation, SMALL_REPLY_BYTES};
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::{raw_reply, status};
use storage::access::{Access, Caller, Judged, Rights};
use storage::{KeyRange, LeaseId, LeaseTimeToLive, RangeEnd, RangeReply, RangeRequest, ReadPermit, Txn};
use tonic::Status;

use super::Call;
use crate::blocking_read::BlockingReadPermit;
use crate::context::{Answered, Context};
use crate::range;
use crate::range::reply::BegunReply;

impl Call {
    /// Reads one key.
    pub(crate) async fn read_key(&self, request: RangeRequest) -> Result<RangeReply, Status> {
        let key = request.range.clone();
        self.read(|rights| rights.check_read(&key), read_key(&self.context, request)).await
    }

    /// Reads a range of keys. The reply is encoded and sent in chunks, so it may have any length.
    pub(crate) async fn read_range(&self, request: RangeRequest) -> Answered<pb::RangeResponse> {
        let keys = request.range.clone();
        let list = move |context: &Context, permit: &BlockingReadPermit| {
            context.config.state.metrics.durations.range(|| range::reply::range(context, &request, permit))
        };
        let reply = self.read(|rights| rights.check_read(&keys), BegunReply::read(&self.context, list)).await?;

        let chunks = self.while_permitted(may_read(keys), reply.chunks(Arc::clone(&self.context)));
        Ok(raw_reply::reply(pb::RangeResponse::default(), chunks))
    }

    /// Runs a transaction without writes. Its reply is sent as that of `read_range` is.
    pub(crate) async fn read_txn(&self, txn: Txn) -> Answered<pb::TxnResponse> {
        let txn = Arc::new(txn);
        let listed = Arc::clone(&txn);
        let list = move |context: &Context, permit: &BlockingReadPermit| range::reply::txn(context, &listed, permit);
        let reply = self.read(|rights| rights.check_txn(&txn), BegunReply::read(&self.context, list)).await?;

        let may_run = move |access: &Access, caller: &Caller| access.rights(caller)?.check_txn(&txn);
        let chunks = self.while_permitted(may_run, reply.chunks(Arc::clone(&self.context)));
        Ok(raw_reply::reply(pb::TxnResponse::default(), chunks))
    }

    /// Reads a range of keys as a stream of encoded messages.
    pub(crate) async fn stream_range(
        &self,
        request: RangeRequest,
    ) -> Result<impl Stream<Item = Result<Bytes, Status>> + Send + use<>, Status> {
        let keys = request.range.clone();
        self.check(|rights| rights.check_read(&keys))?;

        // The stream begins to read ahead as soon as it exists, so the memory is reserved first.
        let reservation = self.reserve_reply().await;
        let chunks = reservation.until_end_of(range::stream::chunks(Arc::clone(&self.context), request));
        Ok(self.while_permitted(may_read(keys), chunks))
    }

    /// Reads a lease, and its keys if `with_keys` is set. The caller must be allowed to read all of those.
    pub(crate) async fn read_lease(&self, id: LeaseId, with_keys: bool) -> Result<Option<LeaseTimeToLive>, Status> {
        let lease = self
            .context
            .read_blocking(move |context, _| Ok(context.keyspace.lease_time_to_live(id, with_keys)?))
            .await?;
        if let Some(lease) = &lease {
            self.check_readable(&lease.keys)?;
        }
        Ok(lease)
    }

    /// Checks that the caller may read all keys of these leases.
    pub(crate) async fn check_leases(&self, leases: &[LeaseId]) -> Result<(), Status> {
        if self.check_root().is_ok() {
            return Ok(());
        }

        let call = self.clone();
        let leases = leases.to_vec();
        let check = self.context.read_blocking(move |context, permit| {
            for id in leases {
                permit.go_on(0)?;
                if let Some(lease) = context.keyspace.lease_time_to_live(id, true)? {
                    call.check_readable(&lease.keys)?;
                }
            }
            Ok(())
        });
        check.await
    }

    fn check_readable(&self, keys: &[Bytes]) -> Result<(), Status> {
        if keys.is_empty() || self.check_root().is_ok() {
            return Ok(());
        }
        self.check(|rights| keys.iter().try_for_each(|key| rights.check_readable(key, &RangeEnd::SingleKey)))
    }

    /// Runs any read, and records its duration.
    ///
    /// The permissions are checked before the read, so that a refused caller causes no work and learns nothing. If
    /// users or roles change meanwhile, they are checked again: the read may have seen writes that followed a revocation.
    pub(crate) async fn read<T>(
        &self,
        is_permitted: impl Fn(Rights<'_>) -> Judged<()>,
        read: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let begun = Instant::now();
        let access = self.context.keyspace.server().access();

        let mut outcome = match access.rights(&self.caller).and_then(&is_permitted) {
            Ok(()) => read.await,
            Err(refusal) => {
                self.record_duration(begun, false);
                return Err(status::refused(refusal));
            }
        };
        if !Arc::ptr_eq(&access, &self.context.keyspace.server().access()) {
            outcome = self.check(is_permitted).and(outcome);
        }

        self.record_duration(begun, outcome.is_ok());
        outcome
    }

    /// Reserves memory for a stream of chunks. The stream ends if the caller may no longer read `keys`.
    pub(crate) async fn stream<T, S>(
        &self,
        keys: KeyRange,
        chunks: S,
    ) -> impl Stream<Item = Result<T, Status>> + Send + use<T, S>
    where
        T: Send + 'static,
        S: Stream<Item = Result<T, Status>> + Send + 'static,
    {
        let reservation = self.reserve_reply().await;
        reservation.until_end_of(self.while_permitted(may_read(keys), chunks))
    }

    /// Waits until there is memory for one more large reply.
    pub(crate) async fn reserve_reply(&self) -> Reservation {
        replies::reserve().await
    }

    /// Checks the caller's permissions again for each chunk of a long reply.
    pub(crate) fn while_permitted<T, S, C>(
        &self,
        is_permitted: C,
        chunks: S,
    ) -> impl Stream<Item = S::Item> + use<T, S, C>
    where
        S: Stream<Item = Result<T, Status>>,
        C: Fn(&Access, &Caller) -> Judged<()>,
    {
        let keyspace = self.context.keyspace.clone();
        let caller = self.caller.clone().admitted();
        chunks.map(move |chunk| is_permitted(&keyspace.server().access(), &caller).map_err(status::refused).and(chunk))
    }
}

fn may_read(keys: KeyRange) -> impl Fn(&Access, &Caller) -> Judged<()> {
    move |access, caller| access.rights(caller)?.check_read(&keys)
}

async fn read_key(context: &Arc<Context>, request: RangeRequest) -> Result<RangeReply, Status> {
    if replies::is_scarce()
        && let Some(reply) = Box::pin(read_key_if_small(context, request.clone())).await?
    {
        return Ok(reply);
    }

    let read =
        move |context: &Context| context.config.state.metrics.durations.range(|| context.keyspace.range(&request));
    context.read_short_reply(read).await
}

/// Reads one key without a reservation, and discards the reply if it is large. So a small read does not wait while the
/// unread replies of other clients use up the memory.
async fn read_key_if_small(context: &Arc<Context>, request: RangeRequest) -> Result<Option<RangeReply>, Status> {
    let reply = context.read_blocking(move |context, _| {
        let reply = context.keyspace.range(&request)?;
        let is_small = reply.kvs.iter().all(|kv| kv.key.len() + kv.value.len() <= SMALL_REPLY_BYTES);
        Ok(is_small.then_some(reply))
    });
    reply.await
}
