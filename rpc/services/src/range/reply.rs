//! Encodes a range reply while sending it as one message, so that only a chunk of a long reply is in memory.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use rpc_net::memory::MemoryAccount;
use rpc_net::memory::replies::{self, Reservation};
use rpc_wire::pb::etcdserverpb as pb;
use rpc_wire::{buffers, convert, raw_reply, status};
use storage::{Entry, Error, Keyspace, Listing, ListingRest, RangeRequest, ReadPermit, Txn};
use tokio::task::AbortHandle;
use tonic::Status;

use crate::blocking_read::{BlockingReadPermit, ReadError};
use crate::context::Context;
use crate::range::read_ahead;

/// The target sizes of the first chunk and of later chunks from the disk, in bytes of keys and values.
///
/// Each chunk is read on a blocking thread. For a small chunk, that handover would cost more than the encoding. The
/// first chunk is large enough for a page of 500 objects of 1 KiB.
const FIRST_BYTES: usize = 640 << 10;
const CHUNK_BYTES: usize = 1536 << 10;

/// The target size of a later chunk that needs no disk. It is sent while it is still in the processor's cache.
const IN_MEMORY_BYTES: usize = 192 << 10;

/// The memory for the keys of one list: a share of the budget, up to a limit in bytes. A list that fits is scanned once,
/// and a longer list twice. The limit fits the keys of 150,000 pods.
const WINDOW_SHARE: usize = 8;
const WINDOW_BYTES_MAX: usize = 48 << 20;

/// Extra buffer space for the encoding overhead. Enough unless keys and values are tiny.
const OVERHEAD_BYTES: usize = 64 << 10;

/// How long a reply keeps its view of the keyspace. A view keeps redb from reusing pages, so a stalled client must not
/// keep it. Later chunks read the same revision from a new view, and fail if that revision has been compacted.
const VIEW_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay before retrying a release while a chunk is being read.
const RELEASE_RETRY: Duration = Duration::from_millis(20);

/// The largest message that is sent, as in etcd.
const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// The bytes to send now, and the rest of the reply, if there is a rest.
pub(crate) type ReplyChunk = (Bytes, Option<LongReply>);

/// A reply whose first chunk is encoded.
pub(crate) struct BegunReply {
    pub(crate) first: ReplyChunk,
    pub(crate) reservation: Reservation,
}

impl BegunReply {
    /// Reserves memory, then runs `read` on a blocking thread.
    pub(crate) async fn read(
        context: &Arc<Context>,
        read: impl FnOnce(&Context, &BlockingReadPermit) -> Result<ReplyChunk, ReadError> + Send + 'static,
    ) -> Result<BegunReply, Status> {
        let reservation = replies::reserve().await;
        Ok(BegunReply { first: context.read_blocking(read).await?, reservation })
    }

    /// All chunks of the answer.
    pub(crate) fn chunks(self, context: Arc<Context>) -> impl Stream<Item = Result<Bytes, Status>> + Send {
        let is_whole = self.first.1.is_none();
        let reservation = if is_whole { Reservation::default() } else { self.reservation };
        reservation.until_end_of(chunks(context, self.first))
    }
}

/// A part of an answer: a range with the bytes around its keys, or bytes alone.
struct Part {
    head: Bytes,
    listing: Option<Listing>,
    /// The keys after those of `listing`, which are read when their turn comes.
    rest: Option<ListingRest>,
    tail: Vec<u8>,
    /// The encoded length of all of it.
    len: usize,
}

impl Part {
    fn new(header: Option<pb::ResponseHeader>, listing: Listing) -> Part {
        let head = convert::range_head(header);
        let tail = convert::range_tail(listing.more, listing.count);
        let len = head.len() + convert::entries_len(&listing) + tail.len();
        Part { head: head.into(), listing: Some(listing), rest: None, tail, len }
    }

    /// Like `new`, for one range within a transaction's reply.
    fn in_txn(listing: Listing) -> Part {
        let part = Part::new(convert::inner_header(listing.revision), listing);
        let before = convert::op_head(part.len);
        Part { len: before.len() + part.len, head: [&before, part.head.as_ref()].concat().into(), ..part }
    }

    fn encoded(bytes: Vec<u8>) -> Part {
        Part { len: bytes.len(), head: bytes.into(), listing: None, rest: None, tail: Vec::new() }
    }

