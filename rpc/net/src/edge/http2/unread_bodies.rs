//! Moves unread request bodies out of the HTTP/2 library before their small frames make it close the connection.
//!
//! Tiny messages pile up while a stream waits for a leader, the disk or its own client. `small_frames.rs` merges those that arrive
//! together. When too many others are unread, the connection stops reading and drains every body into a compact backlog.
//! Draining reopens the client's window, so flow control cannot bound the backlogs. At their limit, only the longest one's call ends.
//!
//! The connection also stops reading when a body is dropped before its end. The library then resets that stream, and `writer.rs`
//! must see the reset before the stream's next frame is read.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};

use axum::BoxError;
use axum::body::Body;
use bytes::Bytes;
use http::{Method, Request, Version};
use http_body::{Body as HttpBody, Frame, SizeHint};
use parking_lot::Mutex;
use rpc_wire::status;
use tracing::warn;

use super::early_replies::RequestEnd;
use super::small_frames::SMALL_BYTES;
use crate::edge::Limits;
use crate::meters::RareLine;

/// A backlog is kept and delivered in chunks of about this size.
const CHUNK_BYTES: usize = 16 << 10;

/// The list of a connection's bodies shrinks to this capacity, not below.
const BODIES_MIN: usize = 16;

static OVERFLOWED: RareLine = RareLine::new();

type NextFrame = Option<Result<Frame<Bytes>, BoxError>>;

/// The request bodies of one connection.
pub(in crate::edge) struct UnreadBodies {
    /// With so many small frames in the library, the bodies are drained.
    small_frames_max: usize,
    /// The limit of all backlogs together.
    backlog_bytes_max: usize,
    counts: Arc<UnreadCounts>,
    /// True if the reader waits for `drain_if_due`.
    is_paused: AtomicBool,
    bodies: Mutex<Vec<Weak<Mutex<BufferedBody>>>>,
}

#[derive(Default)]
struct UnreadCounts {
    /// The small frames in the library. It discards some silently, so this may be too high.
    small_frames: AtomicUsize,
    backlog_bytes: AtomicUsize,
    /// A body was dropped before its end, in this poll cycle or since the last.
    is_reset_due: AtomicBool,
}

impl UnreadBodies {
    pub(in crate::edge) fn new(limits: &Limits) -> UnreadBodies {
        let window_bytes = limits.connection_window_bytes as usize;
        // The library allows half the window, at up to `SMALL_BYTES` for a frame. Half of that is left for the last read.
        let small_frames_max = (window_bytes / 4 / SMALL_BYTES).max(1);

        UnreadBodies {
            small_frames_max,
            backlog_bytes_max: window_bytes,
            counts: Arc::default(),
            is_paused: AtomicBool::new(false),
            bodies: Mutex::default(),
        }
    }

    /// Makes the body of `request` one that can be drained. Returns a `RequestEnd` if it is an HTTP/2 request that may
    /// still be open.
    pub(in crate::edge) fn register(&self, request: Request<Body>) -> (Request<Body>, Option<RequestEnd>) {
        if request.version() != Version::HTTP_2 {
            return (request, None);
        }
        if request.body().is_end_stream() {
            // hyper keeps the body of a CONNECT for the tunnel, so its end is never seen.
            let end = (request.method() == Method::CONNECT).then(RequestEnd::default);
            return (request, end);
        }

        let end = RequestEnd::default();
        let request = request.map(|source| {
            let body = Arc::new(Mutex::new(BufferedBody::new(source, end.clone(), Arc::clone(&self.counts))));

            let mut bodies = self.bodies.lock();
            if bodies.len() == bodies.capacity() {
                bodies.retain(|body| body.strong_count() > 0);
                let open = bodies.len();
                bodies.shrink_to((2 * open).max(BODIES_MIN));
                bodies.reserve(open);
            }
            bodies.push(Arc::downgrade(&body));

            Body::new(SharedBody(body))
        });
        (request, Some(end))
    }

    /// Records that the library got so many small frames.
    pub(in crate::edge) fn count_small_frames(&self, frames: usize) {
        self.counts.small_frames.fetch_add(frames, Ordering::Relaxed);
    }

    /// True if the library must get no input before `drain_if_due`, which wakes the task.
    pub(in crate::edge) fn pause_if_due(&self) -> bool {
        let is_due = self.has_too_many_frames() || self.counts.is_reset_due.load(Ordering::Relaxed);
        if is_due {
            self.is_paused.store(true, Ordering::Relaxed);
        }
        is_due
    }

    fn has_too_many_frames(&self) -> bool {
        self.counts.small_frames.load(Ordering::Relaxed) >= self.small_frames_max
    }

    /// Ends a pause. Call it after polling the connection, when the library has handed over all requests that it has read.
    pub(in crate::edge) fn drain_if_due(&self, task: &Context<'_>) {
        self.counts.is_reset_due.store(false, Ordering::Relaxed);
        if !self.is_paused.swap(false, Ordering::Relaxed) {
            return;
        }

        if self.has_too_many_frames() {
            self.drain();
        }
        task.waker().wake_by_ref();
    }

