//! The handshake of a websocket, which transports one call of the gateway: each message is one JSON object.

use std::sync::Arc;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use http::header::{
    AUTHORIZATION, CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION,
    UPGRADE,
};
use http::{HeaderValue, Method, Request, StatusCode};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;

use super::JsonCall;
use super::conversation::{CloseReason, converse};
use crate::edge::connection_slots::GatewayCall;

/// RFC 6455 appends this to the client's key.
const KEY_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// Stores the call that follows an upgrade. The connection's own task runs it, so the connection keeps its slot.
#[derive(Clone, Default)]
pub(in crate::edge) struct WebsocketSlot(Arc<Mutex<Option<Box<WebsocketCall>>>>);

impl WebsocketSlot {
    pub(in crate::edge) fn take(&self) -> Option<Box<WebsocketCall>> {
        self.0.lock().take()
    }
}

/// A call whose handshake is answered.
pub(in crate::edge) struct WebsocketCall {
    call: JsonCall,
    upgrade: OnUpgrade,
    open: GatewayCall,
}

impl WebsocketCall {
    /// Runs the call until it ends, or `close_request` ends it.
    pub(in crate::edge) async fn run(self, close_request: impl Future<Output = CloseReason>) {
        if let Ok(connection) = self.upgrade.await {
            converse(self.call, TokioIo::new(connection), close_request).await;
        }
        drop(self.open);
    }
}

pub(super) fn is_asked_for(request: &Request<Body>) -> bool {
    let upgrade = request.headers().get(UPGRADE);
    request.method() == Method::GET && upgrade.is_some_and(|to| to.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

/// Answers the handshake, and leaves the call with the connection.
pub(super) fn accept(mut call: JsonCall, mut request: Request<Body>, open: GatewayCall) -> Response {
    let upgrade = hyper::upgrade::on(&mut request);
    let headers = request.headers();
    let key = headers
        .get(SEC_WEBSOCKET_KEY)
        .filter(|_| headers.get(SEC_WEBSOCKET_VERSION).is_some_and(|version| version == "13"));
    let (Some(key), Some(WebsocketSlot(slot))) = (key, request.extensions().get()) else {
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
    *slot.lock() = Some(Box::new(WebsocketCall { call, upgrade, open }));
    response
}
