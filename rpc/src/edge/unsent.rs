//! Charges the replies of a connection from the moment that they leave their service until the socket has them.
//!
//! The HTTP library buffers a piece for each stream, and a client may open thousands of streams and read none.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::HeaderMap;
use http::header::CONTENT_TYPE;
use http_body::{Body as HttpBody, Frame, SizeHint};

use crate::memory::{Memory, MemoryAccount, MemoryBudget};
use crate::wire::status;

/// Smaller pieces are part of a call's own memory, which the number of streams limits.
const PIECE_BYTES_MIN: usize = 2 << 10;
/// The most that a piece is charged. Its service has charged a larger one.
const PIECE_BYTES_MAX: usize = 4 << 20;
/// The unsent bytes of a connection that the budget ignores.
const FREE_BYTES: usize = 64 << 10;
/// The smallest budget of all connections.
const BUDGET_BYTES_MIN: usize = 64 << 20;

/// The budget for all unsent replies. It is as large as that of `requests`, which pays for the pieces of long replies too.
pub(super) fn budget(requests: &MemoryBudget) -> Arc<MemoryBudget> {
    // Requests get 75 % of a `Memory`.
    Memory::of(requests.bytes().0.max(BUDGET_BYTES_MIN) / 3 * 4).requests
}

/// The unsent replies of one connection.
pub(super) struct UnsentReplies {
    memory: MemoryAccount,
    bytes: AtomicUsize,
}

impl UnsentReplies {
    pub(super) fn new(memory: MemoryAccount) -> Arc<UnsentReplies> {
        Arc::new(UnsentReplies { memory, bytes: AtomicUsize::new(0) })
    }

    /// Charges the pieces of `response`. A piece without room ends its reply.
    pub(super) fn charge(self: Arc<Self>, response: Response) -> Response {
        let is_grpc = response.headers().get(CONTENT_TYPE).is_some_and(|kind| kind == "application/grpc");
        response.map(|body| Body::new(ChargedReply { body, unsent: self, is_grpc }))
    }

    /// Ready once another connection needs the memory. This one must then end.
    pub(super) fn poll_call(&self, task: &mut Context<'_>) -> Poll<()> {
        self.memory.poll_call(task)
    }

    fn hold(self: &Arc<Self>, data: Bytes) -> Option<Bytes> {
        if data.len() < PIECE_BYTES_MIN {
            return Some(data);
        }
        let bytes = self.bytes.fetch_add(data.len(), Ordering::Relaxed) + data.len();
        let mut piece = HeldPiece { data, unsent: Arc::clone(self), charged: 0 };
        if bytes > FREE_BYTES {
            let charged = piece.data.len().min(PIECE_BYTES_MAX);
            self.memory.take(charged).ok()?;
            piece.charged = charged;
        }
        Some(Bytes::from_owner(piece))
    }
}

/// Gives its memory back when the library drops it.
struct HeldPiece {
    data: Bytes,
    unsent: Arc<UnsentReplies>,
    charged: usize,
}

impl AsRef<[u8]> for HeldPiece {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for HeldPiece {
    fn drop(&mut self) {
        self.unsent.bytes.fetch_sub(self.data.len(), Ordering::Relaxed);
        if self.charged > 0 {
            self.unsent.memory.give_back(self.charged);
        }
    }
}

struct ChargedReply {
    body: Body,
    unsent: Arc<UnsentReplies>,
    is_grpc: bool,
}

impl ChargedReply {
    /// The end of a reply without room: a status for gRPC, a broken reply otherwise.
    fn refuse(&mut self) -> Result<Frame<Bytes>, axum::Error> {
        self.body = Body::empty();
        let mut trailers = HeaderMap::new();
        if self.is_grpc && status::no_memory().add_header(&mut trailers).is_ok() {
            return Ok(Frame::trailers(trailers));
        }
        Err(axum::Error::new(status::no_memory()))
    }
}

impl HttpBody for ChargedReply {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(task)?) else { return Poll::Ready(None) };
        Poll::Ready(Some(match frame.into_data() {
            Ok(data) => self.unsent.hold(data).map(Frame::data).map_or_else(|| self.refuse(), Ok),
            Err(trailers) => Ok(trailers),
        }))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
