//! Replies that a service encodes itself, chunk by chunk, in place of the message that tonic would encode at once.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::response::Response as HttpResponse;
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use http::{HeaderMap, HeaderValue};
use http_body::{Body as HttpBody, Frame};
use parking_lot::Mutex;
use tonic::{Response, Status};

/// The bytes of a reply's messages, prefixes included, cut anywhere.
type Chunks = Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>;

/// A response extension with the bytes that the edge sends instead of the message.
#[derive(Clone)]
struct Instead(Arc<Mutex<Option<Chunks>>>);

/// A reply that sends `chunks`: one or more messages, each with its prefix. An error ends the reply, even within a
/// message; the client then sees a broken call.
pub fn reply<T>(message: T, chunks: impl Stream<Item = Result<Bytes, Status>> + Send + 'static) -> Response<T> {
    let mut response = Response::new(message);
    response.extensions_mut().insert(Instead(Arc::new(Mutex::new(Some(Box::pin(chunks))))));
    response
}

/// The gRPC prefix of an uncompressed message of `len` bytes.
pub fn prefix(len: u32) -> [u8; 5] {
    let [a, b, c, d] = len.to_be_bytes();
    [0, a, b, c, d]
}

/// Replaces a response's body with the chunks attached to it, if any.
pub fn unwrap(mut response: HttpResponse) -> HttpResponse {
    let instead = response.extensions_mut().remove::<Instead>();
    let chunks = instead.and_then(|instead| instead.0.lock().take());
    match chunks {
        Some(chunks) => response.map(|_| Body::new(Encoded { chunks: Some(chunks) })),
        None => response,
    }
}

/// A body that sends the chunks, then the gRPC status as trailers.
struct Encoded {
    chunks: Option<Chunks>,
}

impl HttpBody for Encoded {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(chunks) = &mut self.chunks else { return Poll::Ready(None) };
        let trailers = match ready!(chunks.poll_next_unpin(context)) {
            Some(Ok(bytes)) => return Poll::Ready(Some(Ok(Frame::data(bytes)))),
            Some(Err(status)) => failed(&status),
            None => HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]),
        };
        self.chunks = None;
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.chunks.is_none()
    }
}

fn failed(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    // This fails if the text is not a valid header value. The code is already set by then.
    drop(status.add_header(&mut trailers));
    trailers
}

impl fmt::Debug for Encoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Encoded").field("ended", &self.chunks.is_none()).finish()
    }
}
