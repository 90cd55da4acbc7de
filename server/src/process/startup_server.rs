//! Answers at the client URLs while the server starts: probes and metrics, but nothing from the keyspace.
//!
//! `Status` fails like any other call, because kubeadm takes every answer to it for a healthy member.
//!
//! Most gRPC clients stay with a member that refuses their calls. So the answer depends on the other members:
//!
//! - If they may be serving, gRPC clients get no answer to their greeting, and use them. Probes and the gateway work
//!   over HTTP/1.1.
//! - If they are known to have no quorum, a call is refused at once, with the reason. `MemberList` is answered.
//! - If there are none, a call waits.
//!
//! Once the server is ready, the startup server keeps its connections, and forwards their calls to the services.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::response::Response;
use futures_util::future::BoxFuture;
use http::Request;
use rpc_members::{Node, StartProgress, StartStage};
use rpc_net::edge::{
    self, Admission, ConnectionBudgets, Grpc, Http2Ban, Listener, LoginCheck, Logins, ServerRoutes, Serves,
    ServingEnds, SharedListener,
};
use rpc_services::http_endpoints::{self, ServerView};
use rpc_state::metrics::Checks;
use rpc_state::state::ServerState;
use rpc_wire::{METHODS, status};
use storage::AlarmKind;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tower::ServiceExt;

use super::client_tls::ClientTls;
use crate::flags::Settings;

/// Most starts end within this time. Their clients wait to be accepted, and their calls take no detour.
const OPENS_AFTER: Duration = Duration::from_millis(250);
/// How long a call waits for a server that is alone: as long as etcd gives a request.
const CALL_TIMEOUT: Duration = Duration::from_secs(7);
/// How long a failed start waits for the startup server's connections.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

const MEMBER_LIST: &str = "/etcdserverpb.Cluster/MemberList";

/// The services and HTTP routes of an open keyspace.
#[derive(Clone, Debug)]
pub(crate) struct OpenServices {
    pub(crate) grpc: Grpc,
    pub(crate) view: Arc<dyn ServerView>,
}

/// Serves the client URLs during one start.
pub(crate) struct StartupServer {
    handler: Arc<StartupHandler>,
    sockets: ClientSockets,
    stop_accepting: watch::Sender<bool>,
    connections: StartupConnections,
}

/// The listeners of one start, and the memory budgets. The startup server and the node share both.
pub(crate) struct ClientSockets {
    pub(crate) listeners: Vec<SharedListener>,
    pub(crate) budgets: ConnectionBudgets,
}

impl ClientSockets {
    pub(crate) fn new(listeners: Vec<Listener>, settings: &Settings, state: &ServerState) -> ClientSockets {
        let listeners = SharedListener::share(listeners, &settings.limits);
        ClientSockets { listeners, budgets: ConnectionBudgets::beside(&state.memory.requests) }
    }
}

/// The connections that were made during a start.
pub(crate) struct StartupConnections {
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl StartupConnections {
    /// Lets them finish their requests, and waits until they are closed.
    pub(crate) async fn end(self) {
        self.stop.send_replace(true);
        drop(self.task.await);
    }
}

/// The state from which the startup server answers calls and probes.
#[derive(Debug)]
struct StartupHandler {
    progress: StartProgress,
    state: Arc<ServerState>,
    /// Set when the keyspace is open. A member's may still be behind.
    open: OnceLock<OpenServices>,
    /// Set together with `open`.
    node: OnceLock<Node>,
    is_ready: watch::Sender<bool>,
}

impl StartupServer {
    /// Needs a runtime.
    pub(crate) fn open(
        listeners: &[Listener],
        settings: &Settings,
        tls: ClientTls,
        state: &Arc<ServerState>,
        progress: &StartProgress,
    ) -> StartupServer {
        let handler = Arc::new(StartupHandler {
            progress: progress.clone(),
            state: Arc::clone(state),
            open: OnceLock::new(),
            node: OnceLock::new(),
            is_ready: watch::Sender::new(false),
        });
        let sockets = ClientSockets::new(listeners.to_vec(), settings, state);
        let routes = Arc::clone(&handler).routes(settings).within(sockets.budgets.clone());
        // The web UI is not served yet: browsers wait until the node accepts them.
        let listeners =
            sockets.listeners.iter().filter(|listener| listener.endpoint().serves != Serves::Ui).cloned().collect();
        let limits = settings.limits.clone();
        let progress = progress.clone();
        let stop_accepting = watch::Sender::new(false);
        let stop = watch::Sender::new(false);
        let mut ends = ServingEnds { accepting: stop_accepting.subscribe(), connections: stop.subscribe() };
        let task = tokio::spawn(async move {
            let due = async {
                sleep(OPENS_AFTER).await;
                if tls.creates_files() {
                    progress.left(StartStage::Beginning).await;
                }
            };
            tokio::select! {
                _ = ends.accepting.wait_for(|stop| *stop) => return,
                () = due => {}
            }
            // The start reports certificates that cannot be loaded.
            if let Ok(tls) = tls.load() {
                edge::serve_shared(listeners, routes, tls, limits, ends).await;
            }
        });
        StartupServer { handler, sockets, stop_accepting, connections: StartupConnections { stop, task } }
    }

