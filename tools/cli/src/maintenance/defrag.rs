//! `sternpost defrag`: defragments one server after the other, and says what keeps each one large.

use std::time::Instant;

use clap::Args;
use objects::escaped_line;
use rpc_wire::pb::etcdserverpb::{AlarmRequest, AlarmResponse, DefragmentRequest, DefragmentResponse};
use rpc_wire::status;
use serde_json::json;
use storage::DiskWait;
use text::size;
use tonic::Status;

use super::{history_advice, is_notable, likely_old_bytes, needs_compaction, space, work_timeout};
use crate::client::{self, Client, Connection};
use crate::console::{conclude, counted};
use crate::error::{CommandError, note};

const HELP: &str = "Sternpost defragments by itself, and serves reads and writes meanwhile. An etcd up to 3.7 blocks them.
On Sternpost it also replaces the WAL, so that no file of the store has a compacted value that is not kept as history.
The command says if old revisions or kept history are why a store stays large. The exit code is 1 if any endpoint fails.";

/// A member is skipped after this many polls in a row that find it stalled. One long fsync of a large file is not
/// enough.
const STALLED_POLLS_MAX: u32 = 3;

#[derive(Args)]
#[command(after_help = HELP)]
pub(crate) struct DefragArgs {
    /// Defragment all members, at their client URLs
    #[arg(long)]
    cluster: bool,
    #[command(flatten)]
    connection: Connection,
}

pub(crate) fn run(args: &DefragArgs) -> Result<(), CommandError> {
    let failures = if args.cluster {
        client::run(&args.connection, async |client| of_members(client).await)?
    } else {
        client::runtime()?.block_on(of_endpoints(&args.connection))?
    };

    if failures == 0 { Ok(()) } else { Err(format!("could not defragment {}", counted(failures, "server")).into()) }
}

/// Returns the number of failures.
async fn of_endpoints(connection: &Connection) -> Result<u64, CommandError> {
    let targets = connection.targets()?;
    let mut notes = SpaceNotes::default();
    let mut failures = 0;
    for target in &targets {
        let outcome = match Client::connect(&connection.at(std::slice::from_ref(&target.typed))).await {
            Ok(client) => defragment(&client, &target.typed, &mut notes).await,
            Err(error) => Err(error),
        };
        if targets.len() == 1 {
            return outcome.map(|()| 0);
        }
        failures += report(&target.typed, outcome);
    }
    Ok(failures)
}

/// Returns the number of failures.
async fn of_members(client: &Client) -> Result<u64, CommandError> {
    let listed = client.members().await?;
    let asked = listed.header.unwrap_or_default().member_id;
    let mut notes = SpaceNotes::default();
    let mut failures = 0;
    for member in &listed.members {
        if member.name.is_empty() && member.id != asked {
            note(format_args!("member {:x} has not started, so it has nothing to defragment", member.id));
            continue;
        }

        let name = member.client_ur_ls.first().map_or_else(|| format!("{:x}", member.id), escaped_line);
        let outcome = if member.id == asked {
            defragment_member(client, &name, &mut notes).await
        } else {
            match client.reach(member).await {
                Ok((other, _)) => defragment_member(&other, &name, &mut notes).await,
                Err(error) => Err(error),
            }
        };
        failures += report(&name, outcome);
    }
    Ok(failures)
}

/// Prints a failure, and counts it.
fn report(name: &str, outcome: Result<(), CommandError>) -> u64 {
    let Err(error) = outcome else { return 0 };
    note(escaped_line(format!("failed to defragment member[{name}]: {error}")));
    1
}

/// Defragments one member. Stops waiting if its disk stalls, so that the others get their turn.
async fn defragment_member(client: &Client, name: &str, notes: &mut SpaceNotes) -> Result<(), CommandError> {
    let stall = async {
        let mut stalled_polls = 0;
        loop {
            tokio::time::sleep(DiskWait::STALL).await;
            let alarms =
                client.ask::<_, AlarmResponse>("/etcdserverpb.Maintenance/Alarm", AlarmRequest::default()).await;
            let refusal = alarms.err().filter(status::is_stalled);
            stalled_polls = if refusal.is_some() { stalled_polls + 1 } else { 0 };
            if let Some(refusal) = refusal
                && stalled_polls == STALLED_POLLS_MAX
            {
                return refusal;
            }
        }
    };

    tokio::select! {
        done = defragment(client, name, notes) => done,
        refusal = stall => Err(format!("{}; it may still finish by itself", client.explain(refusal)).into()),
    }
}

async fn defragment(client: &Client, name: &str, notes: &mut SpaceNotes) -> Result<(), CommandError> {
    let begun = Instant::now();
    let call = client.call("/etcdserverpb.Maintenance/Defragment", DefragmentRequest {});
    let answer = client::within(work_timeout(), call).await;
    let DefragmentResponse { .. } = answer.map_err(|refusal| client.explain(failure(refusal)))?;
    let took = begun.elapsed();
    conclude(
        format!("Finished defragmenting etcd member[{name}]. took {}", text::duration::go_text(took)),
        &json!({"result": "defragmented", "endpoint": name, "seconds": took.as_secs_f64()}),
    );

    notes.print_new(client).await;
    Ok(())
}

/// The notes that were printed. Members store the same data, so each note is printed once.
#[derive(Default)]
struct SpaceNotes {
    old_revisions: bool,
    history: bool,
}

impl SpaceNotes {
    async fn print_new(&mut self, client: &Client) {
        let Some(space) = space(client).await else { return };
        let about = if space.is_counted { "" } else { "about " };
        let share = |bytes: u64| format!("{about}{} of the {} in use", size::text(bytes), size::text(space.used_bytes));

        if !self.old_revisions && is_notable(likely_old_bytes(&space), &space) {
            self.old_revisions = true;
            let share = share(likely_old_bytes(&space));
            let flags = client.connection().repeated();
            if needs_compaction(&space) {
                note(format_args!("old revisions take {share}: run `sternpost compact{flags}` first"));
            } else {
                note(format_args!("old revisions take {share}, until the apiserver or the server compacts them"));
            }
        }

        if !self.history && is_notable(space.history_bytes, &space) {
            self.history = true;
            note(format_args!("kept history takes {}: {}", share(space.history_bytes), history_advice(&space, client)));
        }
    }
}

/// The usual advice, to name a voter, would leave the learner's file as large as it is.
fn failure(refusal: Status) -> CommandError {
    if status::is_learner_refusal(&refusal) {
        return "etcd defragments no running learner: promote or remove it, or stop it and run `etcdutl defrag`".into();
    }
    refusal.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_learner_is_sent_to_etcdutl() {
        assert!(failure(Status::failed_precondition(status::LEARNER_REFUSAL)).to_string().contains("`etcdutl defrag`"));
        assert!(matches!(failure(status::leaderless()), CommandError::Call(_)));
    }
}
