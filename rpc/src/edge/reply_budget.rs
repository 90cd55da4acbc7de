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
use tokio::sync::{Notify, Semaphore};

use super::call_budget::OpenCall;
use crate::memory::MemoryBudget;

/// The memory of a piece beside its bytes: the rest of its buffer, and its entries in the library's queues.
const PIECE_OVERHEAD_BYTES: usize = 1 << 10;
/// A connection with at most so many unsent bytes never waits, whatever the others hold.
const FREE_BYTES: usize = 64 << 10;
/// The smallest budget of all connections.
const BUDGET_BYTES_MIN: usize = 64 << 20;
/// The reads of one connection that are worked on at once. A reply counts only when it is made, so these may exceed the budget.
const READS_MAX: usize = 256;
/// How often a connection with unsent replies is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// After so many checks without progress a connection is stalled.
const CHECKS_MAX: usize = 5;
/// The written bytes that count as progress. Answers to pings are fewer.
const PROGRESS_BYTES: usize = 4 << 10;

/// The unsent replies of all connections.
#[derive(Debug)]
pub(super) struct UnsentBudget {
    bytes_max: usize,
    bytes: AtomicUsize,
}

impl UnsentBudget {
    /// A budget as large as that of `requests`.
    pub(super) fn beside(requests: &MemoryBudget) -> Arc<UnsentBudget> {
        Arc::new(UnsentBudget { bytes_max: requests.bytes().0.max(BUDGET_BYTES_MIN), bytes: AtomicUsize::new(0) })
    }
}

/// The unsent replies of one connection.
pub(super) struct UnsentReplies {
    budget: Arc<UnsentBudget>,
    bytes: AtomicUsize,
    /// The bytes that the socket took since the last progress.
    written: AtomicUsize,
    /// Signals that `bytes` rose above `FREE_BYTES`.
    backlog: Notify,
    waiting: Mutex<Vec<Waker>>,
    reads: Semaphore,
}

impl UnsentReplies {
    pub(super) fn new(budget: Arc<UnsentBudget>) -> Arc<UnsentReplies> {
        Arc::new(UnsentReplies {
            budget,
            bytes: AtomicUsize::new(0),
            written: AtomicUsize::new(0),
            backlog: Notify::new(),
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
        poll_fn(|task| self.poll_room(task)).await;
        let response = answer(request).await;
        drop(permit);
        response.map(|body| Body::new(CountedReply { body, unsent: self, has_begun: false, call: Arc::new(call) }))
    }

    /// Records that the socket took `bytes`.
    pub(super) fn wrote(&self, bytes: usize) {
        self.written.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Resolves when the budget is exceeded and the client has stopped reading. The connection must then end.
    pub(super) async fn stalled(&self) {
        loop {
            self.backlog.notified().await;
            let mut checks = 0;
            while self.has_backlog() {
                tokio::time::sleep(CHECK_INTERVAL).await;
                checks += 1;
                if self.written.load(Ordering::Relaxed) >= PROGRESS_BYTES {
                    self.written.store(0, Ordering::Relaxed);
                    checks = 0;
                }
                if !self.must_wait() {
                    // Other connections may have made room.
                    self.wake_waiting();
                } else if checks >= CHECKS_MAX {
                    return;
                }
            }
        }
    }

    /// True if the socket has taken every piece.
    pub(super) fn is_empty(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) == 0
    }

    fn has_backlog(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) > FREE_BYTES
    }

    fn must_wait(&self) -> bool {
        self.has_backlog() && self.budget.bytes.load(Ordering::Relaxed) > self.budget.bytes_max
    }

    /// Needs no lock around the check: the calls, the pieces and `stalled` all belong to the connection's task.
    fn poll_room(&self, task: &Context<'_>) -> Poll<()> {
        if !self.must_wait() {
            return Poll::Ready(());
        }
        self.waiting.lock().push(task.waker().clone());
        Poll::Pending
    }

    fn wake_waiting(&self) {
        let waiting = std::mem::take(&mut *self.waiting.lock());
        waiting.into_iter().for_each(Waker::wake);
    }

    fn hold(self: &Arc<Self>, data: Bytes, call: &Arc<OpenCall>) -> Bytes {
        let bytes = data.len() + PIECE_OVERHEAD_BYTES;
        self.budget.bytes.fetch_add(bytes, Ordering::Relaxed);
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if before <= FREE_BYTES && self.has_backlog() {
            self.backlog.notify_one();
        }
        Bytes::from_owner(HeldPiece { data, unsent: Arc::clone(self), _call: Arc::clone(call) })
    }
}

/// Counts until the library drops it.
struct HeldPiece {
    data: Bytes,
    unsent: Arc<UnsentReplies>,
    /// The library keeps the stream for an unsent piece, also after the reply's end.
    _call: Arc<OpenCall>,
}

impl AsRef<[u8]> for HeldPiece {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for HeldPiece {
    fn drop(&mut self) {
        let bytes = self.data.len() + PIECE_OVERHEAD_BYTES;
        self.unsent.budget.bytes.fetch_sub(bytes, Ordering::Relaxed);
        let before = self.unsent.bytes.fetch_sub(bytes, Ordering::Relaxed);
        if before > FREE_BYTES && !self.unsent.has_backlog() {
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
            ready!(self.unsent.poll_room(task));
        }
        let frame = ready!(Pin::new(&mut self.body).poll_frame(task)?);
        Poll::Ready(frame.map(|frame| Ok(frame.map_data(|data| self.unsent.hold(data, &self.call)))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
