//! The page of `--listen-ui-urls`. Its calls go through the gate like any client's, so users and roles count.

mod calls;
mod work;

use std::convert::Infallible;
use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::StreamExt;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, ORIGIN};
use http::{Method, Request, StatusCode};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::edge::{ClientName, Grpc, authority, host_name};
use crate::history_client::{PastClient, PastError};
use crate::memory::MemoryAccount;
use crate::wire::status;
use work::{PageTurn, charged_body, unless_reclaimed};

const PAGE: &str = include_str!("page.html");
const REQUEST_BYTES_MAX: usize = 256 << 10;
/// The memory of a call that waits, without its request.
const CALL_BYTES: usize = 16 << 10;

/// Allows the page's own script and style, by their hashes, and no other source.
static POLICY: LazyLock<String> = LazyLock::new(|| {
    let [script, style] = ["script", "style"].map(|tag| {
        let inner = PAGE.split_once(&format!("<{tag}>")).and_then(|(_, rest)| rest.split_once(&format!("</{tag}>")));
        BASE64_STANDARD.encode(Sha256::digest(inner.expect("the page has one of each").0))
    });
    format!(
        "default-src 'none'; script-src 'sha256-{script}'; style-src 'sha256-{style}'; connect-src 'self'; img-src data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"
    )
});

/// The flags of the page.
#[derive(Clone, Debug)]
pub(crate) struct UiSettings {
    /// The names under which the page answers. Any port will do, so that a tunnel works.
    pub(crate) hosts: Vec<String>,
    pub(crate) may_write: bool,
}

pub(crate) fn routes(grpc: Grpc, settings: UiSettings) -> Router {
    let settings = Arc::new(settings);
    Router::new().fallback(move |request| async move {
        let headers = [
            ("content-security-policy", POLICY.as_str()),
            ("x-content-type-options", "nosniff"),
            ("cross-origin-resource-policy", "same-origin"),
            ("cache-control", "no-store"),
        ];
        let refusal = |(code, why): Refusal| (code, [(CONTENT_TYPE, JSON)], json!({"error": why}).to_string());
        (headers, answer(grpc, &settings, request).await.map_err(refusal))
    })
}

const JSON: &str = "application/json";

type Refusal = (StatusCode, String);

fn demand(holds: bool, code: StatusCode, why: &str) -> Result<(), Refusal> {
    if holds { Ok(()) } else { Err((code, why.to_owned())) }
}

async fn answer(grpc: Grpc, settings: &UiSettings, request: Request<Body>) -> Result<Response, Refusal> {
    let is_own = settings.hosts.iter().any(|host| host.eq_ignore_ascii_case(host_name(authority(&request))));
    demand(
        is_own,
        StatusCode::MISDIRECTED_REQUEST,
        "the page does not answer to this host; --host-whitelist adds names",
    )?;
    if request.uri().path() == "/" && [Method::GET, Method::HEAD].contains(request.method()) {
        return Ok(([(CONTENT_TYPE, "text/html; charset=utf-8")], PAGE).into_response());
    }
    check_call(&request)?;
    let budget = Arc::clone(&grpc.memory);
    let memory = budget.open();
    let client = client(grpc, &request);
    let call = unless_reclaimed(&memory, read_call(request.into_body(), &memory)).await.map_err(refused)??;
    demand(settings.may_write || !call.writes(), StatusCode::FORBIDDEN, "the page is read-only without --ui-write")?;
    let answer = call.answer(client, settings, PageTurn::wait(&budget, &memory)).await.map_err(refused)?.to_string();
    // By the length a client can tell an answer that broke off.
    let headers = [(CONTENT_TYPE, JSON.to_owned()), (CONTENT_LENGTH, answer.len().to_string())];
    Ok((headers, charged_body(answer, memory).map_err(refused)?).into_response())
}

async fn read_call(body: Body, memory: &MemoryAccount) -> Result<calls::PageCall, Refusal> {
    let charge = |bytes| memory.take(bytes).map_err(|_| refused(status::no_memory()));
    charge(CALL_BYTES)?;
    let mut pieces = body.into_data_stream();
    let mut json = Vec::new();
    while let Some(piece) = pieces.next().await {
        let piece = piece.map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
        demand(json.len() + piece.len() <= REQUEST_BYTES_MAX, StatusCode::PAYLOAD_TOO_LARGE, "the call is too long")?;
        // The buffer grows by doubling.
        charge(2 * piece.len())?;
        json.extend_from_slice(&piece);
    }
    serde_json::from_slice(&json).map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))
}

fn refused(error: impl Into<PastError>) -> Refusal {
    let error = error.into();
    (code_of(&error), error.to_string())
}

/// Another site can send neither this origin nor this type.
fn check_call(request: &Request<Body>) -> Result<(), Refusal> {
    let header = |name| request.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    demand(request.uri().path() == "/api", StatusCode::NOT_FOUND, "not found")?;
    demand(request.method() == Method::POST, StatusCode::METHOD_NOT_ALLOWED, "calls are POST")?;
    let is_own = header(ORIGIN).split_once("://").is_some_and(|(_, origin)| origin == authority(request));
    demand(is_own, StatusCode::FORBIDDEN, "the call comes from another origin")?;
    demand(header(CONTENT_TYPE).split(';').next() == Some(JSON), StatusCode::UNSUPPORTED_MEDIA_TYPE, "calls are JSON")
}

fn code_of(error: &PastError) -> StatusCode {
    match error {
        PastError::Refused(refusal) if status::asks_for_login(refusal) => StatusCode::UNAUTHORIZED,
        PastError::Refused(refusal) => status::http_status(refusal),
        PastError::Other(_) => StatusCode::CONFLICT,
    }
}

/// A client within this process, with the token and the certificate of the browser.
fn client(grpc: Grpc, browser: &Request<Body>) -> PastClient {
    let name = browser.extensions().get::<ClientName>().cloned();
    let mut client = PastClient::new(tower::service_fn(move |call: Request<tonic::body::Body>| {
        let grpc = grpc.clone();
        let mut call = call.map(Body::new);
        if let Some(name) = &name {
            call.extensions_mut().insert(name.clone());
        }
        async move { Ok::<_, Infallible>(grpc.answer(call, None).await.map(tonic::body::Body::new)) }
    }));
    client.token = browser.headers().get(AUTHORIZATION).and_then(|token| token.to_str().ok()?.parse().ok());
    client
}
