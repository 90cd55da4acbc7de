//! Slows a connection down while the replies that wait for their sockets exceed their budget.
//!
//! The HTTP library buffers a piece for each stream, and a client may open thousands of streams and read none.
//! No reply is refused: a connection waits for its own client, and is closed only if that client stops reading.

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

/// The memory of a piece beside its bytes: the rest of its buffer, and its entries in the library's queues.
const CHUNK_OVERHEAD_BYTES: usize = 1 << 10;
/// The reads of one connection that are worked on at once. Pages and small replies count only when they are made.
const READS_MAX: usize = 256;
/// How often a connection with unsent replies is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After so many checks without progress a connection is stalled.
const CHECKS_MAX: usize = 5;
/// The written bytes that count as progress. Answers to pings are fewer.
const PROGRESS_BYTES: usize = 4 << 10;

/// The unsent replies of one connection.
pub(super) struct UnsentReplies {
    pub(super) account: Arc<ReplyAccount>,
    /// The bytes that the socket took since the last progress.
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

    /// Answers `request` once there is room, and counts the pieces of the reply. `call` ends when all of them are sent.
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

    /// Records that the socket took `bytes`.
    pub(super) fn wrote(&self, bytes: usize) {
        self.written.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Resolves when the memory of the replies is needed and the client has stopped reading. The connection must then end.
    pub(super) async fn stalled(&self) {
        loop {
            self.account.backlog_begun().await;
            let mut checks = 0;
            while self.account.has_backlog() {
                tokio::time::sleep(CHECK_INTERVAL).await;
                checks += 1;
                // With nothing to send, the client waits for the server.
                if self.account.is_sent() || self.written.load(Ordering::Relaxed) >= PROGRESS_BYTES {
                    self.written.store(0, Ordering::Relaxed);
                    checks = 0;
                }
                if checks >= CHECKS_MAX && self.account.is_needed() {
                    return;
                }
                if !self.account.chunks_must_wait() {
                    // Other connections may have made room.
                    self.wake_waiting();
                }
            }
        }
    }

    /// Needs no lock around the check: the calls, the pieces and `stalled` all belong to the connection's task.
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

/// Counts until the library drops it.
struct UnsentChunk {
    data: Bytes,
    unsent: Arc<UnsentReplies>,
    /// The library keeps the stream for an unsent piece, also after the reply's end.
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
    /// The first piece does not wait: it is usually in memory already, and must be counted.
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
