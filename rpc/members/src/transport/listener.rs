//! Serves the peer URLs: it reads who calls (the greeting) and what for (the question), and sends a handler's answer.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::IntoResponse;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Request, StatusCode};
use rpc_net::edge::{self, Listener, ServerRoutes};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::protocol::{MEDIA_TYPE, PATH, PeerGreeting, PeerRequest, etcd_call};
use crate::settings::MemberSettings;

/// How long `close` waits for open connections. The ports are freed before that wait.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);

/// Answers the requests at the peer URLs. Each phase of a server, such as waiting to join or running as a member, has
/// its own handler.
pub trait PeerHandler: Send + Sync + 'static {
    /// Answers `request`. The returned response body is a sequence of messages, each encoded by `cluster::packet`.
    fn handle(self: Arc<Self>, request: PeerRequest) -> impl Future<Output = Body> + Send;

    /// Notifies the handler that a running etcd has called. The listener then answers that call with 404. May block.
    fn hear_etcd(&self, _caller: &PeerGreeting) {}
}

/// The HTTP server at the peer URLs. Dropping it closes the ports.
#[derive(Debug)]
pub struct PeerListener {
    stop: watch::Sender<bool>,
}

impl PeerListener {
    /// Spawns a task that serves `sockets` with `handler`. Panics outside a Tokio runtime.
    pub fn serve(sockets: Vec<Listener>, settings: &MemberSettings, handler: Arc<impl PeerHandler>) -> Self {
        let called = Arc::clone(&handler);
        let hear_etcd = move |headers: HeaderMap| async move {
            if let Some(caller) = etcd_call::greeting(&headers) {
                drop(tokio::task::spawn_blocking(move || called.hear_etcd(&caller)).await);
            }
            StatusCode::NOT_FOUND
        };
        let respond = move |request: Request<Body>| async move {
            match PeerRequest::read(request).await {
                Ok(request) => ([(CONTENT_TYPE, MEDIA_TYPE)], handler.handle(request).await).into_response(),
                Err(status) => status.into_response(),
            }
        };
        let routes = Router::new()
            .route(PATH, axum::routing::post(respond))
            .route(etcd_call::STREAM_PATHS, axum::routing::get(hear_etcd));

        let (stop, stopped) = watch::channel(false);
        let server_routes = ServerRoutes::for_members(routes);
        tokio::spawn(edge::serve(
            sockets,
            server_routes,
            settings.trust.rules.clone(),
            settings.limits.clone(),
            stopped,
        ));
        PeerListener { stop }
    }

    /// Frees the ports.
    pub async fn close(&self) {
        self.stop.send_replace(true);
        drop(timeout(CLOSE_TIMEOUT, self.stop.closed()).await);
    }
}
