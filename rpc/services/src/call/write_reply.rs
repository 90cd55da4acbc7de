//! Builds the reply of a write. The keys in a reply are read after the commit, so their memory is reserved before it.

use std::sync::Arc;

use prost::Message;
use rpc_net::memory::MemoryAccount;
use rpc_net::memory::replies::{self, Reservation, SMALL_REPLY_BYTES};
use rpc_wire::pb::etcdserverpb::ResponseHeader;
use rpc_wire::{raw_reply, status};
use storage::{Committed, Content, DeleteRange, Op, RangeEnd, ReadPermit, ToTheEnd, Txn};
use tonic::{Response, Status};

use super::Call;
use crate::blocking_read::{BlockingRead, BlockingReadPermit, ReadError};
use crate::context::{Answered, Context};
use crate::range;
use crate::range::reply::BegunReply;

/// The largest reply to a write, in bytes.
const REPLY_BYTES_MAX: usize = 64 << 20;
/// A reply with at most this many single keys needs no estimate of its size.
const UNESTIMATED_KEYS_MAX: usize = 16;

/// The memory that is reserved for a large reply.
pub(crate) struct ReplyMemory {
    account: Arc<MemoryAccount>,
    reservation: Reservation,
}

impl Call {
    /// Estimates the reply of a transaction that writes, and reserves that much memory. A small reply needs none.
    pub(super) async fn reserve_for_txn(&self, txn: Txn) -> Result<(Txn, Option<ReplyMemory>), Status> {
        let mut keys = 0;
        let mut is_long = false;
        count_reads(&txn, &mut keys, &mut is_long);
        if !is_long && keys <= UNESTIMATED_KEYS_MAX {
            return Ok((txn, None));
        }

        // A refusal for its size would tell the caller something about keys that the caller may not read.
        self.check(|rights| rights.check_txn(&txn))?;

        let reservation = self.reserve_reply().await;
        let estimate = move |context: &Context, permit: &BlockingReadPermit| {
            let bytes = context.keyspace.server().answer_bytes(&txn, REPLY_BYTES_MAX, permit)?;
            if bytes > REPLY_BYTES_MAX {
                return Err(status::answer_too_large(REPLY_BYTES_MAX).into());
            }

            // The reply is in memory twice: as it was read, and encoded.
            permit.go_on(2 * bytes)?;
            let account = Arc::clone(permit.memory());
            // The budget must not take this memory back, because a committed write cannot be refused.
            account.pin(true).map_err(|_| ReadError::NoMemory)?;
            Ok((txn, Some(ReplyMemory { account, reservation })))
        };
        Box::pin(self.context.read_blocking(estimate)).await
    }

    /// Like `reserve_for_txn`, for a deletion that returns the deleted keys.
    pub(super) async fn reserve_for_deleted(
        &self,
        delete: DeleteRange,
    ) -> Result<(DeleteRange, Option<ReplyMemory>), Status> {
        if !delete.prev_kv {
            return Ok((delete, None));
        }

        let txn = Txn { success: vec![Op::DeleteRange(delete)], ..Txn::default() };
        let (mut txn, memory) = self.reserve_for_txn(txn).await?;
        match txn.success.pop() {
            Some(Op::DeleteRange(delete)) => Ok((delete, memory)),
            _ => unreachable!("the transaction was built from this deletion"),
        }
    }

    /// Builds the reply to a committed write.
    pub(super) async fn reply_to_write<T, M>(
        &self,
        committed: Committed<T>,
        memory: Option<ReplyMemory>,
        message: fn(Option<ResponseHeader>, T) -> M,
    ) -> Answered<M>
    where
        T: Send + 'static,
        M: Message + Default + 'static,
    {
        let context = &self.context;
        let header = committed.revision().and_then(|revision| context.header(revision));

        // The usual case: nothing is left to read.
        if committed.is_complete() {
            let reply = committed.read(&ToTheEnd).map_err(|error| context.errors().report(&error))?;
            let reply = message(header, reply);
            // Until it is encoded, the reply shares its values with the keyspace. So waiting here costs no memory.
            if memory.is_none() && replies::is_scarce() && reply.encoded_len() > SMALL_REPLY_BYTES {
                drop(self.reserve_reply().await);
            }
            return Ok(Response::new(reply));
        }

        // The other cases are boxed, so that they do not enlarge the future of every write.
        if memory.is_none() && committed.is_short() {
            let reply = Box::pin(context.read_short_reply(move |_| committed.read(&ToTheEnd))).await?;
            return Ok(Response::new(message(header, reply)));
        }
        Box::pin(self.long_reply_to_write(committed, memory, move |reply| message(header, reply))).await
    }

    /// Runs the write's deferred reads on a blocking thread, and sends the reply in chunks.
    async fn long_reply_to_write<T, M>(
        &self,
        committed: Committed<T>,
        memory: Option<ReplyMemory>,
        message: impl FnOnce(T) -> M + Send + 'static,
    ) -> Answered<M>
    where
        T: Send + 'static,
        M: Message + Default + 'static,
    {
        let context = Arc::clone(&self.context);
        let read = move |permit: &BlockingReadPermit| {
            let reply = message(committed.read(permit)?);
            let first = range::reply::message(&context.keyspace, &reply, permit);
            drop(reply);

            // From here on the budget may take the memory back, so that a stalled client cannot keep it from others.
            permit.memory().pin(false).map_err(|_| ReadError::NoMemory)?;
            first
        };

        let reply = match memory {
            Some(ReplyMemory { account, reservation }) => {
                let first = BlockingRead::within(account, Arc::clone(&self.context.config.state), read).await?;
                BegunReply { first, reservation }
            }
            None => BegunReply::read(&self.context, |_, permit| read(permit)).await?,
        };
        Ok(raw_reply::reply(M::default(), reply.chunks(Arc::clone(&self.context))))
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
