//! Holds back the end of an early reply until h2 has sent the reply's data.
//!
//! A reply is early if it ends before its request does. h2 then schedules a reset behind the data. If that data waits for
//! the client's window when the connection closes, h2 fails one of its own assertions. A debug build has those
//! assertions, so a client could stop the server in a program that embeds it.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};
use tokio::sync::oneshot;

/// Tells a reply whether its request was read to the end. Clones share the answer.
#[derive(Clone, Default)]
pub(in crate::edge) struct RequestEnd(Arc<AtomicBool>);

impl RequestEnd {
    pub(super) fn set_reached(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Unless the request has ended, makes the end of `response` wait for its data.
    pub(in crate::edge) fn guard(self, response: Response) -> Response {
        if self.0.load(Ordering::Relaxed) || response.body().is_end_stream() {
            return response;
        }

        let (sender, all_sent) = oneshot::channel();
        response.map(|body| Body::new(EarlyReply { body, sender: Some(Arc::new(sender)), all_sent, trailers: None }))
    }
}

struct EarlyReply {
    body: Body,
    /// Each chunk gets a clone. `None` once `body` has ended.
    sender: Option<Arc<oneshot::Sender<()>>>,
    /// Closes when `body` has ended, and h2 has dropped all chunks.
    all_sent: oneshot::Receiver<()>,
    trailers: Option<Frame<Bytes>>,
}

struct Chunk {
    data: Bytes,
    _sender: Arc<oneshot::Sender<()>>,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl HttpBody for EarlyReply {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let reply = self.get_mut();
        if let Some(sender) = &reply.sender {
            // A body that has ended is not polled again, because that poll could wait for the memory budget.
            let next =
                if reply.body.is_end_stream() { None } else { ready!(Pin::new(&mut reply.body).poll_frame(task)?) };
            match next {
                Some(frame) if frame.is_data() => {
                    let track = |data| Bytes::from_owner(Chunk { data, _sender: Arc::clone(sender) });
                    return Poll::Ready(Some(Ok(frame.map_data(track))));
                }
                trailers => {
                    reply.trailers = trailers;
                    reply.sender = None;
                    // The call is over, so what it holds must not wait for a slow client.
                    reply.body = Body::empty();
                }
            }
        }

        if !reply.all_sent.is_terminated() {
            let _ = ready!(Pin::new(&mut reply.all_sent).poll(task));
        }
        Poll::Ready(reply.trailers.take().map(Ok))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
