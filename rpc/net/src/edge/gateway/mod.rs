//! The JSON gateway: turns an HTTP request into a gRPC call, which passes the same limits and admission as any other.

mod charged;
mod conversation;
mod replies;
mod requests;
mod websocket;

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri, Version};
use serde_json::json;
use tokio::task::JoinSet;
use tonic::Status;

pub(super) use self::conversation::CloseReason;
use self::replies::JsonReplies;
use self::requests::JsonRequests;
pub(super) use self::websocket::WebsocketSlot;
use super::connection_slots::Occupant;
use super::router::Grpc;
use super::sender::{PresentedName, ReachedAddress};
use crate::memory::MemoryAccount;
use rpc_wire::json::{JsonRoute, ROUTES};
use rpc_wire::status;

/// The path behind the version, if the request is the gateway's.
pub(super) fn path(request: &Request<Body>) -> Option<&str> {
    let path = request.uri().path();
    path.strip_prefix("/v3beta").or_else(|| path.strip_prefix("/v3")).filter(|rest| rest.starts_with('/'))
}

/// Answers a request of the gateway.
pub(super) async fn answer(
    grpc: &Grpc,
    request: Request<Body>,
    client: Option<SocketAddr>,
    from: &Arc<Occupant>,
) -> Response {
    let open = from.begin_gateway_call();
    let Some(route) = ROUTES.iter().find(|route| Some(route.path) == path(&request)) else {
        return refusal(&status::no_such_path(), false);
    };
    let call = JsonCall {
        grpc: grpc.clone(),
        client,
        from: Arc::clone(from),
        reached: request.extensions().get().cloned(),
        certificate: request.extensions().get().cloned().map(PresentedName),
        route,
        metadata: metadata(request.headers()),
    };
    if websocket::is_asked_for(&request) {
        return websocket::accept(call, request, open);
    }
    if request.method() != Method::POST {
        return refusal(&status::only_post(), false);
    }
    let body = request.into_body().into_data_stream().map_err(status::bad_json).boxed();
    let memory = Arc::new(grpc.memory.open());
    let mut replies = match call.begin(body, Arc::clone(&memory)).await {
        Ok(replies) => replies,
        Err(status) => return refusal(&status, false),
    };
    // The first chunk decides the HTTP status.
    let first = match replies.next().await {
        Ok(first) => first.unwrap_or_default(),
        Err(status) => return refusal(&status, route.streams_responses),
    };
    if replies.has_ended() {
        return json_response(first.into());
    }
    let guards = (open, cut_off_when_reclaimed(memory, Arc::clone(from)));
    let rest = stream::try_unfold((replies, guards), move |(mut replies, guards)| async move {
        let chunk = match replies.next().await {
            Err(status) if route.streams_responses => Some(error_json(&status, true)),
            // Half an object is sent: an error breaks the connection off.
            chunk => chunk?,
        };
        Ok::<_, Status>(chunk.map(|chunk| (chunk, (replies, guards))))
    });
    json_response(Body::from_stream(stream::iter([Ok(first)]).chain(rest)))
}

/// Ends the connection if the memory of a reply is reclaimed: nothing polls a reply that its client does not read.
/// Dropping the result ends the task.
fn cut_off_when_reclaimed(memory: Arc<MemoryAccount>, from: Arc<Occupant>) -> JoinSet<()> {
    JoinSet::from_iter([async move {
        poll_fn(|task| memory.poll_reclaimed(task)).await;
        from.cut_off();
    }])
}

/// A call that has not begun.
struct JsonCall {
    grpc: Grpc,
    reached: Option<ReachedAddress>,
    certificate: Option<PresentedName>,
    client: Option<SocketAddr>,
    from: Arc<Occupant>,
    route: &'static JsonRoute,
    metadata: HeaderMap,
}

impl JsonCall {
    /// Errors: the only request of the call cannot be read.
    async fn begin(
        self,
        json: BoxStream<'static, Result<Bytes, Status>>,
        memory: Arc<MemoryAccount>,
    ) -> Result<JsonReplies, Status> {
        let requests = JsonRequests::new(json, self.route.request, &self.grpc);
        let body = if self.route.streams_requests { requests.all() } else { requests.first().await? };
        // A new request has no certificate's name: a browser would lend its certificate to any web page.
        let mut call = Request::new(body);
        *call.method_mut() = Method::POST;
        *call.version_mut() = Version::HTTP_2;
        *call.uri_mut() = Uri::from_static(self.route.call);
        *call.headers_mut() = self.metadata;
        if let Some(reached) = self.reached {
            call.extensions_mut().insert(reached);
        }
        if let Some(certificate) = self.certificate {
            call.extensions_mut().insert(certificate);
        }
        Ok(JsonReplies::new(self.grpc.answer_first_calls(call, self.client, &self.from).await, self.route, memory))
    }
}

/// The headers of the gRPC call: the token, the user agent, and those that begin with `Grpc-Metadata-`.
fn metadata(headers: &HeaderMap) -> HeaderMap {
    let passed = |name: &HeaderName| match name.as_str().strip_prefix("grpc-metadata-") {
        Some(rest) => rest.parse().ok().filter(|_| !rest.starts_with("grpc-")),
        None => [AUTHORIZATION, USER_AGENT].contains(name).then(|| name.clone()),
    };
    let mut metadata: HeaderMap =
        headers.iter().filter_map(|(name, value)| Some((passed(name)?, value.clone()))).collect();
    metadata.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    metadata
}

fn error_json(status: &Status, in_stream: bool) -> String {
    let error = json!({"code": status.code() as i32, "message": status.message()});
    if in_stream { format!("{{\"error\":{error}}}\n") } else { error.to_string() }
}

pub(super) fn refusal(status: &Status, in_stream: bool) -> Response {
    (status::http_status(status), json_response(error_json(status, in_stream).into())).into_response()
}

fn json_response(body: Body) -> Response {
    ([(CONTENT_TYPE, "application/json")], body).into_response()
}
