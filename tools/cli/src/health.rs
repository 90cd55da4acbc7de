//! `sternpost health`: asks running servers for `/health`, or for the same facts over gRPC where a URL has no pages.

use std::time::{Duration, Instant};

use clap::Args;
use futures_util::future::join_all;
use objects::escaped_line;
use rpc_wire::pb::etcdserverpb::{AlarmRequest, AlarmResponse};
use rpc_wire::status;
use serde_json::json;
use tonic::Status;

use crate::client::{self, Client, Connection, DialFailure, Target, timeouts};
use crate::console::{conclude, prints_json};
use crate::error::CommandError;

#[derive(Args)]
pub(super) struct HealthArgs {
    #[command(flatten)]
    connection: Connection,
}

pub(super) fn run(args: &HealthArgs) -> Result<(), CommandError> {
    args.connection.timeouts.adopt();
    let targets = args.connection.targets()?;
    let timed = async |target: &Target| {
        let begun = Instant::now();
        let verdict = ask(target, &args.connection).await;
        let took = text::duration::go_text(begun.elapsed());
        // The fields of `etcdctl endpoint health`.
        let json = match &verdict {
            Ok(_) => json!({"endpoint": target.typed, "health": true, "took": took}),
            Err(why) => json!({"endpoint": target.typed, "health": false, "took": took, "error": why}),
        };
        (verdict, json)
    };
    let (verdicts, json): (Vec<_>, Vec<_>) =
        client::runtime()?.block_on(join_all(targets.iter().map(timed))).into_iter().unzip();

    let are_healthy = verdicts.iter().all(Result::is_ok);
    let lines: Vec<String> = verdicts.into_iter().map(|(Ok(line) | Err(line))| line).collect();
    if are_healthy || prints_json() {
        conclude(lines.join("\n"), &json.into());
    }
    if are_healthy { Ok(()) } else { Err(lines.join("; ").into()) }
}

/// The page is both the first answer and the only call, so either flag limits the wait for it.
fn answer_timeout() -> Duration {
    timeouts::command().unwrap_or_else(timeouts::dial)
}

async fn ask(target: &Target, connection: &Connection) -> Result<String, String> {
    let endpoint = &target.name;
    let answer = target.ask("/health", answer_timeout()).await.map_err(|failure| match failure {
        DialFailure::Starting(_) => format!("{endpoint} is unhealthy: {failure}"),
        DialFailure::NoHttp2(_) | DialFailure::Other(_) => format!("{endpoint}: {failure}"),
    })?;

    let page: serde_json::Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let advice = answer.headers.get(rpc_wire::advice::ADVICE_HEADER).and_then(|advice| advice.to_str().ok());
    let advice = advice.map(|advice| format!("; {advice}")).unwrap_or_default();
    match ["health", "reason"].map(|field| page.get(field).and_then(|text| text.as_str())) {
        [Some("true"), _] => Ok(format!("{endpoint} is healthy")),
        [_, Some(reason)] => Err(format!("{endpoint} is unhealthy: {}{advice}", reason.escape_debug())),
        _ => match ask_over_grpc(&connection.at(std::slice::from_ref(&target.typed))).await {
            Ok(troubles) if troubles.is_empty() => Ok(format!("{endpoint} is healthy")),
            Ok(troubles) => Err(format!("{endpoint} is unhealthy: {}", escaped_line(troubles.join(", ")))),
            Err(failure) => Err(failure.to_string()),
        },
    }
}

/// What is wrong with the endpoint. Unlike the page, the calls need a login if the server has users.
async fn ask_over_grpc(connection: &Connection) -> Result<Vec<String>, CommandError> {
    let client = Client::connect(connection).await?;
    match client::within(answer_timeout(), troubles(&client)).await {
        // The usual advice would be to wait for this command.
        Err(refusal) if status::is_not_ready(&refusal) => Ok(vec![refusal.message().to_owned()]),
        outcome => outcome.map_err(|refusal| client.explain(refusal)),
    }
}

/// The status names a missing leader, a stall and the alarms.
async fn troubles(client: &Client) -> Result<Vec<String>, Status> {
    let errors = client.status().await?.errors;
    if errors.is_empty() {
        // The list of alarms needs a quorum, like a read, and no right to any key.
        let _: AlarmResponse = client.ask("/etcdserverpb.Maintenance/Alarm", AlarmRequest::default()).await?;
    }
    Ok(errors)
}
