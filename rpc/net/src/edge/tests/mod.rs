//! The edge over real sockets, spoken to frame by frame.

mod client;
pub(super) mod frames;
mod h2_behaviour;
mod refusals;
mod sockets;
mod tiny_frames;
mod tls;
mod tolerance;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::service::Routes;
use tonic_health::server::health_reporter;

use super::*;
use crate::memory::Memory;
use crate::meters::{CallTiming, Calls};

const METHODS: &Methods = &[("grpc.health.v1.Health", &["Check", "Watch"])];

/// Limits under which no test runs into time by accident.
pub(super) fn limits() -> Limits {
    Limits {
        connections_max: 16,
        handshake_timeout: Duration::from_secs(60),
        head_timeout: Duration::from_secs(60),
        header_bytes_max: 64 << 10,
        streams_max: 100,
        pending_resets_max: 100,
        local_resets_max: 100,
        stream_window_bytes: 1 << 20,
        connection_window_bytes: 1 << 20,
        send_buffer_bytes: 1 << 20,
        keepalive_interval: Duration::from_secs(60),
        keepalive_timeout: Duration::from_secs(60),
        message_bytes_max: 1_000,
    }
}

/// A server under test, which serves gRPC's health service.
struct Server {
    address: Address,
    stop: watch::Sender<bool>,
    serving: JoinHandle<()>,
}

/// Serves everything at an address, in the clear.
async fn start(address: Address, limits: Limits) -> Server {
    start_at(plain(address), routes(), None, limits).await
}

/// The routers of a server without a keyspace: only the health service.
fn routes() -> Router {
    let (_, service) = health_reporter();
    Routes::new(service).into_axum_router()
}

async fn start_at(endpoint: Endpoint, routes: Router, tls: Option<Arc<Tls>>, limits: Limits) -> Server {
    start_all(&[endpoint], routes, tls, limits).await
}

fn calls() -> Arc<Calls> {
    Arc::new(Calls::new(&prometheus::Registry::new(), CallTiming::STANDARD))
}

/// A server on several endpoints, of which the last is the one that it names.
async fn start_all(endpoints: &[Endpoint], routes: Router, tls: Option<Arc<Tls>>, limits: Limits) -> Server {
    start_routes(endpoints, server_routes(routes, &limits), tls, limits).await
}

async fn start_routes(
    endpoints: &[Endpoint],
    server_routes: ServerRoutes,
    tls: Option<Arc<Tls>>,
    limits: Limits,
) -> Server {
    let listeners = bind(endpoints).await.expect("free addresses");
    let address = listeners.last().expect("a listener").endpoint().address.clone();
    let (stop, stopped) = watch::channel(false);
    Server { address, stop, serving: tokio::spawn(serve(listeners, server_routes, tls, limits, stopped)) }
}

fn server_routes(routes: Router, limits: &Limits) -> ServerRoutes {
    let grpc = Grpc {
        routes,
        admission: Arc::new(OpenGate),
        logins: Arc::new(OpenGate),
        methods: METHODS,
        message_bytes_max: limits.message_bytes_max,
        calls: calls(),
        memory: Memory::of(1 << 30).requests,
    };
    ServerRoutes::new(
        grpc,
        http_routes().route("/version", get(async || "1")),
        http_routes(),
        super::WebSettings::default(),
    )
}

fn plain(address: Address) -> Endpoint {
    Endpoint { address, tls: false, localhost: false, serves: Serves::Everything }
}

/// An HTTP route to request.
fn http_routes() -> Router {
    Router::new().route("/health", get(async || r#"{"health":"true","reason":""}"#))
}

fn loopback() -> Address {
    Address::Tcp("127.0.0.1:0".parse().expect("an address"))
}

#[derive(Debug)]
struct OpenGate;

impl Logins for OpenGate {
    fn check_of(&self, _: &http::Request<axum::body::Body>) -> LoginCheck {
        Box::new(|| true)
    }
}

impl super::Admission for OpenGate {
    fn admit(&self, _: &mut http::Request<axum::body::Body>) -> Result<(), tonic::Status> {
        Ok(())
    }
}
