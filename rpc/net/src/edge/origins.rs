//! Keeps web pages out: `--cors` against other origins, `--host-whitelist` against DNS rebinding.

use std::net::IpAddr;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, HOST, ORIGIN, VARY,
};
use http::{HeaderMap, HeaderValue, Request, StatusCode};

/// The rules for requests that are not gRPC.
#[derive(Clone, Debug, Default)]
pub struct WebSettings {
    /// True if the JSON gateway answers.
    pub gateway: bool,
    /// The origins that may call the gateway and read the HTTP routes; `*` is every origin.
    pub origins: Vec<String>,
    /// The host names that are answered without TLS; `*` or none is every name.
    pub hosts: Vec<String>,
}

impl WebSettings {
    /// The refusal of a request for a host that is not listed.
    pub(super) fn refuse_host(&self, request: &Request<Body>) -> Option<Response> {
        let refused = !self.hosts.is_empty() && !is_listed(&self.hosts, host_name(authority(request)));
        refused.then(|| (StatusCode::MISDIRECTED_REQUEST, "--host-whitelist does not list this host\n").into_response())
    }

    /// The same at a metrics URL. Health probes pass, and so does a host that cannot be rebound, such as a pod's address.
    pub(super) fn refuse_scrape(&self, request: &Request<Body>) -> Option<Response> {
        if request.uri().path() != "/metrics" || is_fixed(host_name(authority(request))) {
            return None;
        }
        self.refuse_host(request)
    }

    /// The refusal of a call from a web page. CORS alone would only hide the answer: forms and websockets need no
    /// preflight.
    pub(super) fn refuse_origin(&self, request: &Request<Body>) -> Option<Response> {
        let origin = request.headers().get(ORIGIN)?.to_str().unwrap_or_default();
        // Websocket libraries name the server as their origin. A web page can do so only with a name that it can
        // rebind.
        let authority = authority(request);
        let is_own =
            origin.split_once("://").is_some_and(|(_, rest)| rest == authority) && is_fixed(host_name(authority));
        let refused = !is_own && !is_listed(&self.origins, origin);
        refused.then(|| (StatusCode::FORBIDDEN, "--cors does not list this origin\n").into_response())
    }

    /// The CORS headers of the answer.
    pub(super) fn cors_headers(&self, request: &Request<Body>) -> HeaderMap {
        let listed = |origin: &HeaderValue| origin.to_str().is_ok_and(|origin| is_listed(&self.origins, origin));
        let mut origins = [HeaderValue::from_static("*")].into_iter().chain(request.headers().get(ORIGIN).cloned());
        let Some(origin) = origins.find(listed) else { return HeaderMap::new() };
        HeaderMap::from_iter([
            (ACCESS_CONTROL_ALLOW_ORIGIN, origin),
            (ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE")),
            (ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static("accept, content-type, authorization")),
            (VARY, HeaderValue::from_static("origin")),
        ])
    }
}

/// True for a host that no name server can point elsewhere.
fn is_fixed(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok()
}

fn is_listed(list: &[String], name: &str) -> bool {
    list.iter().any(|listed| listed == "*" || listed.eq_ignore_ascii_case(name))
}

pub fn authority<B>(request: &Request<B>) -> &str {
    let host = || request.headers().get(HOST)?.to_str().ok();
    request.uri().authority().map(|authority| authority.as_str()).or_else(host).unwrap_or_default()
}

pub fn host_name(authority: &str) -> &str {
    match authority.strip_prefix('[') {
        Some(rest) => rest.split_once(']').map_or(authority, |(address, _)| address),
        None => authority.split_once(':').map_or(authority, |(name, _)| name),
    }
}