    /// Lets the open keyspace answer `MemberList` and the HTTP routes.
    pub(crate) fn learn(&self, node: Node, services: OpenServices) {
        self.handler.open.get_or_init(|| services);
        self.handler.node.get_or_init(|| node);
    }

    /// Lets all calls pass, and leaves further connections to the node.
    pub(crate) fn admit_all(self) -> (ClientSockets, StartupConnections) {
        self.handler.is_ready.send_replace(true);
        self.stop_accepting.send_replace(true);
        (self.sockets, self.connections)
    }

    /// Lets go of the addresses after a failed start.
    pub(crate) async fn close(self) {
        self.stop_accepting.send_replace(true);
        drop(timeout(CLOSE_TIMEOUT, self.connections.end()).await);
    }
}

impl StartupHandler {
    fn routes(self: Arc<Self>, settings: &Settings) -> ServerRoutes {
        let handler = Arc::clone(&self);
        let ban = Arc::clone(&self).http2_ban();
        let grpc = Grpc {
            routes: Router::new().fallback(move |request| Arc::clone(&handler).route(request)),
            admission: self.clone(),
            logins: self.clone(),
            methods: METHODS,
            message_bytes_max: settings.limits.message_bytes_max,
            calls: Arc::clone(&self.state.metrics.calls),
            memory: Arc::clone(&self.state.memory.requests),
        };
        ServerRoutes::new(
            grpc,
            http_endpoints::routes(self.clone()),
            http_endpoints::probes(self.clone()),
            settings.web.clone(),
        )
        .with_http2_ban(ban)
    }

    fn http2_ban(self: Arc<Self>) -> Http2Ban {
        let progress = self.progress.clone();
        // A migration waits for an operator, so a client that tries one address after the other should not wait with
        // it.
        let may_end_soon = move || !matches!(progress.report().stage, StartStage::AwaitingAdopters(_));
        Http2Ban::during(move || self.turns_clients_away()).holding_while(may_end_soon)
    }

    /// True while clients may be served by another member, and not by this one.
    fn turns_clients_away(&self) -> bool {
        if *self.is_ready.borrow() {
            return false;
        }
        self.progress.report().has_peers && !self.node.get().is_some_and(Node::is_quorum_missing)
    }

    /// The services that may answer a call now.
    fn services_for(&self, path: &str) -> Option<&Grpc> {
        let passes = *self.is_ready.borrow() || path == MEMBER_LIST;
        self.open.get().filter(|_| passes).map(|open| &open.grpc)
    }

    async fn route(self: Arc<Self>, request: Request<Body>) -> Response {
        match self.open.get() {
            Some(open) => open.grpc.routes.clone().oneshot(request).await.unwrap_or_else(|never| match never {}),
            None => self.not_ready().into_http(),
        }
    }

    fn not_ready(&self) -> Status {
        status::not_ready(self.progress.report().stage)
    }

    fn view(&self) -> Option<&dyn ServerView> {
        self.open.get().map(|open| open.view.as_ref())
    }
}

impl Admission for StartupHandler {
    fn prepare(&self, request: &mut Request<Body>) -> Option<BoxFuture<'static, ()>> {
        if let Some(services) = self.services_for(request.uri().path()) {
            return services.admission.prepare(request);
        }
        if self.progress.report().has_peers {
            return None;
        }
        // A server that is alone is up to date when it is ready, so the call needs no further preparation.
        let mut is_ready = self.is_ready.subscribe();
        Some(Box::pin(async move { drop(timeout(CALL_TIMEOUT, is_ready.wait_for(|ready| *ready)).await) }))
    }

    fn admit(&self, request: &mut Request<Body>) -> Result<(), Status> {
        if let Some(services) = self.services_for(request.uri().path()) {
            return services.admission.admit(request);
        }
        Err(status::before_start(request, self.not_ready()))
    }
}

impl Logins for StartupHandler {
    fn check_of(&self, request: &Request<Body>) -> LoginCheck {
        self.open.get().map_or_else(|| Box::new(|| false) as LoginCheck, |open| open.grpc.logins.check_of(request))
    }
}

impl ServerView for StartupHandler {
    fn alarms(&self) -> Vec<AlarmKind> {
        self.view().map(ServerView::alarms).unwrap_or_default()
    }

    /// The serializable read is the liveness probe, and a starting server is alive.
    fn read(&self, serializable: bool) -> Result<(), String> {
        if !serializable && !*self.is_ready.borrow() {
            return Err(self.not_ready().message().to_owned());
        }
        self.view().map_or(Ok(()), |view| view.read(serializable))
    }

    fn has_leader(&self) -> bool {
        self.view().is_none_or(ServerView::has_leader)
    }

    fn is_learner(&self) -> bool {
        self.view().is_some_and(ServerView::is_learner)
    }

    fn refresh_metrics(&self) -> BoxFuture<'_, ()> {
        self.view().map_or_else(|| Box::pin(std::future::ready(())) as BoxFuture<'_, ()>, ServerView::refresh_metrics)
    }

    fn metrics(&self) -> String {
        self.view().map_or_else(|| self.state.metrics.early_page(), ServerView::metrics)
    }

    fn checks(&self) -> &Checks {
        &self.state.metrics.checks
    }
}
