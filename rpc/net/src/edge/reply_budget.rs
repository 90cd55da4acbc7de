//! Slows a connection down while unsent replies exceed their memory budget.
//!
//! The HTTP library buffers one chunk for each stream, and a client may open thousands of streams and read none of
//! them. So each chunk is counted until the library drops it. While the budget is exceeded, a connection with a backlog
//! starts no request and continues no reply.
//!
//! No reply is refused. A connection is closed only if its client has stopped reading and others need the memory.
//! `memory/replies.rs` has the budget itself.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::{Method, Request};
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::call_budget::OpenCall;
use crate::memory::replies::ReplyAccount;

/// The memory that a chunk needs beyond its bytes: the unused part of its buffer, and its entries in the library's
/// queues.
const CHUNK_OVERHEAD_BYTES: usize = 1 << 10;
/// The most reads that one connection runs at once. The replies of HTTP routes and small replies are counted only after
/// they are built, so the budget alone would not limit them.
const READS_MAX: usize = 256;
/// How often a connection with unsent replies is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A connection counts as stalled after this many checks without progress.
const CHECKS_MAX: usize = 5;
/// The socket must accept this many bytes to count as progress. Answers to pings alone stay below it.
const PROGRESS_BYTES: usize = 4 << 10;

/// The unsent replies of one connection.
pub(super) struct UnsentReplies {
    pub(super) account: Arc<ReplyAccount>,
    /// The bytes written to the socket since progress was last recorded.
    written: AtomicUsize,
    waiting: Mutex<Vec<Waker>>,
    reads: Semaphore,
}

impl UnsentReplies {
    pub(super) fn new(account: Arc<ReplyAccount>) -> Arc<UnsentReplies> {
        Arc::new(UnsentReplies {
            account,
            written: AtomicUsize::new(0),
            waiting: Mutex::default(),
            reads: Semaphore::new(READS_MAX),
        })
    }

    /// Waits until the budget allows another reply, answers `request`, and counts the chunks of the reply. `call` stays
    /// open until all chunks are sent.
    pub(super) async fn answer<F: Future<Output = Response>>(
        self: Arc<Self>,
        request: Request<Body>,
        call: OpenCall,
        answer: impl FnOnce(Request<Body>) -> F,
    ) -> Response {
        let path = request.uri().path();
        let is_read = request.method() == Method::GET || path.ends_with("/Range") || path.ends_with("/range");
        let permit = if is_read { self.reads.acquire().await.ok() } else { None };
        poll_fn(|task| self.poll_budget(task)).await;
        let response = answer(request).await;
        drop(permit);
        response.map(|body| Body::new(CountedReply { body, unsent: self, has_begun: false, call: Arc::new(call) }))
    }

    /// Records that `bytes` were written to the socket.
    pub(super) fn wrote(&self, bytes: usize) {
        self.written.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Resolves when the client has stopped reading and other connections need the memory of its replies. The caller
    /// must then close the connection.
    pub(super) async fn stalled(&self) {
        loop {
            self.account.backlog_begun().await;
            let mut checks = 0;
            while self.account.has_backlog() {
                tokio::time::sleep(CHECK_INTERVAL).await;
                checks += 1;
                // With nothing to send, the client is waiting for the server, so it has not stalled.
                if self.account.is_sent() || self.written.load(Ordering::Relaxed) >= PROGRESS_BYTES {
                    self.written.store(0, Ordering::Relaxed);
                    checks = 0;
                }
                if checks >= CHECKS_MAX && self.account.is_needed() {
                    return;
                }
                if !self.account.chunks_must_wait() {
                    // Other connections may have freed memory.
                    self.wake_waiting();
                }
            }
        }
    }

    /// Ready when the connection may produce another chunk. No wake-up can be lost between the check and the
    /// registration, because the calls, the chunks and `stalled` all run in the connection's task.
    fn poll_budget(&self, task: &Context<'_>) -> Poll<()> {
        if !self.account.chunks_must_wait() {
            return Poll::Ready(());
        }
        self.waiting.lock().push(task.waker().clone());
        Poll::Pending
    }

    fn wake_waiting(&self) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        waiting.into_iter().for_each(Waker::wake);
    }

    fn count_chunk(self: &Arc<Self>, data: Bytes, call: &Arc<OpenCall>) -> Bytes {
        self.account.add_unsent(data.len() + CHUNK_OVERHEAD_BYTES);
        Bytes::from_owner(UnsentChunk { data, unsent: Arc::clone(self), _call: Arc::clone(call) })
    }
}

/// A chunk of a reply. It counts against the budget until the library drops it.
struct UnsentChunk {
    data: Bytes,
    unsent: Arc<UnsentReplies>,
    /// Keeps the call counted. The library keeps a stream as long as it has an unsent chunk, even after the reply has
    /// ended.
    _call: Arc<OpenCall>,
}

impl AsRef<[u8]> for UnsentChunk {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for UnsentChunk {
    fn drop(&mut self) {
        if self.unsent.account.remove_unsent(self.data.len() + CHUNK_OVERHEAD_BYTES) {
            self.unsent.wake_waiting();
        }
    }
}

struct CountedReply {
    body: Body,
    unsent: Arc<UnsentReplies>,
    /// False before the first chunk. That chunk never waits: it is usually in memory already, so it must be counted at
    /// once.
    has_begun: bool,
    call: Arc<OpenCall>,
}

impl HttpBody for CountedReply {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if std::mem::replace(&mut self.has_begun, true) {
            ready!(self.unsent.poll_budget(task));
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(task)?);
        Poll::Ready(frame.map(|frame| Ok(frame.map_data(|data| self.unsent.count_chunk(data, &self.call)))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
