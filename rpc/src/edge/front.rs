//! Routes a request to a gRPC service or a plain page, or refuses it.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::response::Response;
use http::header::CONTENT_TYPE;
use http::{Method, Request, Version};
use tower::ServiceExt;
use tracing::debug;

use crate::edge::endpoint::Serves;
use crate::edge::places::Occupant;
use crate::edge::unknown::Methods;
use crate::edge::{limit, meter, unknown};
use crate::memory::MemoryBudget;
use crate::metrics::Calls;
use crate::wire::raw_reply;

/// The router of one endpoint; clones share it.
#[derive(Clone, Debug)]
pub(super) struct Front {
    grpc: Option<Grpc>,
    plain: Router,
    /// The address of a TCP client, for the log.
    client: Option<SocketAddr>,
}

/// The gRPC services.
#[derive(Clone, Debug)]
pub(crate) struct Grpc {
    /// Answers calls.
    pub(crate) routes: Router,
    /// The known services and methods.
    pub(crate) methods: &'static Methods,
    /// The largest message; a request with a larger one is refused.
    pub(crate) message_bytes_max: usize,
    /// Counts calls.
    pub(crate) calls: Arc<Calls>,
    /// The budget for partly received messages.
    pub(crate) memory: Arc<MemoryBudget>,
}

impl Front {
    /// `plain` answers every request that is not gRPC, or all requests if `grpc` is `None`.
    pub(super) fn new(grpc: Option<Grpc>, plain: Router) -> Front {
        Front { grpc, plain, client: None }
    }

    /// The router for one TCP client.
    pub(super) fn for_client(self, client: SocketAddr) -> Front {
        Front { client: Some(client), ..self }
    }

    /// Answers one request of a connection.
    pub(super) async fn answer(&self, request: Request<Body>, from: &Arc<Occupant>) -> Response {
        debug!(method = %request.method(), path = request.uri().path(), "request");
        match &self.grpc {
            Some(grpc) if is_grpc(&request) => {
                if from.is_guest() {
                    // Boxed, so that this rare case does not enlarge the future of every request.
                    Box::pin(from.settled()).await;
                }
                grpc.answer(request, self.client).await
            }
            // HAProxy's default health check.
            _ if *request.method() == Method::OPTIONS => Response::new(Body::empty()),
            _ => {
                let _answering = from.begin_page();
                oneshot(&self.plain, request).await
            }
        }
    }
}

impl Grpc {
    async fn answer(&self, request: Request<Body>, client: Option<SocketAddr>) -> Response {
        let refused = unknown::check(request.uri().path(), self.methods)
            .and_then(|()| limit::check_encoding(request.headers()))
            .and_then(|()| limit::check_client_version(request.headers()));
        if let Err(status) = refused {
            return status.into_http();
        }
        let version = request.headers().get("client-api-version").and_then(|version| version.to_str().ok());
        let Some(call) = self.calls.begin(request.uri().path(), version) else {
            return raw_reply::unwrap(oneshot(&self.routes, request).await);
        };
        let (method, bytes_max, memory) = (Arc::clone(call.method()), self.message_bytes_max, Arc::clone(&self.memory));
        let request = limit::checked(request, bytes_max, method, memory);
        meter::count(call.of_client(client), raw_reply::unwrap(oneshot(&self.routes, request).await))
    }
}

async fn oneshot(router: &Router, request: Request<Body>) -> Response {
    router.clone().oneshot(request).await.unwrap_or_else(|never| match never {})
}

/// gRPC needs trailers and so HTTP/2. Over HTTP/1 a call gets 404.
fn is_grpc(request: &Request<Body>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let suffix = kind.and_then(|kind| kind.strip_prefix("application/grpc"));
    request.version() == Version::HTTP_2
        && suffix.is_some_and(|suffix| suffix.is_empty() || suffix.starts_with(['+', ';']))
}

/// All routers of the server; each endpoint uses some of them.
#[derive(Debug)]
pub(crate) struct Doors {
    grpc: Grpc,
    pages: Router,
    probes: Router,
}

impl Doors {
    /// `grpc` answers calls and `pages` everything else; `probes` has only the health and metrics pages.
    pub(crate) fn new(grpc: Grpc, pages: Router, probes: Router) -> Doors {
        Doors { grpc, pages, probes }
    }

    /// The router for an endpoint of this kind.
    pub(super) fn front(&self, serves: Serves) -> Front {
        match serves {
            Serves::Everything => Front::new(Some(self.grpc.clone()), self.pages.clone()),
            Serves::Grpc => Front::new(Some(self.grpc.clone()), Router::new()),
            Serves::Pages => Front::new(None, self.pages.clone()),
            Serves::Probes => Front::new(None, self.probes.clone()),
        }
    }
}
