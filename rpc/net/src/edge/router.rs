//! Routes a request to a gRPC service, the JSON gateway or a plain HTTP route, or refuses it.
//!
//! `Grpc::answer` is the one way into the services. It checks the method and the headers, asks the admission, starts
//! the call's metrics and audit record, and limits the size of its messages.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::response::Response;
use futures_util::future::BoxFuture;
use http::header::CONTENT_TYPE;
use http::{Method, Request, Version};
use rpc_wire::raw_reply;
use tonic::Status;
use tower::ServiceExt;
use tracing::debug;

use crate::edge::call_budget::{CallBudget, OpenCalls};
use crate::edge::connection_memory::body_budget;
use crate::edge::connection_slots::Occupant;
use crate::edge::endpoint::{Endpoint, Serves};
use crate::edge::grpc_message;
use crate::edge::http2::Http2Ban;
use crate::edge::message_size;
use crate::edge::origins::WebSettings;
use crate::edge::reply_budget::UnsentReplies;
use crate::edge::sender::{ClientAddress, origin_of};
use crate::edge::unauthenticated::{self, Logins, WorkBegun};
use crate::edge::unknown::Methods;
use crate::edge::{gateway, meter, unknown};
use crate::memory::MemoryBudget;
use crate::memory::replies::{self, ReplyBudget};
use crate::meters::Calls;

/// The router of one endpoint. Its clones share the routes.
#[derive(Clone, Debug)]
pub(super) struct EndpointRouter {
    routers: Arc<Routers>,
    /// The address of a TCP client, for the log.
    client: Option<SocketAddr>,
}

#[derive(Debug)]
struct Routers {
    grpc: Option<Grpc>,
    /// The services behind the JSON gateway.
    gateway: Option<Grpc>,
    /// Answers every other request.
    plain: Router,
    web: WebSettings,
    /// True at a peer URL. Requests between members have no login, and their streams stay open indefinitely.
    serves_members: bool,
    /// True at a metrics URL.
    serves_probes: bool,
    budgets: Option<ConnectionBudgets>,
}

/// The memory budgets that all client connections draw on. Clones share them.
#[derive(Clone, Debug)]
pub struct ConnectionBudgets {
    requests: Arc<MemoryBudget>,
    bodies: Arc<MemoryBudget>,
    calls: Arc<CallBudget>,
    replies: Arc<ReplyBudget>,
}

impl ConnectionBudgets {
    /// Creates the budgets for unread bodies, open calls and replies. Their sizes derive from the budget of `requests`.
    pub fn beside(requests: &Arc<MemoryBudget>) -> ConnectionBudgets {
        let calls = CallBudget::beside(requests);
        ConnectionBudgets {
            requests: Arc::clone(requests),
            bodies: body_budget(requests),
            replies: ReplyBudget::beside(requests, Arc::clone(&calls.bytes)),
            calls,
        }
    }
}

/// One connection's access to the `ConnectionBudgets`. Clones share the accounts.
#[derive(Clone)]
pub(super) struct ConnectionAccounts {
    pub(super) requests: Arc<MemoryBudget>,
    pub(super) bodies: Arc<MemoryBudget>,
    pub(super) calls: Arc<OpenCalls>,
    pub(super) unsent: Arc<UnsentReplies>,
}

/// Decides whether a call reaches its service.
pub trait Admission: std::fmt::Debug + Send + Sync {
    /// Returns work that must finish before `admit` can decide on this call, if there is any.
    fn prepare(&self, _: &mut Request<Body>) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Refuses the call, or records its caller in the request's extensions.
    fn admit(&self, request: &mut Request<Body>) -> Result<(), Status>;
}

/// The gRPC services.
#[derive(Clone, Debug)]
pub struct Grpc {
    /// The routes of the services.
    pub routes: Router,
    /// Admits or refuses each call before it is routed.
    pub admission: Arc<dyn Admission>,
    /// Verifies logins. A connection with a valid login is not evicted while it has open calls.
    pub logins: Arc<dyn Logins>,
    /// The known services and methods.
    pub methods: &'static Methods,
    /// The size limit of one message. A request with a larger message is refused.
    pub message_bytes_max: usize,
    /// The metrics and the audit log of calls.
    pub calls: Arc<Calls>,
    /// The budget for partly received messages.
    pub memory: Arc<MemoryBudget>,
}

impl EndpointRouter {
    /// Returns this router for the TCP client at the address `client`.
    pub(super) fn for_client(self, client: SocketAddr) -> EndpointRouter {
        EndpointRouter { client: Some(client), ..self }
    }

