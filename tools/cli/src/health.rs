//! `sternpost health`: asks running servers for `/health`, where no other client is installed.

use clap::Args;
use futures_util::future::join_all;

use crate::client::{self, CONNECT_TIMEOUT, Connection, DialFailure, Target};
use crate::error::CommandError;

#[derive(Args)]
pub(super) struct HealthArgs {
    #[command(flatten)]
    connection: Connection,
}

pub(super) fn run(args: &HealthArgs) -> Result<String, CommandError> {
    let targets = args.connection.targets()?;
    let verdicts = client::runtime()?.block_on(join_all(targets.iter().map(ask)));
    let are_healthy = verdicts.iter().all(Result::is_ok);
    let lines: Vec<String> = verdicts.into_iter().map(|(Ok(line) | Err(line))| line).collect();
    if are_healthy { Ok(lines.join("\n")) } else { Err(lines.join("; ").into()) }
}

async fn ask(target: &Target) -> Result<String, String> {
    let endpoint = &target.name;
    let answer = target.ask("/health", CONNECT_TIMEOUT).await.map_err(|failure| match failure {
        DialFailure::Starting(_) => format!("{endpoint} is unhealthy: {failure}"),
        DialFailure::NoHttp2(_) | DialFailure::Other(_) => format!("{endpoint}: {failure}"),
    })?;

    let page: serde_json::Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let advice = answer.headers.get(rpc_wire::advice::ADVICE_HEADER).and_then(|advice| advice.to_str().ok());
    let advice = advice.map(|advice| format!("; {advice}")).unwrap_or_default();
    match ["health", "reason"].map(|field| page.get(field).and_then(|text| text.as_str())) {
        [Some("true"), _] => Ok(format!("{endpoint} is healthy")),
        [_, Some(reason)] => Err(format!("{endpoint} is unhealthy: {}{advice}", reason.escape_debug())),
        _ => Err(format!(
            "{endpoint} has no health page ({}): name a URL that serves pages; for an etcd, use `etcdctl endpoint health`",
            answer.status
        )),
    }
}
