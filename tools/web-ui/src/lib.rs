//! The web UI, which the server offers at `--listen-ui-urls`.
//!
//! The files for the browser are in `page/`. They have no build step: `assets.rs` compiles them into the program as
//! they are written.
//!
//! The browser posts JSON to `/api`, and `calls.rs` lists those calls. They reach the keys through a gRPC client within
//! the process, with the browser's token and certificate. So they pass the same gate as any client's calls, and RBAC
//! applies. `tools/undo` plans each undo, as it does for `sternpost undo`.
//!
//! `work.rs` limits the calls that read keys at the same time, and charges them to the server's memory budget.
//!
//! The crate is internal to Sternpost, and has no stable API.

#![allow(missing_docs, reason = "an internal crate without a stable API")]

mod activity;
mod assets;
mod calls;
mod changes;
mod feed;
mod json_forms;
mod listings;
mod overview;
mod registry;
mod restore_outcome;
mod secret_text;
mod trends;
mod undo;
mod user;
mod values;
mod work;
mod write_rights;

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::StreamExt;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, ORIGIN};
use http::{Method, Request, StatusCode};
use rpc_auth::Credentials;
use rpc_members::Node;
use rpc_net::edge::{ClientAddress, ClientName, Grpc, authority, host_name};
use rpc_net::memory::MemoryAccount;
use rpc_state::state::ServerState;
use rpc_wire::status;
use serde_json::json;
use tokio::sync::watch;
use tools_undo::{ApiClient, ClientError, KubeRegistry};

use calls::CallContext;
use trends::TrendLog;
use work::{charged_body, unless_reclaimed};

const REQUEST_BYTES_MAX: usize = 256 << 10;
/// The memory of a call that waits, without its request.
const CALL_BYTES: usize = 16 << 10;

/// Allows the web UI's own files, and no other source. No answer to a call can pass for a script or a style.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// The flags of the web UI.
#[derive(Clone, Debug)]
pub struct UiSettings {
    /// The names under which the web UI answers. Any port will do, so that a tunnel works.
    pub hosts: Vec<String>,
    pub may_write: bool,
}

/// What all calls of the web UI share.
struct UiServer {
    grpc: Grpc,
    node: Node,
    state: Arc<ServerState>,
    settings: UiSettings,
    trends: TrendLog,
    registry: registry::RegistryCache,
}

/// The routes of the web UI. Samples for its charts are taken until `stop` turns true.
pub fn start(
    grpc: Grpc,
    node: Node,
    state: Arc<ServerState>,
    settings: UiSettings,
    stop: watch::Receiver<bool>,
) -> Router {
    let trends = TrendLog::default();
    tokio::spawn(trends.clone().record(node.keyspace().clone(), stop));
    let server = Arc::new(UiServer { grpc, node, state, settings, trends, registry: Default::default() });
    Router::new().fallback(move |request| async move {
        let headers = [
            ("content-security-policy", POLICY),
            ("x-content-type-options", "nosniff"),
            ("cross-origin-resource-policy", "same-origin"),
            ("cache-control", "no-store"),
        ];
        let refusal = |(code, why): Refusal| (code, [(CONTENT_TYPE, JSON)], json!({"error": why}).to_string());
        (headers, answer(&server, request).await.map_err(refusal))
    })
}

const JSON: &str = "application/json";

type Refusal = (StatusCode, String);

fn require(condition: bool, code: StatusCode, why: &str) -> Result<(), Refusal> {
    if condition { Ok(()) } else { Err((code, why.to_owned())) }
}

async fn answer(server: &UiServer, request: Request<Body>) -> Result<Response, Refusal> {
    let settings = &server.settings;
    let is_own = settings.hosts.iter().any(|host| host.eq_ignore_ascii_case(host_name(authority(&request))));
    require(
        is_own,
        StatusCode::MISDIRECTED_REQUEST,
        "the web UI does not answer to this host; --host-whitelist adds names",
    )?;
    if [Method::GET, Method::HEAD].contains(request.method())
        && let Some(asset) = assets::find(request.uri().path())
    {
        return Ok(([(CONTENT_TYPE, asset.media_type)], asset.text).into_response());
    }
    check_call(&request)?;
    let memory = server.grpc.memory.open();
    let client = client(server.grpc.clone(), &request);
    let credentials = Credentials::sent_with(&request);
    let cluster = chosen_cluster(&request)?;
    let call = unless_reclaimed(&memory, read_call(request.into_body(), &memory)).await.map_err(refused)??;
    require(settings.may_write || !call.writes(), StatusCode::FORBIDDEN, "the web UI is read-only without --ui-write")?;
    let context = CallContext { server, client, credentials, cluster, memory: &memory };
    let answer = call.answer(context).await.map_err(refused)?.to_string();
    // By the length a client can tell an answer that broke off.
    let headers = [(CONTENT_TYPE, JSON.to_owned()), (CONTENT_LENGTH, answer.len().to_string())];
    Ok((headers, charged_body(answer, memory).map_err(refused)?).into_response())
}