    pub(super) fn serves_members(&self) -> bool {
        self.routers.serves_members
    }

    /// Opens the accounts of a new connection. Returns `None` at a peer URL, where no budget applies.
    pub(super) fn connection_accounts(&self) -> Option<ConnectionAccounts> {
        self.routers.budgets.as_ref().map(|budgets| ConnectionAccounts {
            requests: Arc::clone(&budgets.requests),
            bodies: Arc::clone(&budgets.bodies),
            calls: OpenCalls::new(Arc::clone(&budgets.calls)),
            unsent: UnsentReplies::new(budgets.replies.open()),
        })
    }

    /// Answers one request of a connection.
    pub(super) async fn answer(&self, request: Request<Body>, from: &Arc<Occupant>) -> Response {
        debug!(method = %request.method(), path = request.uri().path(), "request");
        match &self.routers.grpc {
            Some(grpc) if is_grpc(&request) => {
                if from.is_overflow() || !from.is_authenticated() {
                    // Boxed, so that this rare case does not enlarge the future of every request.
                    return Box::pin(grpc.answer_first_calls(request, self.client, from)).await;
                }
                grpc.answer(request, self.client).await
            }
            _ => Box::pin(self.answer_web(request, from)).await,
        }
    }

    /// Answers a request that is not gRPC.
    async fn answer_web(&self, request: Request<Body>, from: &Arc<Occupant>) -> Response {
        let Routers { web, plain, gateway, serves_members, serves_probes, .. } = &*self.routers;
        if *serves_members {
            from.set_authenticated(true);
        } else if request.version() < Version::HTTP_2 {
            // HTTP/1 has one request at a time. The previous request has ended, so its login no longer counts.
            from.set_authenticated(false);
        }
        let refusal = if *serves_probes { web.refuse_scrape(&request) } else { web.refuse_host(&request) };
        if let Some(refusal) = refusal {
            return refusal;
        }
        let cors = web.cors_headers(&request);
        let mut response = match gateway {
            // A browser's preflight, or HAProxy's default health check.
            _ if *request.method() == Method::OPTIONS => Response::new(Body::empty()),
            Some(grpc) if gateway::path(&request).is_some() => {
                if let Some(refusal) = web.refuse_origin(&request) {
                    return refusal;
                }
                from.await_regular_slot().await;
                gateway::answer(grpc, request, self.client, from).await
            }
            _ => {
                let (_answering, mut request) = WorkBegun::after_body(request, from);
                if let Some(client) = self.client {
                    request.extensions_mut().insert(ClientAddress(client));
                }
                // A route may call a service while it still reads the reply of an earlier call. With reservations, the
                // second call could wait for the memory of the first forever.
                replies::unreserved(oneshot(plain, request)).await
            }
        };
        response.headers_mut().extend(cors);
        response
    }
}

impl Grpc {
    /// Answers a call on a connection that is in the overflow slot, or has not shown a valid login yet. The call first
    /// waits for a regular slot. If its login is valid, the connection then counts as authenticated.
    pub(super) async fn answer_first_calls(
        &self,
        request: Request<Body>,
        client: Option<SocketAddr>,
        from: &Arc<Occupant>,
    ) -> Response {
        from.await_regular_slot().await;
        unauthenticated::answer_call(request, from, &*self.logins, |request| self.answer(request, client)).await
    }

    pub async fn answer(&self, mut request: Request<Body>, client: Option<SocketAddr>) -> Response {
        let refused = unknown::check(request.uri().path(), self.methods)
            .and_then(|()| message_size::check_encoding(request.headers()))
            .and_then(|()| message_size::check_client_version(request.headers()));
        if let Err(status) = refused {
            return grpc_message::refusal(status);
        }
        if let Some(preparation) = self.admission.prepare(&mut request) {
            preparation.await;
        }
        if let Some(client) = client {
            request.extensions_mut().insert(ClientAddress(client));
        }
        let admitted = self.admission.admit(&mut request);
        let version = request.headers().get("client-api-version").and_then(|version| version.to_str().ok());
        let Some(mut call) = self.calls.begin(request.uri().path(), version) else {
            return self.route(admitted, request).await;
        };
        call.ask_for_prefix(request.extensions_mut());
        let method = Arc::clone(call.method());
        let mut audited =
            self.calls.audit.begin(origin_of(method.path, request.extensions()), request.extensions_mut());
        if let Err(refusal) = &admitted {
            audited.end_before_call(refusal.clone());
        }

        let bytes_max = self.message_bytes_max;
        let memory = Arc::clone(&self.memory);
        let request = message_size::checked(request, bytes_max, method, memory);
        meter::count(call.of_client(client), audited, self.route(admitted, request).await)
    }