    /// Appends about `bytes` more of the part to `out`. Returns true if the part is finished.
    fn take(&mut self, keyspace: &Keyspace, bytes: usize, out: &mut Vec<u8>) -> Result<bool, Error> {
        let head = self.head.split_to(bytes.min(self.head.len()));
        out.extend_from_slice(&head);
        if !self.head.is_empty() {
            return Ok(false);
        }
        if let Some(listing) = &mut self.listing {
            convert::take_entries(keyspace, listing, bytes.saturating_sub(head.len()), out)?;
            if listing.entries().len() > 0 {
                return Ok(false);
            }
        }
        if let Some(rest) = &mut self.rest {
            // Frees the old keys before the next are read.
            self.listing = None;
            self.listing = rest.next(keyspace)?;
            if self.listing.is_some() {
                return Ok(false);
            }
        }
        out.append(&mut self.tail);
        Ok(true)
    }

    /// True if the remaining bytes need no disk.
    fn is_in_memory(&self) -> bool {
        self.rest.is_none() && self.listing.as_ref().is_none_or(Listing::is_in_memory)
    }

    /// Gives up the view that the part was read from.
    fn release(&mut self) {
        self.listing.iter_mut().for_each(Listing::release);
        self.rest.iter_mut().for_each(ListingRest::release);
    }
}

/// A reply that is being sent.
pub(crate) struct LongReply {
    parts: Arc<Mutex<VecDeque<Part>>>,
    /// The encoded length of the remaining parts.
    left: usize,
    /// The account of the reply's keys. Its chunks count as replies.
    memory: Arc<MemoryAccount>,
}

/// Selects the keys of a range and encodes the first chunk of the reply. Blocks on the disk.
pub(crate) fn range(
    context: &Context,
    request: &RangeRequest,
    permit: &BlockingReadPermit,
) -> Result<ReplyChunk, ReadError> {
    let window_bytes = (permit.memory().budget_bytes() / WINDOW_SHARE).min(WINDOW_BYTES_MAX);
    // A message begins with its length, so the keys that do not stay in memory are measured first.
    let mut rest_len = 0;
    let mut measure = |entry: Entry<'_>| rest_len += convert::listed_len(&entry);
    let (listing, rest) = context.keyspace.server().list_long(request, window_bytes, permit, &mut measure)?;
    let first = Part::new(context.header(listing.revision), listing);
    let part = Part { len: first.len + rest_len, rest, ..first };
    begin(&context.keyspace, Vec::new(), VecDeque::from([part]), permit)
}

/// Like `range`, for a read-only transaction.
pub(crate) fn txn(context: &Context, txn: &Txn, permit: &BlockingReadPermit) -> Result<ReplyChunk, ReadError> {
    let mut parts = VecDeque::new();
    let mut len = 0;
    let listed = context.keyspace.server().list_txn(txn, permit, &mut |listing| {
        let part = Part::in_txn(listing);
        len += part.len;
        parts.push_back(part);
        // Stop reading a reply that is too long to send.
        if len > MESSAGE_BYTES_MAX {
            Err(Error::RequestTooLarge { size: len, limit: MESSAGE_BYTES_MAX })
        } else {
            Ok(())
        }
    });
    if len > MESSAGE_BYTES_MAX {
        return Err(status::too_long(len, MESSAGE_BYTES_MAX).into());
    }
    let (revision, succeeded) = listed?;
    begin(&context.keyspace, convert::txn_head(context.header(revision), succeeded), parts, permit)
}

/// Like `range`, for a reply that is already complete in memory.
pub(crate) fn message(
    keyspace: &Keyspace,
    message: &impl Message,
    permit: &BlockingReadPermit,
) -> Result<ReplyChunk, ReadError> {
    permit.go_on(message.encoded_len())?;
    begin(keyspace, Vec::new(), VecDeque::from([Part::encoded(message.encode_to_vec())]), permit)
}

/// Encodes the first chunk, starting with `head`. Returns it with the rest of the reply, if any. Blocks on the disk.
fn begin(
    keyspace: &Keyspace,
    mut head: Vec<u8>,
    parts: VecDeque<Part>,
    permit: &BlockingReadPermit,
) -> Result<ReplyChunk, ReadError> {
    let left = parts.iter().map(|part| part.len).sum::<usize>();
    let len = head.len() + left;
    let announced = u32::try_from(len).ok().filter(|_| len <= MESSAGE_BYTES_MAX);
    let Some(announced) = announced else { return Err(status::too_long(len, MESSAGE_BYTES_MAX).into()) };
    let prefix = raw_reply::prefix(announced);
    let mut first = buffers::take(prefix.len() + len.min(FIRST_BYTES + OVERHEAD_BYTES) + convert::FRAMING_BYTES);
    first.extend(prefix);
    first.append(&mut head);
    let long_reply = LongReply { parts: Arc::new(Mutex::new(parts)), left, memory: Arc::clone(permit.memory()) };
    Ok(long_reply.chunk(keyspace, FIRST_BYTES, first)?)
}

