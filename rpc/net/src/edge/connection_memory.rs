//! Charges the memory that the HTTP library buffers for a connection: long heads, unread bodies, reset streams, and
//! calls that their own budget does not cover.
//!
//! These bytes cannot be released one by one, so a connection that a budget refuses is closed.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Instant;

use axum::body::Body;
use bytes::Bytes;
use http::{Method, Request, Version};
use http_body::{Body as HttpBody, Frame, SizeHint};
use hyper::body::Incoming;

use super::connection_slots::Occupant;
use super::http2::FrameCounts;
use super::http2::reset_streams::ResetStreams;
use super::limits::Limits;
use super::router::ConnectionAccounts;
use crate::memory::{MemoryAccount, MemoryBudget};

/// The memory of a connection that each budget ignores.
const FREE_BYTES: usize = 64 << 10;
/// The smallest budget of unread bodies.
const BODY_BUDGET_BYTES_MIN: usize = 64 << 20;

/// HTTP/2's preface and the head of the SETTINGS frame after it.
const PREFACE_AND_SETTINGS_BYTES: usize = 24 + 9;

/// The budget for bodies that wait behind unread replies, and for reset streams: a sixth of that of `requests`. It is separate, so that heavy requests close no connection.
pub(super) fn body_budget(requests: &MemoryBudget) -> Arc<MemoryBudget> {
    Arc::new(MemoryBudget::new((requests.bytes().0 / 6).max(BODY_BUDGET_BYTES_MIN)))
}

/// Measures the input that the HTTP library buffers. Delivered bodies are charged by their readers.
#[derive(Debug, Default)]
pub(super) struct InputMeter {
    head_bytes_max: usize,
    /// The bytes read since the library last delivered a head or a chunk of a body.
    undelivered: AtomicUsize,
    /// The library keeps the buffer of a finished head.
    longest_head: AtomicUsize,
    /// The bytes of an HTTP/2 head that the library has begun to read.
    unfinished_head: AtomicUsize,
    /// The bytes of HTTP/2 bodies that were read and not delivered. The library discards some silently, so this may be too high.
    unread_bodies: AtomicUsize,
    /// The HTTP/2 streams since the connection's start.
    opened_streams: AtomicUsize,
    /// Those among them that do not count as reset; `reset_streams.rs` has the rule.
    excused_streams: AtomicUsize,
    /// The resets for protocol errors that the server has sent.
    error_resets: AtomicUsize,
    is_http1: AtomicBool,
    has_sent_request: AtomicBool,
}

impl InputMeter {
    pub(super) fn new(head_bytes_max: usize) -> InputMeter {
        InputMeter { head_bytes_max, ..InputMeter::default() }
    }

