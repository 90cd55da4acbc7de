//! `sternpost status`: says on one screen whether a store is well.

mod json;
mod of_etcd;
mod screen;

use clap::Args;
use rpc_wire::pb::etcdserverpb::StatusResponse;
use rpc_wire::status;
use tools_undo::pb;

use crate::client::{self, Client, Connection};
use crate::colour::{GREEN, RED, YELLOW, paint};
use crate::console::{print, print_json_text, prints_json};
use crate::error::CommandError;
use crate::maintenance::alarm_in;

const HELP: &str =
    "Space, certificates and set-aside folders are those of the endpoint that answers. Once it has started, only a login needs a leader.
An etcd tells neither the kinds of its space, nor a backup or certificates.
The exit code is 1 after an ERROR, such as an alarm, and 0 after mere warnings.";

#[derive(Args)]
#[command(after_help = HELP)]
pub(super) struct StatusArgs {
    /// At a replica, first compare HashKV with its etcd; that member applies no write while it reads all of its data
    #[arg(long)]
    compare_hashes: bool,
    #[command(flatten)]
    connection: Connection,
}

/// All that the command has learnt.
struct StoreReport {
    status: StatusResponse,
    /// Without `space` if only the etcd API has answered.
    overview: pb::OverviewResponse,
}

pub(super) fn run(args: &StatusArgs) -> Result<(), CommandError> {
    client::run(&args.connection, async |client| {
        let report = StoreReport::fetch(client, args.compare_hashes).await?;
        if prints_json() {
            print_json_text(json::line(&report, client))?;
        } else {
            print(coloured(screen::lines(&report, client), report.verdict()).join("\n"))?;
        }

        match report.overview.problems.iter().find(|problem| problem.is_grave) {
            Some(problem) => Err(format!("{} is unhealthy: {}", client.name(), problem.headline).into()),
            None => Ok(()),
        }
    })
}

/// Colours the first paragraph, which has the verdict and the problems.
fn coloured(mut lines: Vec<String>, verdict: &str) -> Vec<String> {
    for line in lines.iter_mut().take_while(|line| !line.is_empty()) {
        let colour = match verdict {
            "healthy" => GREEN,
            "unhealthy" if !line.starts_with("WARNING") => RED,
            _ => YELLOW,
        };
        *line = paint(colour, line);
    }
    lines
}

impl StoreReport {
    async fn fetch(client: &Client, compares_hashes: bool) -> Result<StoreReport, CommandError> {
        let request = pb::OverviewRequest { asks_members: true, compares_hashes };
        let overview = client.overview(request).await?;
        if compares_hashes && overview.as_ref().is_none_or(|overview| overview.replica.is_none()) {
            return Err(status::no_replica().into());
        }
        let status = client.status().await?;
        let mut overview = match overview {
            Some(overview) => overview,
            None => of_etcd::overview(client, &status).await?,
        };

        let leaderless = status::leaderless();
        for error in status.errors.iter().filter(|error| alarm_in(error).is_none() && *error != leaderless.message()) {
            // The age of a stall may differ between the two answers.
            let cause = error.split(" after ").next().unwrap_or(error);
            if !overview.problems.iter().any(|known| known.advice.contains(cause)) {
                overview.problems.push(grave("the endpoint refuses requests", format!("It says: {error}.")));
            }
        }
        for problem in &mut overview.problems {
            problem.advice = client.advise(&problem.advice);
        }
        overview.problems.sort_by_key(|problem| !problem.is_grave);
        Ok(StoreReport { status, overview })
    }

    fn verdict(&self) -> &'static str {
        match self.overview.problems.first() {
            None => "healthy",
            Some(problem) if problem.is_grave => "unhealthy",
            Some(_) => "degraded",
        }
    }

    fn leader(&self) -> Option<&pb::OverviewMember> {
        self.overview.members.iter().find(|member| member.is_leader)
    }
}

/// The kinds of the raised alarms, each once.
fn alarms(status: &StatusResponse) -> Vec<&str> {
    let mut kinds: Vec<&str> = status.errors.iter().filter_map(|error| alarm_in(error)).collect();
    kinds.sort_unstable();
    kinds.dedup();
    kinds
}

fn grave(headline: impl Into<String>, advice: impl Into<String>) -> pb::OverviewProblem {
    pb::OverviewProblem { is_grave: true, headline: headline.into(), advice: advice.into() }
}

fn live_bytes(space: &pb::OverviewSpace) -> u64 {
    space.used_bytes.saturating_sub(space.old_revision_bytes).saturating_sub(space.history_bytes)
}

fn state(member: &pb::OverviewMember) -> String {
    member.state().as_str_name().to_lowercase()
}

fn role(member: &pb::OverviewMember) -> &'static str {
    match (member.is_leader, member.is_learner) {
        (true, _) => "leader",
        (_, true) => "learner",
        _ => "voter",
    }
}