    async fn route(&self, admitted: Result<(), Status>, request: Request<Body>) -> Response {
        match admitted {
            Ok(()) => raw_reply::unwrap(oneshot(&self.routes, request).await),
            Err(refusal) => grpc_message::refusal(refusal),
        }
    }
}

/// Builds the refusal of a request that is not routed: a gRPC status for a gRPC call, and JSON for any other request.
pub(super) fn refuse(request: &Request<Body>, status: Status) -> Response {
    if is_grpc(request) { grpc_message::refusal(status) } else { gateway::refusal(&status, false) }
}

async fn oneshot(router: &Router, request: Request<Body>) -> Response {
    router.clone().oneshot(request).await.unwrap_or_else(|never| match never {})
}

/// True for a gRPC call. gRPC needs trailers, and so HTTP/2. Over HTTP/1, the same request gets status 404.
fn is_grpc(request: &Request<Body>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    let suffix = kind.and_then(|kind| kind.strip_prefix("application/grpc"));
    request.version() == Version::HTTP_2
        && suffix.is_some_and(|suffix| suffix.is_empty() || suffix.starts_with(['+', ';']))
}

/// All routes of the server. Each endpoint serves some of them.
#[derive(Debug)]
pub struct ServerRoutes {
    grpc: Option<Grpc>,
    http_routes: Router,
    probes: Router,
    ui: Router,
    budgets: Option<ConnectionBudgets>,
    web: WebSettings,
    http2_ban: Http2Ban,
}

impl ServerRoutes {
    /// `grpc` answers gRPC and gateway calls, and `http_routes` all other requests. `probes` has only the routes for
    /// health and metrics.
    pub fn new(grpc: Grpc, http_routes: Router, probes: Router, web: WebSettings) -> ServerRoutes {
        let budgets = Some(ConnectionBudgets::beside(&grpc.memory));
        ServerRoutes {
            budgets,
            grpc: Some(grpc),
            http_routes,
            probes,
            ui: Router::new(),
            web,
            http2_ban: Http2Ban::default(),
        }
    }

    /// Makes the connections draw on `budgets`, which another set of routes may share.
    pub fn within(self, budgets: ConnectionBudgets) -> ServerRoutes {
        ServerRoutes { budgets: Some(budgets), ..self }
    }

    /// Adds the web UI.
    pub fn with_ui(self, ui: Router) -> ServerRoutes {
        ServerRoutes { ui, ..self }
    }

    /// The routes of the peer URLs, which serve `http_routes` and nothing else.
    pub fn for_members(http_routes: Router) -> ServerRoutes {
        ServerRoutes {
            budgets: None,
            grpc: None,
            http_routes,
            probes: Router::new(),
            ui: Router::new(),
            web: WebSettings::default(),
            http2_ban: Http2Ban::default(),
        }
    }

    /// Applies the ban to the endpoints with gRPC.
    pub fn with_http2_ban(self, http2_ban: Http2Ban) -> ServerRoutes {
        ServerRoutes { http2_ban, ..self }
    }

    pub(super) fn http2_ban(&self, endpoint: &Endpoint) -> Http2Ban {
        let has_grpc = matches!(endpoint.serves, Serves::Everything | Serves::Grpc);
        if has_grpc { self.http2_ban.clone() } else { Http2Ban::default() }
    }

    /// Builds the router for `endpoint`, from the routes that it serves.
    pub(super) fn router(&self, endpoint: &Endpoint) -> EndpointRouter {
        let (grpc, plain, mut web) = match endpoint.serves {
            Serves::Everything => (true, self.http_routes.clone(), self.web.clone()),
            Serves::Grpc => (true, Router::new(), WebSettings::default()),
            Serves::Http => (false, self.http_routes.clone(), self.web.clone()),
            Serves::Ui => (false, self.ui.clone(), WebSettings::default()),
            Serves::Probes => {
                (false, self.probes.clone(), WebSettings { hosts: self.web.hosts.clone(), ..WebSettings::default() })
            }
        };
        if endpoint.tls {
            // The certificate already ties the connection to a name.
            web.hosts.clear();
        }
        let [grpc, gateway] = [grpc, web.gateway].map(|served| self.grpc.clone().filter(|_| served));
        let serves_members = self.grpc.is_none();
        let serves_probes = endpoint.serves == Serves::Probes;
        let budgets = self.budgets.clone();
        EndpointRouter {
            routers: Arc::new(Routers { grpc, gateway, plain, web, serves_members, serves_probes, budgets }),
            client: None,
        }
    }
}