    fn drain(&self) {
        let bodies: Vec<_> = self.bodies.lock().iter().filter_map(Weak::upgrade).collect();
        bodies.iter().for_each(|body| body.lock().drain());
        self.counts.small_frames.store(0, Ordering::Relaxed);

        while self.backlog_bytes() > self.backlog_bytes_max
            && let Some(longest) = bodies.iter().max_by_key(|body| body.lock().backlog_bytes)
        {
            longest.lock().overflow();
        }
    }

    /// The memory of all backlogs.
    pub(in crate::edge) fn backlog_bytes(&self) -> usize {
        self.counts.backlog_bytes.load(Ordering::Relaxed)
    }
}

/// A request body, and the part of it that has left the library ahead of its reader.
struct BufferedBody {
    source: Body,
    backlog: VecDeque<Vec<u8>>,
    backlog_bytes: usize,
    /// The trailers, error or end that follows the backlog.
    last: Option<NextFrame>,
    /// True once the backlog was dropped. Later data is dropped too.
    has_overflowed: bool,
    /// The reader that waits for `source`.
    reader: Option<Waker>,
    end: RequestEnd,
    counts: Arc<UnreadCounts>,
}

impl BufferedBody {
    fn new(source: Body, end: RequestEnd, counts: Arc<UnreadCounts>) -> BufferedBody {
        let backlog = VecDeque::new();
        BufferedBody { source, backlog, backlog_bytes: 0, last: None, has_overflowed: false, reader: None, end, counts }
    }

    fn poll_next(&mut self, task: &mut Context<'_>) -> Poll<NextFrame> {
        if self.has_overflowed {
            let status = status::stalled(&"too many requests of this stream are unanswered");
            return Poll::Ready(Some(Err(status.into())));
        }
        if let Some(chunk) = self.backlog.pop_front() {
            self.release(chunk.len());
            return Poll::Ready(Some(Ok(Frame::data(chunk.into()))));
        }
        if let Some(last) = self.last.take() {
            return Poll::Ready(last);
        }

        let polled = self.poll_source(task);
        if polled.is_pending() {
            self.reader = Some(task.waker().clone());
        }
        polled
    }

    fn poll_source(&mut self, task: &mut Context<'_>) -> Poll<NextFrame> {
        let polled = Pin::new(&mut self.source).poll_frame(task).map_err(axum::Error::into_inner);
        if let Poll::Ready(Some(Ok(frame))) = &polled
            && frame.data_ref().is_some_and(|data| (1..SMALL_BYTES).contains(&data.len()))
            && !self.source.is_end_stream()
        {
            let one_less = |frames: usize| frames.checked_sub(1);
            let _ = self.counts.small_frames.try_update(Ordering::Relaxed, Ordering::Relaxed, one_less);
        }
        polled
    }

    /// Takes everything that the library has buffered of this body.
    fn drain(&mut self) {
        let task = &mut Context::from_waker(Waker::noop());
        while self.last.is_none()
            && let Poll::Ready(next) = self.poll_source(task)
        {
            match next.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
                Some(_) if self.has_overflowed => {}
                Some(data) => self.append(data),
                None => self.last = Some(next),
            }
        }

        // The library has forgotten the reader's waker.
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }

    /// Copies `data`, because a slice would keep the library's whole read buffer.
    fn append(&mut self, data: &[u8]) {
        match self.backlog.back_mut() {
            Some(chunk) if chunk.len() + data.len() <= CHUNK_BYTES => chunk.extend_from_slice(data),
            full => {
                full.into_iter().for_each(Vec::shrink_to_fit);
                self.backlog.push_back(data.to_vec());
            }
        }

        self.backlog_bytes += data.len();
        self.counts.backlog_bytes.fetch_add(data.len(), Ordering::Relaxed);
    }

    fn overflow(&mut self) {
        if let Some(unsaid) = OVERFLOWED.is_due() {
            warn!(bytes = self.backlog_bytes, unsaid, "a stream is ended: too many of its requests are unanswered");
        }

        self.has_overflowed = true;
        self.backlog = VecDeque::new();
        self.release(self.backlog_bytes);
    }

    fn release(&mut self, bytes: usize) {
        self.backlog_bytes -= bytes;
        self.counts.backlog_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// True if the reader's next frame comes from the library.
    fn is_caught_up(&self) -> bool {
        self.backlog.is_empty() && self.last.is_none() && !self.has_overflowed
    }
}

impl Drop for BufferedBody {
    fn drop(&mut self) {
        if self.source.is_end_stream() {
            self.end.set_reached();
        } else {
            self.counts.is_reset_due.store(true, Ordering::Relaxed);
        }
        self.release(self.backlog_bytes);
    }
}

/// The reader's handle of a body.
struct SharedBody(Arc<Mutex<BufferedBody>>);

impl HttpBody for SharedBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<NextFrame> {
        self.0.lock().poll_next(task)
    }

    fn is_end_stream(&self) -> bool {
        let body = self.0.lock();
        body.is_caught_up() && body.source.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let body = self.0.lock();
        if body.is_caught_up() { body.source.size_hint() } else { SizeHint::default() }
    }
}