impl LongReply {
    /// Appends the next chunk to `out`. Returns it with the rest of the reply, if any.
    fn chunk(mut self, keyspace: &Keyspace, bytes: usize, mut out: Vec<u8>) -> Result<ReplyChunk, Error> {
        let before = out.len();
        let mut parts = lock(&self.parts);
        while let Some(part) = parts.front_mut() {
            let capacity = bytes.saturating_sub(out.len() - before);
            if capacity == 0 {
                break;
            }
            if part.take(keyspace, capacity, &mut out)? {
                parts.pop_front();
            }
        }
        drop(parts);
        self.left -= out.len() - before;
        let more = self.left > 0;
        Ok((buffers::share(out), more.then_some(self)))
    }

    /// Reads and encodes the next chunk.
    fn next(self, keyspace: &Keyspace) -> Result<ReplyChunk, ReadError> {
        if self.memory.must_release() {
            return Err(ReadError::NoMemory);
        }
        Ok(self.pooled_chunk(keyspace, CHUNK_BYTES)?)
    }

    /// Like `next`, for an answer that `is_in_memory`. Does not block.
    fn next_in_memory(self, context: &Context) -> Result<ReplyChunk, Status> {
        if self.memory.must_release() {
            return Err(status::no_memory());
        }
        self.pooled_chunk(&context.keyspace, IN_MEMORY_BYTES).map_err(|error| context.errors().report(&error))
    }

    fn pooled_chunk(self, keyspace: &Keyspace, bytes: usize) -> Result<ReplyChunk, Error> {
        let capacity = self.left.min(bytes + OVERHEAD_BYTES) + convert::FRAMING_BYTES;
        self.chunk(keyspace, bytes, buffers::take(capacity))
    }

    /// True if the rest needs no disk.
    fn is_in_memory(&self) -> bool {
        lock(&self.parts).iter().all(Part::is_in_memory)
    }
}

fn lock(parts: &Mutex<VecDeque<Part>>) -> MutexGuard<'_, VecDeque<Part>> {
    parts.lock()
}

/// Limits the resources that a stalled client holds. Releases the listings' views after a timeout, and the whole
/// reply when its memory is reclaimed. Dropping this value cancels both tasks.
struct ReleaseTasks([AbortHandle; 2]);

impl ReleaseTasks {
    fn after(time: Duration, long_reply: &LongReply) -> ReleaseTasks {
        let parts = Arc::clone(&long_reply.parts);
        let release = async move {
            tokio::time::sleep(time).await;
            when_idle(&parts, |parts| parts.iter_mut().for_each(Part::release)).await;
        };
        let parts = Arc::clone(&long_reply.parts);
        let memory = Arc::clone(&long_reply.memory);
        let clear = async move {
            poll_fn(|context| memory.poll_reclaimed(context)).await;
            when_idle(&parts, VecDeque::clear).await;
        };
        ReleaseTasks([tokio::spawn(release).abort_handle(), tokio::spawn(clear).abort_handle()])
    }
}

/// Changes the parts of an answer while no chunk is being read.
async fn when_idle(parts: &Mutex<VecDeque<Part>>, change: impl Fn(&mut VecDeque<Part>)) {
    loop {
        if let Some(mut parts) = parts.try_lock() {
            return change(&mut parts);
        }
        tokio::time::sleep(RELEASE_RETRY).await;
    }
}

impl Drop for ReleaseTasks {
    fn drop(&mut self) {
        self.0.iter().for_each(AbortHandle::abort);
    }
}

/// Encodes the rest of an answer that needs no disk on the task that sends it.
fn chunks_in_memory(context: Arc<Context>, long_reply: LongReply) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    stream::unfold((context, Some(long_reply)), async |(context, long_reply)| {
        let long_reply = long_reply?;
        // Meanwhile the previous chunk is sent, and other calls have their turn.
        tokio::task::yield_now().await;
        Some(match long_reply.next_in_memory(&context) {
            Ok((chunk, rest)) => (Ok(chunk), (context, rest)),
            Err(status) => (Err(status), (context, None)),
        })
    })
}

