//! `sternpost health`: asks a running server for its page `/health`, where no other client is at hand.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use clap::{ArgMatches, Command};
use tower::ServiceExt;

use crate::commands::dial::{self, Trust};

/// The time for connecting and for the answer.
const PATIENCE: Duration = Duration::from_secs(5);
/// The longest answer that is read, in bytes.
const ANSWER_BYTES_MAX: usize = 4096;

pub(super) fn arguments() -> Command {
    Command::new("health")
        .about("Exit with 0 if a running server answers reads and has no alarm")
        .arg(dial::endpoint_argument().env("ETCDCTL_ENDPOINTS").hide_env_values(true))
        .args(Trust::arguments())
}

pub(super) fn run(matches: &ArgMatches) -> Result<String, String> {
    let (endpoint, trust) = (matches.get_one::<String>("endpoints").expect("it has a default"), Trust::of(matches));
    let asked = dial::runtime()?.block_on(async { tokio::time::timeout(PATIENCE, ask(endpoint, &trust)).await });
    asked.unwrap_or_else(|_| Err(format!("{endpoint}: no answer within {PATIENCE:?}")))
}

async fn ask(endpoint: &str, trust: &Trust) -> Result<String, String> {
    let request = http::Request::get("/health").body(tonic::body::Body::empty()).expect("the path is valid");
    let answer = dial::dial(endpoint, trust).await?.oneshot(request).await;
    let (head, body) = answer.map_err(|error| format!("{endpoint}: {}", dial::innermost(&error)))?.into_parts();
    let body = to_bytes(Body::new(body), ANSWER_BYTES_MAX).await.map_err(|error| format!("{endpoint}: {error}"))?;
    let page: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    match ["health", "reason"].map(|field| page.get(field).and_then(|text| text.as_str())) {
        [Some("true"), _] => Ok(format!("{endpoint} is healthy")),
        [_, Some(reason)] => Err(format!("{endpoint} is unhealthy: {}", reason.escape_debug())),
        _ => Err(format!("{endpoint} has no health page: {}", head.status)),
    }
}
