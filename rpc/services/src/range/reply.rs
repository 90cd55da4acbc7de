//! Encodes a range reply while sending it as one message, so that only a piece of a long reply is in memory.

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

use crate::blocking_read::{ReadError, WhileAwaited};
use crate::context::Context;
use crate::range::read_ahead;

/// The target sizes of the first piece and of later pieces from the disk, in bytes of keys and values. Each is handed to a
/// blocking thread; for a small piece that costs more than the encoding. The first holds a page of 500 objects of 1 KiB.
const FIRST_BYTES: usize = 640 << 10;
const PIECE_BYTES: usize = 1536 << 10;

/// The target size of a later piece that needs no disk. It is sent while it is still in the processor's cache.
const IN_MEMORY_BYTES: usize = 192 << 10;

/// The memory for the keys of one list: a share of the budget, up to a limit in bytes. A list that fits is scanned once,
/// and a longer list twice. The limit holds the keys of 150,000 pods.
const WINDOW_SHARE: usize = 8;
const WINDOW_BYTES_MAX: usize = 48 << 20;

/// Extra buffer space for the encoding overhead. Enough unless keys and values are tiny.
const ROOM_BYTES: usize = 64 << 10;

/// How long a reply keeps its snapshot of base. A snapshot prevents page reuse, so a stalled client must not hold it.
/// Later pieces read the current base, and fail if the revision has been compacted.
const AS_IT_WAS: Duration = Duration::from_secs(5);
/// The delay before retrying a release while a piece is being read.
const AGAIN: Duration = Duration::from_millis(20);

/// The largest message that is sent, as in etcd.
const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// The bytes to send, and the rest of the reply, if any.
pub(crate) type AnswerStep = (Bytes, Option<LongAnswer>);

/// An answer whose first piece is made.
pub(crate) struct BegunAnswer {
    pub(crate) first: AnswerStep,
    pub(crate) reservation: Reservation,
}

impl BegunAnswer {
    /// Waits for room, then runs `read` on a blocking thread.
    pub(crate) async fn read(
        context: &Arc<Context>,
        read: impl FnOnce(&Context, &WhileAwaited) -> Result<AnswerStep, ReadError> + Send + 'static,
    ) -> Result<BegunAnswer, Status> {
        let reservation = replies::reserve().await;
        Ok(BegunAnswer { first: context.read(read).await?, reservation })
    }

