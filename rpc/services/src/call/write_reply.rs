//! Builds the replies of write requests. A reply's data is read after the commit, so its memory is reserved before.

use std::sync::Arc;

use prost::Message;
use rpc_net::audit::AuditNotes;
use rpc_net::memory::MemoryAccount;
use rpc_net::memory::replies::{self, Reservation, SMALL_REPLY_BYTES};
use rpc_wire::{raw_reply, status};
use storage::access::{Caller, Judged};
use storage::{Committed, Content, DeleteRange, Op, Pending, RangeEnd, ReadPermit, ToTheEnd, Txn};
use tonic::{Response, Status};

use crate::blocking_read::{BlockingRead, BlockingReadPermit, ReadError};
use crate::context::Context;
use crate::range::{self, reply::BegunReply};

/// The largest reply to a write request, in bytes.
const REPLY_BYTES_MAX: usize = 64 << 20;
/// Up to this many single-key reads need no size estimate.
const UNESTIMATED_KEYS_MAX: usize = 16;

/// Memory for an answer that may be large.
type ReplyMemory = Option<(Arc<MemoryAccount>, Reservation)>;

impl Context {
    /// Reserves memory for the reply of a writing transaction. Errors, with nothing written: the reply is too large, or
    /// memory is short.
    pub(crate) async fn reserve_for_reply(
        self: &Arc<Self>,
        caller: &Caller,
        txn: Txn,
    ) -> Result<(Txn, ReplyMemory), Status> {
        let mut keys = 0;
        let mut is_long = false;
        count_reads(&txn, &mut keys, &mut is_long);
        if !is_long && keys <= UNESTIMATED_KEYS_MAX {
            return Ok((txn, None));
        }
        // The size of an answer tells about keys.
        self.check(caller, |rights| rights.check_txn(&txn))?;
        let reservation = replies::reserve().await;
        let find = move |context: &Context, permit: &BlockingReadPermit| {
            let bytes = context.keyspace.answer_bytes(&txn, REPLY_BYTES_MAX, permit)?;
            if bytes > REPLY_BYTES_MAX {
                return Err(status::answer_too_large(REPLY_BYTES_MAX).into());
            }
            // Once as it is read, once as it is sent.
            permit.go_on(2 * bytes)?;
            let memory = Arc::clone(permit.memory());
            // Pin the memory: a committed write cannot be refused.
            memory.pin(true).map_err(|_| ReadError::NoMemory)?;
            Ok((txn, Some((memory, reservation))))
        };
        Box::pin(self.read(find)).await
    }

    /// Like `reserve_for_reply`, for a deletion that returns the deleted keys.
    pub(crate) async fn reserve_for_deleted(
        self: &Arc<Self>,
        caller: &Caller,
        delete: DeleteRange,
    ) -> Result<(DeleteRange, ReplyMemory), Status> {
        if !delete.prev_kv {
            return Ok((delete, None));
        }
        let txn = Txn { success: vec![Op::DeleteRange(delete)], ..Txn::default() };
        let (mut txn, memory) = self.reserve_for_reply(caller, txn).await?;
        match txn.success.pop() {
            Some(Op::DeleteRange(delete)) => Ok((delete, memory)),
            _ => unreachable!("it is the one that was put there"),
        }
    }

    /// Waits for a request to commit and builds its reply.
    pub(crate) async fn carried_out<T, M>(
        self: &Arc<Self>,
        request: Pending<Judged<Committed<T>>>,
        notes: &AuditNotes,
        memory: ReplyMemory,
        message: fn(&Context, T) -> M,
    ) -> Result<Response<M>, Status>
    where
        T: Send + 'static,
        M: Message + Default + 'static,
    {
        let committed = self.judged(request).await?;
        notes.add(|facts| facts.revision = committed.revision());
        self.answer_to(committed, memory, message).await
    }

    /// The reply to a write that was carried out.
    pub(crate) async fn answer_to<T, M>(
        self: &Arc<Self>,
        committed: Committed<T>,
        memory: ReplyMemory,
        message: fn(&Context, T) -> M,
    ) -> Result<Response<M>, Status>
    where
        T: Send + 'static,
        M: Message + Default + 'static,
    {
        if committed.is_complete() {
            let reply = committed.read(&ToTheEnd).map_err(|error| self.errors().report(&error))?;
            let reply = message(self, reply);
            // The reply shares its values with the keyspace until it is encoded.
            if memory.is_none() && replies::is_scarce() && reply.encoded_len() > SMALL_REPLY_BYTES {
                drop(replies::reserve().await);
            }
            return Ok(Response::new(reply));
        }
        if memory.is_none() && committed.is_short() {
            let reply = Box::pin(self.short_reply(move |_| committed.read(&ToTheEnd))).await?;
            return Ok(Response::new(message(self, reply)));
        }
        // Boxed, so that this rare path does not enlarge the future of every request.
        Box::pin(self.read_answer(committed, memory, message)).await
    }

    /// Performs the reply's deferred reads on a blocking thread, and sends the reply in chunks.
    async fn read_answer<T, M>(
        self: &Arc<Self>,
        committed: Committed<T>,
        memory: ReplyMemory,
        message: fn(&Context, T) -> M,
    ) -> Result<Response<M>, Status>
    where
        T: Send + 'static,
        M: Message + Default + 'static,
    {
        let context = Arc::clone(self);
        let read = move |permit: &BlockingReadPermit| {
            let reply = committed.read(permit)?;
            let first = range::reply::message(&context.keyspace, &message(&context, reply), permit);
            // Unpin, so that a stalled client cannot keep the memory from others.
            permit.memory().pin(false).map_err(|_| ReadError::NoMemory)?;
            first
        };
        let begun = match memory {
            Some((memory, reservation)) => BegunReply {
                first: BlockingRead::within(memory, Arc::clone(&self.config.state), read).await?,
                reservation,
            },
            None => BegunReply::read(self, |_, permit| read(permit)).await?,
        };
        Ok(raw_reply::reply(M::default(), begun.chunks(Arc::clone(self))))
    }
}

/// Adds the reads in all branches of `txn` to `keys`. Sets `is_long` if any read may return more than one key.
fn count_reads(txn: &Txn, keys: &mut usize, is_long: &mut bool) {
    for op in txn.success.iter().chain(&txn.failure) {
        let end = match op {
            Op::Range(request) if request.content != Content::CountOnly => &request.range.end,
            Op::Put(put) if put.prev_kv => &RangeEnd::SingleKey,
            Op::DeleteRange(delete) if delete.prev_kv => &delete.range.end,
            Op::Range(_) | Op::Put(_) | Op::DeleteRange(_) => continue,
            Op::Txn(within) => {
                count_reads(within, keys, is_long);
                continue;
            }
        };
        *keys += 1;
        *is_long |= *end != RangeEnd::SingleKey;
    }
}
