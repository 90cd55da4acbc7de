//! `sternpost health`: asks running servers for their page `/health`, where no other client is at hand.

use clap::{ArgMatches, Command};
use futures_util::future::join_all;

use crate::connection::{self, CONNECT_TIMEOUT};
use crate::dial::{self, Target};

pub(super) fn arguments() -> Command {
    Command::new("health")
        .about("Exit with 0 if every endpoint serves reads and has no alarm")
        .args(connection::arguments())
}

pub(super) fn run(matches: &ArgMatches) -> Result<String, String> {
    let targets = connection::targets(matches)?;
    let verdicts = dial::runtime()?.block_on(join_all(targets.iter().map(ask)));
    let are_healthy = verdicts.iter().all(Result::is_ok);
    let lines: Vec<String> = verdicts.into_iter().map(|(Ok(line) | Err(line))| line).collect();
    if are_healthy { Ok(lines.join("\n")) } else { Err(lines.join("; ")) }
}

async fn ask(target: &Target) -> Result<String, String> {
    let answer = target.ask("/health", CONNECT_TIMEOUT).await?;
    let endpoint = &target.name;
    let page: serde_json::Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    match ["health", "reason"].map(|field| page.get(field).and_then(|text| text.as_str())) {
        [Some("true"), _] => Ok(format!("{endpoint} is healthy")),
        [_, Some(reason)] => Err(format!("{endpoint} is unhealthy: {}", reason.escape_debug())),
        _ => Err(format!(
            "{endpoint} has no health page ({}): name a URL that serves pages; for an etcd, use `etcdctl endpoint health`",
            answer.status
        )),
    }
}
