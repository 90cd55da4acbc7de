//! Counts a reply's messages, bytes and final code while it is sent, and tells the audit of its end.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body as HttpBody, Frame, SizeHint};
use rpc_wire::status;

use super::grpc_message;
use super::message_size::Messages;
use crate::audit::AuditedCall;
use crate::meters::MeteredCall;

/// The body of a reply, with the call that it answers.
#[derive(Debug)]
struct Metered {
    body: Body,
    messages: Messages,
    call: MeteredCall,
    audited: AuditedCall,
}

/// Counts the reply of a call. A call that failed at once has its code in the head and no body.
pub(super) fn count(mut call: MeteredCall, mut audited: AuditedCall, mut response: Response) -> Response {
    if end(&mut call, &mut audited, response.headers_mut()) {
        return response;
    }
    response.map(|body| Body::new(Metered { body, messages: Messages::new(usize::MAX), call, audited }))
}

/// False if the headers have no gRPC code.
fn end(call: &mut MeteredCall, audited: &mut AuditedCall, headers: &mut HeaderMap) -> bool {
    let Some(code) = code(headers) else { return false };
    grpc_message::respell(headers);
    call.end(code);
    // Parsing a status allocates.
    audited.end(if code == Some(0) { None } else { status::failure_in(headers) });
    true
}

/// The gRPC code in these headers; `Some(None)` if it is not a number.
fn code(headers: &HeaderMap) -> Option<Option<usize>> {
    headers.get("grpc-status").map(|code| code.to_str().ok().and_then(|code| code.parse().ok()))
}

impl HttpBody for Metered {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let mut polled = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &mut polled {
            if let Some(data) = frame.data_ref() {
                // Nothing that we encoded is too large or compressed.
                let _ = self.messages.scan(data);
                let (messages, bytes) = self.messages.take_counted();
                self.call.sent(messages, bytes);
            }
            if let Some(trailers) = frame.trailers_mut() {
                let Metered { call, audited, .. } = &mut *self;
                end(call, audited, trailers);
            }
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