/// The page sends the prefix of the cluster that its user has chosen, in base64.
fn chosen_cluster(request: &Request<Body>) -> Result<Option<KubeRegistry>, Refusal> {
    let Some(header) = request.headers().get("cluster") else { return Ok(None) };
    match BASE64_STANDARD.decode(header).ok().and_then(|bytes| String::from_utf8(bytes).ok()) {
        Some(prefix) => Ok(Some(KubeRegistry::new(&prefix))),
        None => Err((StatusCode::BAD_REQUEST, "the prefix of a cluster is UTF-8; choose another".to_owned())),
    }
}

async fn read_call(body: Body, memory: &MemoryAccount) -> Result<calls::UiCall, Refusal> {
    let charge = |bytes| memory.take(bytes).map_err(|_| refused(status::no_memory()));
    charge(CALL_BYTES)?;
    let mut chunks = body.into_data_stream();
    let mut json = Vec::new();
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
        require(json.len() + chunk.len() <= REQUEST_BYTES_MAX, StatusCode::PAYLOAD_TOO_LARGE, "the call is too long")?;
        // The buffer grows by doubling.
        charge(2 * chunk.len())?;
        json.extend_from_slice(&chunk);
    }
    serde_json::from_slice(&json).map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))
}

fn refused(error: impl Into<ClientError>) -> Refusal {
    let error = error.into();
    (code_of(&error), plain_words(&error))
}

/// An error for people who do not know etcd's messages.
fn plain_words(error: &ClientError) -> String {
    let ClientError::Refused(refusal) = error else { return error.to_string() };
    if status::denies_permission(refusal) {
        "Your roles do not allow this".to_owned()
    } else if status::is_no_space(refusal) {
        "The store is full. Delete keys and compact it, or raise its quota".to_owned()
    } else if status::is_leaderless(refusal) || (status::is_passing(refusal) && status::leaves_outcome_open(refusal)) {
        "The cluster does not answer in time. It may have lost its quorum: more than half of its members must run"
            .to_owned()
    } else {
        error.to_string().trim_start_matches("etcdserver: ").to_owned()
    }
}

/// Another site can send neither this origin nor this type.
fn check_call(request: &Request<Body>) -> Result<(), Refusal> {
    let header = |name| request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    require(request.uri().path() == "/api", StatusCode::NOT_FOUND, "not found")?;
    require(request.method() == Method::POST, StatusCode::METHOD_NOT_ALLOWED, "calls are POST")?;
    let is_own = header(ORIGIN).split_once("://").is_some_and(|(_, origin)| origin == authority(request));
    require(is_own, StatusCode::FORBIDDEN, "the call comes from another origin")?;
    require(header(CONTENT_TYPE).split(';').next() == Some(JSON), StatusCode::UNSUPPORTED_MEDIA_TYPE, "calls are JSON")
}

fn code_of(error: &ClientError) -> StatusCode {
    match error {
        ClientError::Refused(refusal) if status::asks_for_login(refusal) => StatusCode::UNAUTHORIZED,
        ClientError::Refused(refusal) => status::http_status(refusal),
        ClientError::Other(_) => StatusCode::CONFLICT,
    }
}

/// A client within this process, with the token and the certificate of the browser.
fn client(grpc: Grpc, browser: &Request<Body>) -> ApiClient {
    let name = browser.extensions().get::<ClientName>().cloned();
    let address = browser.extensions().get().map(|ClientAddress(address)| *address);
    let mut client = ApiClient::new(tower::service_fn(move |call: Request<tonic::body::Body>| {
        let grpc = grpc.clone();
        let mut call = call.map(Body::new);
        if let Some(name) = &name {
            call.extensions_mut().insert(name.clone());
        }
        async move { Ok::<_, Infallible>(grpc.answer(call, address).await.map(tonic::body::Body::new)) }
    }));
    client.token = browser.headers().get(AUTHORIZATION).and_then(|token| token.to_str().ok()?.parse().ok());
    client
}
