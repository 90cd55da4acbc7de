//! Follows the requests of a stranger, a connection without an answered login: it keeps its place only while the server works for it.
//!
//! While authentication is off, every answered call counts as a login.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::Request;
use http_body::{Body as HttpBody, Frame, SizeHint};
use hyper::body::Incoming;

use super::connection_slots::{Occupant, PageAnswer};
use crate::memory::MemoryAccount;

/// The memory of one open call without its messages.
const CALL_BYTES: usize = 16 << 10;
/// The memory of a stranger that the budget ignores.
const FREE_BYTES: usize = 64 << 10;

/// Tells whether the credentials of a call are valid at the moment of asking.
pub(crate) type LoginCheck = Box<dyn FnOnce() -> bool + Send>;

/// Knows the valid logins.
pub(crate) trait Logins: std::fmt::Debug + Send + Sync {
    /// The check of this call. It runs later, because a member may learn of a token while it admits the call.
    fn check_of(&self, request: &Request<Body>) -> LoginCheck;
}

/// Keeps the place from the end of a request's body until it is dropped.
pub(super) struct WorkBegun(Arc<OnceLock<PageAnswer>>);

impl WorkBegun {
    /// Watches the body of `request`.
    pub(super) fn after_body(request: Request<Body>, from: &Arc<Occupant>) -> (WorkBegun, Request<Body>) {
        let begun = Arc::new(OnceLock::new());
        if request.body().is_end_stream() {
            begun.get_or_init(|| from.begin_page());
            return (WorkBegun(begun), request);
        }
        let waiting = Arc::downgrade(&begun);
        let from = Arc::clone(from);
        let begin = move || {
            if let Some(begun) = waiting.upgrade() {
                begun.get_or_init(|| from.begin_page());
            }
        };
        (WorkBegun(begun), request.map(|body| Observed::wrap(body, Mark::End, begin)))
    }
}

/// Answers a stranger's call. A valid login counts once a whole request is answered, or a stream has its first reply.
pub(super) async fn answer_call<F: Future<Output = Response>>(
    request: Request<Body>,
    from: &Arc<Occupant>,
    logins: &dyn Logins,
    answer: impl FnOnce(Request<Body>) -> F,
) -> Response {
    let is_valid = logins.check_of(&request);
    let (work, request) = WorkBegun::after_body(request, from);
    let response = answer(request).await;
    let from = Arc::clone(from);
    let recognize = move || {
        if is_valid() {
            from.set_known(true);
        }
    };
    if work.0.get().is_none() {
        return response.map(|body| Observed::wrap(body, Mark::Data, recognize));
    }
    recognize();
    response
}

/// Measures the input that the HTTP library holds for request heads. Bodies are charged by their readers.
#[derive(Debug)]
pub(super) struct InputMeter {
    head_bytes_max: usize,
    /// The bytes read since the library last delivered a head or a piece of a body.
    undelivered: AtomicUsize,
    /// The library keeps the buffer of a finished head.
    longest_head: AtomicUsize,
}

impl InputMeter {
    pub(super) fn new(head_bytes_max: usize) -> InputMeter {
        InputMeter { head_bytes_max, undelivered: AtomicUsize::new(0), longest_head: AtomicUsize::new(0) }
    }

    pub(super) fn add(&self, bytes: usize) {
        self.undelivered.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records the head of `request`, and later the pieces of its body.
    pub(super) fn follow(self: &Arc<Self>, request: Request<Incoming>) -> Request<Body> {
        self.undelivered.store(0, Ordering::Relaxed);
        let target_bytes = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
        let header_bytes: usize = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        self.longest_head.fetch_max(target_bytes + header_bytes, Ordering::Relaxed);
        request.map(|body| Body::new(MeteredBody { body, input: Arc::clone(self) }))
    }

    fn held_bytes(&self) -> usize {
        let head_bytes = self.undelivered.load(Ordering::Relaxed).max(self.longest_head.load(Ordering::Relaxed));
        // A buffer grows by doubling.
        head_bytes.min(self.head_bytes_max) * 2
    }
}

/// A request body that tells the meter of each delivered piece.
struct MeteredBody {
    body: Incoming,
    input: Arc<InputMeter>,
}

impl HttpBody for MeteredBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let polled = ready!(Pin::new(&mut self.body).poll_frame(task));
        self.input.undelivered.store(0, Ordering::Relaxed);
        Poll::Ready(polled)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Charges the open calls and the input of a stranger to the memory budget.
pub(super) struct StrangerMemory {
    /// `None` at a peer URL.
    memory: Option<MemoryAccount>,
    input: Arc<InputMeter>,
    charged: usize,
}

impl StrangerMemory {
    pub(super) fn new(memory: Option<MemoryAccount>, input: Arc<InputMeter>) -> StrangerMemory {
        StrangerMemory { memory, input, charged: 0 }
    }

    /// Updates the charge of a connection with `calls` open calls. False if the budget refuses it or calls its memory back.
    pub(super) fn fits(&mut self, from: &Occupant, calls: usize, task: &mut Context<'_>) -> bool {
        if from.is_known() {
            return self.charge(0, task);
        }
        self.charge((self.input.held_bytes() + calls * CALL_BYTES).saturating_sub(FREE_BYTES), task)
    }

    fn charge(&mut self, bytes: usize, task: &mut Context<'_>) -> bool {
        let before = std::mem::replace(&mut self.charged, bytes);
        let Some(memory) = self.memory.as_ref().filter(|_| bytes > 0 || before > 0) else { return true };
        if bytes > before {
            return memory.take(bytes - before).is_ok() && memory.poll_call(task).is_pending();
        }
        memory.give_back(before - bytes);
        bytes == 0 || memory.poll_call(task).is_pending()
    }
}

/// A point in a body.
#[derive(Clone, Copy)]
enum Mark {
    Data,
    End,
}

/// A body that runs an action when its reader first reaches a mark.
struct Observed {
    body: Body,
    mark: Mark,
    action: Option<Box<dyn FnOnce() + Send>>,
}

impl Observed {
    fn wrap(body: Body, mark: Mark, action: impl FnOnce() + Send + 'static) -> Body {
        Body::new(Observed { body, mark, action: Some(Box::new(action)) })
    }
}

impl HttpBody for Observed {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = ready!(Pin::new(&mut self.body).poll_frame(task));
        let is_data = matches!(&polled, Some(Ok(frame)) if frame.is_data());
        let is_reached = match self.mark {
            Mark::Data => is_data,
            Mark::End => !is_data || self.body.is_end_stream(),
        };
        if let Some(action) = self.action.take_if(|_| is_reached) {
            action();
        }
        Poll::Ready(polled)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