/// The chunks of an answer that has begun.
fn chunks(context: Arc<Context>, (first, long_reply): ReplyChunk) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    let releasing = long_reply.as_ref().map(|long_reply| ReleaseTasks::after(VIEW_TIMEOUT, long_reply));
    let read = |context: &Context, long_reply: LongReply, _: &BlockingReadPermit| long_reply.next(&context.keyspace);
    let rest = match long_reply {
        Some(long_reply) if long_reply.is_in_memory() => chunks_in_memory(context, long_reply).left_stream(),
        long_reply => read_ahead::chunks(context, long_reply, read).right_stream(),
    };
    stream::iter([Ok(first)]).chain(rest).map(move |chunk| {
        // Keep the release tasks alive as long as the stream.
        let _kept = &releasing;
        chunk
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::blocking_read::BlockingRead;
    use crate::config::ServiceConfig;
    use futures_util::FutureExt;
    use rpc_auth::{Passwords, TokenSettings};
    use rpc_members::{Node, SingleNode};
    use rpc_net::memory::{Memory, MemoryBudget};
    use rpc_state::state::ServerState;
    use storage::fs::RealFs;
    use storage::{Environment, KeyRange, Options, Put, PutLease, PutValue, RangeRequest, SystemClock, SystemEntropy};

    const VALUE_BYTES: usize = 128 << 10;

    /// A keyspace with more in memory than the first chunk takes.
    fn filled(directory: &std::path::Path) -> Keyspace {
        let clock = Arc::new(SystemClock::new());
        let entropy = Arc::new(SystemEntropy);
        let environment = Environment { fs: Arc::new(RealFs), clock, entropy };
        let keyspace = Keyspace::open(directory, Options::standard(), environment).expect("a new directory");
        for number in 0..8_u8 {
            let key = storage::Key::new(vec![b'k', number]).expect("a key");
            let value = PutValue::Set(vec![number; VALUE_BYTES].into());
            keyspace.put(Put { key, value, lease: PutLease::Detach, prev_kv: false }).wait().expect("it is put");
        }
        keyspace
    }

    fn list_all(keyspace: &Keyspace) -> Listing {
        keyspace.server().list(&RangeRequest::new(KeyRange::all())).expect("it can be read")
    }

    /// Like `filled`, but in the database file, with a listing of it.
    fn listed(directory: &std::path::Path) -> (Keyspace, Listing) {
        let keyspace = filled(directory);
        keyspace.flush().expect("it is flushed");
        let listing = list_all(&keyspace);
        (keyspace, listing)
    }

    fn memory() -> Arc<MemoryBudget> {
        Memory::of(400 << 20).requests
    }

    fn state() -> Arc<ServerState> {
        Arc::new(ServerState::new(Memory::of(400 << 20), rpc_net::meters::CallTiming::STANDARD))
    }

    /// Replies read only the budget of memory from the settings.
    fn context(keyspace: &Keyspace) -> Arc<Context> {
        let tokens = TokenSettings { jwt: None, ttl: Duration::ZERO };
        let node = Node::Single(Arc::new(SingleNode::new(keyspace.clone(), tokens, cluster::MemberRow::default())));
        let config = ServiceConfig {
            max_request_bytes: 0,
            max_txn_ops: 0,
            min_lease_ttl_seconds: 0,
            progress_interval: Duration::ZERO,
            quota_bytes: -1,
            history_retention: None,
            always_keeps_history: false,
            compacts_automatically: false,
            state: state(),
            tokens: Arc::clone(node.tokens()),
            node,
            passwords: Passwords { cost: 0 },
            shutdown: tokio::sync::watch::channel(false).1,
        };
        Context::new(keyspace.clone(), config)
    }

    async fn begun(keyspace: &Keyspace, listing: Listing, memory: &Arc<MemoryBudget>) -> (Bytes, LongReply) {
        let keyspace = keyspace.clone();
        let parts = VecDeque::from([Part::new(None, listing)]);
        let read = move |permit: &BlockingReadPermit| {
            // As much as the keys of a long list take.
            permit.go_on(1 << 20)?;
            begin(&keyspace, Vec::new(), parts, permit)
        };
        let begun = BlockingRead::begin(memory, state(), read).await;
        let (first, long_reply) = begun.expect("it is read");
        let long_reply = long_reply.expect("more than a piece");
        assert!(first.len() >= FIRST_BYTES / 2 && long_reply.left > VALUE_BYTES);
        (first, long_reply)
    }

    async fn next(keyspace: &Keyspace, long_reply: LongReply) -> Result<ReplyChunk, Status> {
        let keyspace = keyspace.clone();
        BlockingRead::begin(&memory(), state(), move |_| long_reply.next(&keyspace)).await
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_on_holds_nothing_for_long() {
        let directory = tempfile::tempdir().expect("a directory");
        let (keyspace, listing) = listed(directory.path());
        let (_, long_reply) = begun(&keyspace, listing, &memory()).await;
        let releasing = ReleaseTasks::after(Duration::ZERO, &long_reply);
        while !releasing.0.iter().any(AbortHandle::is_finished) {
            tokio::task::yield_now().await;
        }
        let newest = keyspace.delete_range(delete_all()).wait().expect("it is deleted").revision;
        keyspace.compact(newest.0).wait().expect("it is compacted");
        let error = next(&keyspace, long_reply).await.map(|(chunk, _)| chunk.len()).expect_err("its revision is gone");
        assert_eq!(error.code(), tonic::Code::OutOfRange, "{error}");
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_on_holds_nothing_that_others_need() {
        let directory = tempfile::tempdir().expect("a directory");
        let (keyspace, listing) = listed(directory.path());
        let memory = Memory::of(4 << 20).requests;
        let (_, long_reply) = begun(&keyspace, listing, &memory).await;
        let releasing = ReleaseTasks::after(VIEW_TIMEOUT, &long_reply);
        let others = [(); 3].map(|()| memory.open());
        others.iter().for_each(|other| other.take(800 << 10).expect("it has less"));
        while !releasing.0.iter().any(AbortHandle::is_finished) {
            tokio::task::yield_now().await;
        }
        assert!(lock(&long_reply.parts).is_empty());
        let error = next(&keyspace, long_reply).await.map(|(chunk, _)| chunk.len()).expect_err("nothing is left of it");
        assert_eq!(error.code(), tonic::Code::ResourceExhausted, "{error}");
    }

    #[tokio::test]
    async fn until_then_compaction_takes_nothing_from_it() {
        let directory = tempfile::tempdir().expect("a directory");
        let (keyspace, listing) = listed(directory.path());
        let (first, long_reply) = begun(&keyspace, listing, &memory()).await;
        let _releasing = ReleaseTasks::after(VIEW_TIMEOUT, &long_reply);
        let newest = keyspace.delete_range(delete_all()).wait().expect("it is deleted").revision;
        keyspace.compact(newest.0).wait().expect("it is compacted");
        keyspace.maintenance().wait_swept(newest).expect("it is swept");
        let (rest, end) = next(&keyspace, long_reply).await.expect("it is held");
        assert!(end.is_none());
        // The prefix announces all of it.
        let announced = first.get(1..5).map(|len| len.iter().fold(0, |len, byte| len << 8 | usize::from(*byte)));
        assert_eq!(announced, Some(first.len() + rest.len() - 5));
    }

    #[tokio::test]
    async fn pieces_from_memory_are_small_and_equal_those_from_the_disk() {
        let directory = tempfile::tempdir().expect("a directory");
        let keyspace = filled(directory.path());
        let after_the_first = async || {
            let (first, long_reply) = begun(&keyspace, list_all(&keyspace), &memory()).await;
            let mut chunks = Box::pin(chunks(context(&keyspace), (first.clone(), Some(long_reply))));
            assert!(chunks.next().await.is_some_and(|chunk| chunk.is_ok_and(|chunk| chunk == first)));
            chunks
        };
        let mut rest = after_the_first().await;
        let mut from_memory = Vec::new();
        // Each chunk lets other tasks run first; only the end comes at once.
        while rest.next().now_or_never().is_none() {
            from_memory.push(rest.next().await.expect("a piece").expect("it is encoded"));
        }
        assert!(from_memory.len() > 1 && from_memory.iter().all(|chunk| chunk.len() <= IN_MEMORY_BYTES + VALUE_BYTES));

        keyspace.flush().expect("it is flushed");
        let from_disk: Vec<Bytes> = after_the_first().await.map(|chunk| chunk.expect("it is read")).collect().await;
        assert!(from_disk == [from_memory.concat()]);
    }

    #[tokio::test]
    async fn pieces_from_memory_end_when_their_memory_is_reclaimed() {
        let directory = tempfile::tempdir().expect("a directory");
        let keyspace = filled(directory.path());
        let memory = Memory::of(4 << 20).requests;
        let (_, long_reply) = begun(&keyspace, list_all(&keyspace), &memory).await;
        let others = [(); 3].map(|()| memory.open());
        others.iter().for_each(|other| other.take(800 << 10).expect("it has less"));
        let codes = chunks_in_memory(context(&keyspace), long_reply)
            .map(|chunk| chunk.map(drop).map_err(|status| status.code()));
        assert_eq!(codes.collect::<Vec<_>>().await, [Err(tonic::Code::ResourceExhausted)]);
    }

    fn delete_all() -> storage::DeleteRange {
        storage::DeleteRange { range: KeyRange::all(), prev_kv: false }
    }
}