    /// Records that the library got `bytes`, with these frames.
    pub(super) fn add(&self, bytes: usize, frames: FrameCounts) {
        self.unfinished_head.store(frames.unfinished_head_bytes, Ordering::Relaxed);
        self.unread_bodies.fetch_add(frames.body_bytes, Ordering::Relaxed);
        self.opened_streams.fetch_add(frames.header_blocks, Ordering::Relaxed);
        self.undelivered.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records the head of `request`, and later the chunks of its body.
    pub(super) fn follow(self: &Arc<Self>, request: Request<Incoming>, from: &Occupant) -> Request<Body> {
        self.undelivered.store(0, Ordering::Relaxed);
        self.has_sent_request.store(true, Ordering::Relaxed);
        self.is_http1.store(request.version() < Version::HTTP_2, Ordering::Relaxed);
        let target_bytes = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
        let header_bytes: usize = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        self.longest_head.fetch_max(target_bytes + header_bytes, Ordering::Relaxed);

        // hyper keeps the real body of a CONNECT to itself, so its end cannot be seen.
        let is_excused =
            request.version() == Version::HTTP_2 && request.method() != Method::CONNECT && from.is_authenticated();
        if is_excused {
            self.excused_streams.fetch_add(1, Ordering::Relaxed);
        }
        request.map(|body| Body::new(MeteredBody { body, input: Arc::clone(self), must_end: is_excused }))
    }

    pub(super) fn add_error_resets(&self, resets: usize) {
        self.error_resets.fetch_add(resets, Ordering::Relaxed);
    }

    fn reset_streams(&self) -> usize {
        let opened = self.opened_streams.load(Ordering::Relaxed);
        opened.saturating_sub(self.excused_streams.load(Ordering::Relaxed)) + self.error_resets.load(Ordering::Relaxed)
    }

    fn delivered(&self, body_bytes: usize) {
        self.undelivered.store(0, Ordering::Relaxed);
        let unread = self.unread_bodies.load(Ordering::Relaxed);
        self.unread_bodies.store(unread.saturating_sub(body_bytes), Ordering::Relaxed);
    }

    /// Clients connect ahead of their first request, so demanding a request would close good connections.
    pub(super) fn has_sent_preface(&self) -> bool {
        self.has_sent_request.load(Ordering::Relaxed)
            || self.undelivered.load(Ordering::Relaxed) >= PREFACE_AND_SETTINGS_BYTES
    }

    pub(super) fn is_http1(&self) -> bool {
        self.is_http1.load(Ordering::Relaxed)
    }

    /// The memory of heads. With `input_is_head`, all undelivered input counts as one, although it may be a body or pings.
    fn head_bytes_in_memory(&self, input_is_head: bool) -> usize {
        let unfinished = if input_is_head { &self.undelivered } else { &self.unfinished_head };
        let head_bytes = unfinished.load(Ordering::Relaxed).max(self.longest_head.load(Ordering::Relaxed));
        // A buffer grows by doubling.
        head_bytes.min(self.head_bytes_max) * 2
    }
}

/// A request body that tells the meter of each delivered chunk.
struct MeteredBody {
    body: Incoming,
    input: Arc<InputMeter>,
    /// The stream is excused, and stays so only if the body ends or fails before it is dropped.
    must_end: bool,
}

impl Drop for MeteredBody {
    fn drop(&mut self) {
        // The end may have arrived behind chunks that nobody has read.
        while self.must_end {
            if Pin::new(&mut *self).poll_frame(&mut Context::from_waker(Waker::noop())).is_pending() {
                self.input.excused_streams.fetch_sub(1, Ordering::Relaxed);
                return;
            }
        }
    }
}

impl HttpBody for MeteredBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        task: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let polled = ready!(Pin::new(&mut self.body).poll_frame(task));
        let data = polled.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
        self.input.delivered(data.map_or(0, Bytes::len));
        if matches!(polled, None | Some(Err(_))) {
            self.must_end = false;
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

/// The memory of one connection.
pub(super) struct ConnectionMemory {
    /// In the budget of requests.
    heads_and_calls: ConnectionCharge,
    bodies: ConnectionCharge,
    resets: ResetStreams,
    input: Arc<InputMeter>,
    accounts: ConnectionAccounts,
}

impl ConnectionMemory {
    pub(super) fn new(accounts: ConnectionAccounts, input: Arc<InputMeter>, limits: &Limits) -> ConnectionMemory {
        let heads_and_calls = ConnectionCharge { memory: accounts.requests.open(), bytes: 0 };
        let bodies = ConnectionCharge { memory: accounts.bodies.open(), bytes: 0 };
        ConnectionMemory { heads_and_calls, bodies, resets: ResetStreams::new(limits), input, accounts }
    }

    /// Updates the charges; `backlog_bytes` are unread bodies outside the library. False if a budget refuses one or
    /// reclaims its memory.
    pub(super) fn fits(&mut self, from: &Occupant, backlog_bytes: usize, task: &mut Context<'_>) -> bool {
        let ConnectionAccounts { calls, unsent, .. } = &self.accounts;
        // An unauthenticated connection must not use up the budget of calls, which never reclaims memory.
        let call_bytes = if from.is_authenticated() { calls.charge() } else { calls.bytes() };
        // Between two requests of HTTP/1, all input belongs to the next head.
        let input_is_head = !from.is_authenticated() || self.input.is_http1() && calls.bytes() == 0;
        // A stream stops reading its body while its reply waits. If no reply waits, the rest of the count is discarded bytes.
        if unsent.account.is_sent() {
            self.input.unread_bodies.store(0, Ordering::Relaxed);
        }

        self.resets.update(self.input.reset_streams(), Instant::now);
        let body_bytes = self.input.unread_bodies.load(Ordering::Relaxed) + backlog_bytes;
        self.heads_and_calls.set(call_bytes + self.input.head_bytes_in_memory(input_is_head), task)
            && self.bodies.set(body_bytes + self.resets.peak_bytes(), task)
    }

    /// Like `fits`, after an upgrade to a websocket. That has its own accounts, but keeps the head of the upgrade.
    pub(super) fn head_fits(&mut self, task: &mut Context<'_>) -> bool {
        self.heads_and_calls.set(self.input.head_bytes_in_memory(false), task)
    }
}

/// An account that follows a changing number of bytes.
struct ConnectionCharge {
    memory: MemoryAccount,
    bytes: usize,
}

impl ConnectionCharge {
    /// False if the budget refuses the bytes or reclaims them.
    fn set(&mut self, bytes: usize, task: &mut Context<'_>) -> bool {
        let bytes = bytes.saturating_sub(FREE_BYTES);
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before && self.memory.take(bytes - before).is_err() {
            return false;
        }
        if bytes < before {
            self.memory.release(before - bytes);
        }
        bytes == 0 || self.memory.poll_reclaimed(task).is_pending()
    }
}