    /// All pieces of the answer.
    pub(crate) fn pieces(self, context: Arc<Context>) -> impl Stream<Item = Result<Bytes, Status>> + Send {
        let is_whole = self.first.1.is_none();
        let reservation = if is_whole { Reservation::default() } else { self.reservation };
        reservation.until_end_of(pieces(context, self.first))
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

    /// Unpins the data that the part was read from.
    fn release(&mut self) {
        self.listing.iter_mut().for_each(Listing::release);
        self.rest.iter_mut().for_each(ListingRest::release);
    }
}

/// An answer that is being sent.
pub(crate) struct LongAnswer {
    parts: Arc<Mutex<VecDeque<Part>>>,
    /// The encoded length of the remaining parts.
    left: usize,
    /// The account of the reply's keys. Its pieces count as replies.
    memory: Arc<MemoryAccount>,
}

/// Selects the keys of a range and encodes the first piece of the reply. Blocks on the disk.
pub(crate) fn range(context: &Context, request: &RangeRequest, permit: &WhileAwaited) -> Result<AnswerStep, ReadError> {
    let window_bytes = (permit.memory().budget_bytes() / WINDOW_SHARE).min(WINDOW_BYTES_MAX);
    // A message begins with its length, so the keys that do not stay in memory are measured first.
    let mut rest_len = 0;
    let mut measure = |entry: Entry<'_>| rest_len += convert::listed_len(&entry);
    let (listing, rest) = context.keyspace.list_long(request, window_bytes, permit, &mut measure)?;
    let first = Part::new(context.header(listing.revision), listing);
    let part = Part { len: first.len + rest_len, rest, ..first };
    begin(&context.keyspace, Vec::new(), VecDeque::from([part]), permit)
}

/// Like `range`, for a read-only transaction.
pub(crate) fn txn(context: &Context, txn: &Txn, permit: &WhileAwaited) -> Result<AnswerStep, ReadError> {
    let mut parts = VecDeque::new();
    let mut len = 0;
    let listed = context.keyspace.list_txn(txn, permit, &mut |listing| {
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
    permit: &WhileAwaited,
) -> Result<AnswerStep, ReadError> {
    permit.go_on(message.encoded_len())?;
    begin(keyspace, Vec::new(), VecDeque::from([Part::encoded(message.encode_to_vec())]), permit)
}

/// Encodes the first piece, starting with `head`. Returns it with the rest of the reply, if any. Blocks on the disk.
fn begin(
    keyspace: &Keyspace,
    mut head: Vec<u8>,
    parts: VecDeque<Part>,
    permit: &WhileAwaited,
) -> Result<AnswerStep, ReadError> {
    let left = parts.iter().map(|part| part.len).sum::<usize>();
    let len = head.len() + left;
    let announced = u32::try_from(len).ok().filter(|_| len <= MESSAGE_BYTES_MAX);
    let Some(announced) = announced else { return Err(status::too_long(len, MESSAGE_BYTES_MAX).into()) };
    let prefix = raw_reply::prefix(announced);
    let mut first = buffers::take(prefix.len() + len.min(FIRST_BYTES + ROOM_BYTES) + convert::FRAMING_BYTES);
    first.extend(prefix);
    first.append(&mut head);
    let answer = LongAnswer { parts: Arc::new(Mutex::new(parts)), left, memory: Arc::clone(permit.memory()) };
    Ok(answer.piece(keyspace, FIRST_BYTES, first)?)
}

impl LongAnswer {
    /// Appends the next piece to `out`. Returns it with the rest of the reply, if any.
    fn piece(mut self, keyspace: &Keyspace, bytes: usize, mut out: Vec<u8>) -> Result<AnswerStep, Error> {
        let before = out.len();
        let mut parts = lock(&self.parts);
        while let Some(part) = parts.front_mut() {
            let room = bytes.saturating_sub(out.len() - before);
            if room == 0 {
                break;
            }
            if part.take(keyspace, room, &mut out)? {
                parts.pop_front();
            }
        }
        drop(parts);
        self.left -= out.len() - before;
        let more = self.left > 0;
        Ok((buffers::share(out), more.then_some(self)))
    }

    /// Reads and encodes the next piece.
    fn next(self, keyspace: &Keyspace) -> Result<AnswerStep, ReadError> {
        if self.memory.must_give_back() {
            return Err(ReadError::NoMemory);
        }
        Ok(self.pooled_piece(keyspace, PIECE_BYTES)?)
    }

    /// Like `next`, for an answer that `is_in_memory`. Does not block.
    fn next_in_memory(self, context: &Context) -> Result<AnswerStep, Status> {
        if self.memory.must_give_back() {
            return Err(status::no_memory());
        }
        self.pooled_piece(&context.keyspace, IN_MEMORY_BYTES).map_err(|error| context.errors().report(&error))
    }

    fn pooled_piece(self, keyspace: &Keyspace, bytes: usize) -> Result<AnswerStep, Error> {
        let room = self.left.min(bytes + ROOM_BYTES) + convert::FRAMING_BYTES;
        self.piece(keyspace, bytes, buffers::take(room))
    }

    /// True if the rest needs no disk.
    fn is_in_memory(&self) -> bool {
        lock(&self.parts).iter().all(Part::is_in_memory)
    }
}

fn lock(parts: &Mutex<VecDeque<Part>>) -> MutexGuard<'_, VecDeque<Part>> {
    parts.lock()
}

/// Limits the resources that a stalled client holds. Releases the listings' snapshots after a timeout, and the whole
/// reply when its memory is reclaimed. Dropping this value cancels both tasks.
struct Releasing([AbortHandle; 2]);

impl Releasing {
    fn after(time: Duration, answer: &LongAnswer) -> Releasing {
        let parts = Arc::clone(&answer.parts);
        let release = async move {
            tokio::time::sleep(time).await;
            at_rest(&parts, |parts| parts.iter_mut().for_each(Part::release)).await;
        };
        let parts = Arc::clone(&answer.parts);
        let memory = Arc::clone(&answer.memory);
        let clear = async move {
            poll_fn(|context| memory.poll_call(context)).await;
            at_rest(&parts, VecDeque::clear).await;
        };
        Releasing([tokio::spawn(release).abort_handle(), tokio::spawn(clear).abort_handle()])
    }
}

/// Changes the parts of an answer while no piece is being read.
async fn at_rest(parts: &Mutex<VecDeque<Part>>, change: impl Fn(&mut VecDeque<Part>)) {
    loop {
        if let Some(mut parts) = parts.try_lock() {
            return change(&mut parts);
        }
        tokio::time::sleep(AGAIN).await;
    }
}

impl Drop for Releasing {
    fn drop(&mut self) {
        self.0.iter().for_each(AbortHandle::abort);
    }
}

/// Encodes the rest of an answer that needs no disk on the task that sends it.
fn pieces_in_memory(context: Arc<Context>, answer: LongAnswer) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    stream::unfold((context, Some(answer)), async |(context, answer)| {
        let answer = answer?;
        // Meanwhile the previous piece is sent, and other calls have their turn.
        tokio::task::yield_now().await;
        Some(match answer.next_in_memory(&context) {
            Ok((piece, rest)) => (Ok(piece), (context, rest)),
            Err(status) => (Err(status), (context, None)),
        })
    })
}

/// The pieces of an answer that has begun.
fn pieces(context: Arc<Context>, (first, answer): AnswerStep) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    let releasing = answer.as_ref().map(|answer| Releasing::after(AS_IT_WAS, answer));
    let read = |context: &Context, answer: LongAnswer, _: &WhileAwaited| answer.next(&context.keyspace);
    let rest = match answer {
        Some(answer) if answer.is_in_memory() => pieces_in_memory(context, answer).left_stream(),
        answer => read_ahead::pieces(context, answer, read).right_stream(),
    };
    stream::iter([Ok(first)]).chain(rest).map(move |piece| {
        // Keep the release tasks alive as long as the stream.
        let _kept = &releasing;
        piece
    })
}

