//! A call of the gateway over a websocket: each message is one JSON object.

use std::sync::{Arc, Mutex, PoisonError};

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_util::future::BoxFuture;
use futures_util::{Sink, SinkExt, StreamExt};
use http::header::{
    AUTHORIZATION, CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION,
    UPGRADE,
};
use http::{HeaderValue, Method, Request, StatusCode};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_websockets::{Limits, Message, ServerBuilder};
use tonic::Status;

use super::charged::ChargedReader;
use super::replies::JsonReplies;
use super::requests::json_bytes_max;
use super::{JsonCall, error_json};
use crate::edge::places::PageAnswer;
use crate::wire::status;

/// RFC 6455 appends this to the client's key.
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// The call that follows an upgrade. The connection's own task runs it, so the connection keeps its place.
#[derive(Clone, Default)]
pub(in crate::edge) struct WebsocketCall(Arc<Mutex<Option<BoxFuture<'static, ()>>>>);

impl WebsocketCall {
    pub(in crate::edge) fn take(&self) -> Option<BoxFuture<'static, ()>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

pub(super) fn is_asked_for(request: &Request<Body>) -> bool {
    let upgrade = request.headers().get(UPGRADE);
    request.method() == Method::GET && upgrade.is_some_and(|to| to.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

/// Answers the handshake, and leaves the call with the connection.
pub(super) fn accept(mut call: JsonCall, mut request: Request<Body>, busy: PageAnswer) -> Response {
    let (upgrade, headers) = (hyper::upgrade::on(&mut request), request.headers());
    let key = headers
        .get(SEC_WEBSOCKET_KEY)
        .filter(|_| headers.get(SEC_WEBSOCKET_VERSION).is_some_and(|version| version == "13"));
    let (Some(key), Some(WebsocketCall(slot))) = (key, request.extensions().get()) else {
        return (StatusCode::BAD_REQUEST, [(SEC_WEBSOCKET_VERSION, "13")]).into_response();
    };
    let proof = BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key.as_bytes(), KEY_SUFFIX].concat()));
    let switch = [(CONNECTION, "upgrade"), (UPGRADE, "websocket"), (SEC_WEBSOCKET_ACCEPT, &proof)];
    let mut response = (StatusCode::SWITCHING_PROTOCOLS, switch).into_response();
    // A browser can set no header, so it offers the protocols `Bearer` and the token.
    let token = headers.get(SEC_WEBSOCKET_PROTOCOL).and_then(|offer| offer.as_bytes().strip_prefix(b"Bearer,"));
    if let Some(Ok(token)) = token.map(|token| HeaderValue::from_bytes(token.trim_ascii())) {
        call.metadata.insert(AUTHORIZATION, token);
        response.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
    }
    *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::pin(converse(call, upgrade, busy)));
    response
}

async fn converse(call: JsonCall, upgrade: OnUpgrade, _busy: PageAnswer) {
    let Ok(socket) = upgrade.await else { return };
    let limits = Limits::default().max_payload_len(Some(json_bytes_max(&call.grpc)));
    let (reader, writer) = tokio::io::split(TokioIo::new(socket));
    let memory = Arc::new(call.grpc.memory.open());
    let socket = tokio::io::join(ChargedReader { reader, memory: Arc::clone(&memory) }, writer);
    let (mut sink, mut messages) = ServerBuilder::new().limits(limits).serve(socket).split();
    let (requests, received) = mpsc::channel(1);
    // Goes on after the last request, to answer pings and to notice that the client has left.
    let listen = async {
        while let Some(Ok(message)) = messages.next().await {
            let len = message.as_payload().len();
            if message.is_text() || message.is_binary() {
                drop(requests.send(Ok(message.into_payload().into())).await);
                memory.give_back(usize::MAX);
            } else {
                // A control frame has a head of six bytes, and may come between the frames of a message.
                memory.give_back(6 + len);
            }
        }
    };
    let answer = async {
        let in_stream = call.route.streams_responses;
        let replies = call.begin(ReceiverStream::new(received).boxed()).await;
        if let Err(status) = send_all(replies, &mut sink).await {
            drop(sink.send(line(error_json(&status, in_stream))).await);
        }
        drop(sink.send(Message::close(None, "")).await);
    };
    tokio::select! {
        () = listen => {}
        () = answer => {}
    }
}

async fn send_all(replies: Result<JsonReplies, Status>, sink: &mut (impl Sink<Message> + Unpin)) -> Result<(), Status> {
    let mut replies = replies?.unsplit();
    while let Some(reply) = replies.next().await? {
        sink.send(line(reply)).await.map_err(|_| status::stopped())?;
    }
    Ok(())
}

fn line(mut json: String) -> Message {
    json.truncate(json.trim_end().len());
    Message::text(json)
}
