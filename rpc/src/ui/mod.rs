//! The page of `--listen-ui-urls`. Its calls go through the gate like any client's, so users and roles count.

mod calls;

use std::convert::Infallible;
use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine};
use http::header::{AUTHORIZATION, CONTENT_TYPE, ORIGIN};
use http::{Method, Request, StatusCode};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::edge::{ClientName, Grpc, authority, host_name};
use crate::past::{PastClient, PastError};
use crate::wire::status;

const PAGE: &str = include_str!("page.html");
const REQUEST_BYTES_MAX: usize = 256 << 10;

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
    let client = client(grpc, &request);
    let body = to_bytes(request.into_body(), REQUEST_BYTES_MAX)
        .await
        .map_err(|error| (StatusCode::PAYLOAD_TOO_LARGE, error.to_string()))?;
    let call: calls::PageCall =
        serde_json::from_slice(&body).map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
    demand(settings.may_write || !call.writes(), StatusCode::FORBIDDEN, "the page is read-only without --ui-write")?;
    match call.answer(client, settings).await {
        Ok(answer) => Ok(([(CONTENT_TYPE, JSON)], answer.to_string()).into_response()),
        Err(error) => Err((code_of(&error), error.to_string())),
    }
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
        let (grpc, mut call) = (grpc.clone(), call.map(Body::new));
        if let Some(name) = &name {
            call.extensions_mut().insert(name.clone());
        }
        async move { Ok::<_, Infallible>(grpc.answer(call, None).await.map(tonic::body::Body::new)) }
    }));
    client.token = browser.headers().get(AUTHORIZATION).and_then(|token| token.to_str().ok()?.parse().ok());
    client
}