#[cfg(test)]
mod tests {
    use super::super::config::ServiceConfig;
    use super::super::reading::Reading;
    use super::*;
    use futures_util::FutureExt;
    use rpc_auth::{Passwords, TokenSettings};
    use rpc_members::{Node, SingleNode};
    use rpc_net::memory::{Memory, MemoryBudget};
    use rpc_state::state::ServerState;
    use storage::fs::RealFs;
    use storage::{Environment, KeyRange, Options, Put, PutLease, PutValue, RangeRequest, SystemClock, SystemEntropy};

    const VALUE_BYTES: usize = 128 << 10;

    /// A keyspace with more in memory than the first piece holds.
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
        keyspace.list(&RangeRequest::new(KeyRange::all())).expect("it can be read")
    }

    /// Like `filled`, but in base, with a listing of it.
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
            version: "",
            storage_version: "",
            state: state(),
            tokens: Arc::clone(node.tokens()),
            node,
            passwords: Passwords { cost: 0 },
            shutdown: tokio::sync::watch::channel(false).1,
        };
        Context::new(keyspace.clone(), config)
    }

    async fn begun(keyspace: &Keyspace, listing: Listing, memory: &Arc<MemoryBudget>) -> (Bytes, LongAnswer) {
        let keyspace = keyspace.clone();
        let parts = VecDeque::from([Part::new(None, listing)]);
        let read = move |permit: &WhileAwaited| {
            // As much as the keys of a long list take.
            permit.go_on(1 << 20)?;
            begin(&keyspace, Vec::new(), parts, permit)
        };
        let begun = Reading::begin(memory, state(), read).await;
        let (first, answer) = begun.expect("it is read");
        let answer = answer.expect("more than a piece");
        assert!(first.len() >= FIRST_BYTES / 2 && answer.left > VALUE_BYTES);
        (first, answer)
    }

    async fn next(keyspace: &Keyspace, answer: LongAnswer) -> Result<AnswerStep, Status> {
        let keyspace = keyspace.clone();
        Reading::begin(&memory(), state(), move |_| answer.next(&keyspace)).await
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_on_holds_nothing_for_long() {
        let directory = tempfile::tempdir().expect("a directory");
        let (keyspace, listing) = listed(directory.path());
        let (_, answer) = begun(&keyspace, listing, &memory()).await;
        let releasing = Releasing::after(Duration::ZERO, &answer);
        while !releasing.0.iter().any(AbortHandle::is_finished) {
            tokio::task::yield_now().await;
        }
        let newest = keyspace.delete_range(delete_all()).wait().expect("it is deleted").revision;
        keyspace.compact(newest.0).wait().expect("it is compacted");
        let error = next(&keyspace, answer).await.map(|(piece, _)| piece.len()).expect_err("its revision is gone");
        assert_eq!(error.code(), tonic::Code::OutOfRange, "{error}");
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_on_holds_nothing_that_others_need() {
        let directory = tempfile::tempdir().expect("a directory");
        let (keyspace, listing) = listed(directory.path());
        let memory = Memory::of(4 << 20).requests;
        let (_, answer) = begun(&keyspace, listing, &memory).await;
        let releasing = Releasing::after(AS_IT_WAS, &answer);
        let others = [(); 3].map(|()| memory.open());
        others.iter().for_each(|other| other.take(800 << 10).expect("it has less"));
        while !releasing.0.iter().any(AbortHandle::is_finished) {
            tokio::task::yield_now().await;
        }
        assert!(lock(&answer.parts).is_empty());
        let error = next(&keyspace, answer).await.map(|(piece, _)| piece.len()).expect_err("nothing is left of it");
        assert_eq!(error.code(), tonic::Code::ResourceExhausted, "{error}");
    }

    #[tokio::test]
    async fn until_then_compaction_takes_nothing_from_it() {
        let directory = tempfile::tempdir().expect("a directory");
        let (keyspace, listing) = listed(directory.path());
        let (first, answer) = begun(&keyspace, listing, &memory()).await;
        let _releasing = Releasing::after(AS_IT_WAS, &answer);
        let newest = keyspace.delete_range(delete_all()).wait().expect("it is deleted").revision;
        keyspace.compact(newest.0).wait().expect("it is compacted");
        keyspace.wait_swept(newest).expect("it is swept");
        let (rest, end) = next(&keyspace, answer).await.expect("it is held");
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
            let (first, answer) = begun(&keyspace, list_all(&keyspace), &memory()).await;
            let mut pieces = Box::pin(pieces(context(&keyspace), (first.clone(), Some(answer))));
            assert!(pieces.next().await.is_some_and(|piece| piece.is_ok_and(|piece| piece == first)));
            pieces
        };
        let mut rest = after_the_first().await;
        let mut from_memory = Vec::new();
        // Each piece lets other tasks run first; only the end comes at once.
        while rest.next().now_or_never().is_none() {
            from_memory.push(rest.next().await.expect("a piece").expect("it is encoded"));
        }
        assert!(from_memory.len() > 1 && from_memory.iter().all(|piece| piece.len() <= IN_MEMORY_BYTES + VALUE_BYTES));

        keyspace.flush().expect("it is flushed");
        let from_disk: Vec<Bytes> = after_the_first().await.map(|piece| piece.expect("it is read")).collect().await;
        assert!(from_disk == [from_memory.concat()]);
    }

    #[tokio::test]
    async fn pieces_from_memory_end_when_their_memory_is_reclaimed() {
        let directory = tempfile::tempdir().expect("a directory");
        let keyspace = filled(directory.path());
        let memory = Memory::of(4 << 20).requests;
        let (_, answer) = begun(&keyspace, list_all(&keyspace), &memory).await;
        let others = [(); 3].map(|()| memory.open());
        others.iter().for_each(|other| other.take(800 << 10).expect("it has less"));
        let codes = pieces_in_memory(keyspace, answer).map(|piece| piece.map(drop).map_err(|status| status.code()));
        assert_eq!(codes.collect::<Vec<_>>().await, [Err(tonic::Code::ResourceExhausted)]);
    }

    fn delete_all() -> storage::DeleteRange {
        storage::DeleteRange { range: KeyRange::all(), prev_kv: false }
    }
}
