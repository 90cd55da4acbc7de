//! Follows the requests of a connection that has not shown a valid login yet.
//!
//! Such a connection keeps its slot only while the server works on a complete request from it. While authentication is
//! off, every answered call counts as a login.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::Request;
use http_body::{Body as HttpBody, Frame, SizeHint};

use super::connection_slots::{BusyGuard, Occupant};

/// Tells whether the credentials of a call are valid at the moment of asking.
pub type LoginCheck = Box<dyn FnOnce() -> bool + Send>;

/// Knows the valid logins.
pub trait Logins: std::fmt::Debug + Send + Sync {
    /// The check of this call. It runs later, because a member may learn of a token while it admits the call.
    fn check_of(&self, request: &Request<Body>) -> LoginCheck;
}

/// Keeps the slot from the end of a request's body until it is dropped.
pub(super) struct WorkBegun(Arc<OnceLock<BusyGuard>>);

impl WorkBegun {
    /// Watches the body of `request`.
    pub(super) fn after_body(request: Request<Body>, from: &Arc<Occupant>) -> (WorkBegun, Request<Body>) {
        let begun = Arc::new(OnceLock::new());
        if request.body().is_end_stream() {
            begun.get_or_init(|| from.mark_busy());
            return (WorkBegun(begun), request);
        }
        let waiting = Arc::downgrade(&begun);
        let from = Arc::clone(from);
        let begin = move || {
            if let Some(begun) = waiting.upgrade() {
                begun.get_or_init(|| from.mark_busy());
            }
        };
        (WorkBegun(begun), request.map(|body| Observed::wrap(body, Mark::End, begin)))
    }
}

/// Answers a call on an unauthenticated connection. A valid login counts once a whole request is answered, or a stream
/// has its first reply.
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
            from.set_authenticated(true);
        }
    };
    if work.0.get().is_none() {
        return response.map(|body| Observed::wrap(body, Mark::Data, recognize));
    }
    recognize();
    response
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
