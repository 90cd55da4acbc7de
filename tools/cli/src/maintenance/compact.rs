//! `sternpost compact`: compacts old revisions, and says what has become of their space.

use std::io::{IsTerminal, stdin};
use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use rpc_wire::pb::etcdserverpb::{CompactionRequest, CompactionResponse, RangeRequest, StatusResponse};
use rpc_wire::status;
use serde_json::json;
use tokio::time::sleep;
use tools_undo::pb::{OverviewRequest, OverviewSpace, ResolveRequest, ResolveResponse};

use super::{history_advice, is_nearly_full, is_notable, lacks_space, likely_old_bytes, space, work_timeout};
use crate::arguments::natural;
use crate::client::{self, Client, Connection};
use crate::console::{conclude, confirm};
use crate::error::{CommandError, note};

/// Sternpost clears NOSPACE within two seconds of having space. The command waits this long for that.
const ALARM_WAIT: Duration = Duration::from_secs(5);
const ALARM_PAUSE: Duration = Duration::from_millis(100);

const HELP: &str = "Reads and watches below that revision fail afterwards, so a client that lags must list again.
On Sternpost it also drops the kept history below that revision, unless the server has --history-retention set.
At a terminal, it asks before that. If the store was full, the command says whether the alarm NOSPACE has ended.";

#[derive(Args)]
#[command(after_help = HELP)]
pub(crate) struct CompactArgs {
    /// The oldest revision that stays readable [default: the current one]
    #[arg(value_parser = natural())]
    revision: Option<i64>,
    /// Wait until the compacted versions are deleted; implied on a nearly full etcd
    #[arg(long)]
    physical: bool,
    /// Do not ask before kept history is dropped
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    connection: Connection,
}

pub(crate) fn run(args: &CompactArgs) -> Result<(), CommandError> {
    client::run(&args.connection, async |client| {
        let before = space(client).await;
        let store = client.status().await.unwrap_or_default();
        let revision = match args.revision {
            Some(revision) => revision,
            None => current_revision(client).await?,
        };

        if !args.yes && stdin().is_terminal() && endangers_history(client).await {
            let question = "A compaction by hand can drop the history that undo needs. Compact?";
            confirm(question, "nothing was compacted").await?;
        }

        let physical = args.physical || precedes_defrag(&store, before.as_ref());
        let call = client.call("/etcdserverpb.KV/Compact", CompactionRequest { revision, physical });
        match client::within(work_timeout(), call).await {
            Ok(CompactionResponse { .. }) => {}
            // Nothing was written since the last compaction, so the store is as the user wants it.
            Err(refusal) if status::is_compacted(&refusal) && args.revision.is_none() => {}
            Err(refusal) => return Err(client.write_failure(refusal)),
        }
        conclude(format!("compacted revision {revision}"), &json!({"result": "compacted", "revision": revision}));

        if let Some(space) = &before
            && space.history_retention_ms > 0
            && let Some(oldest_retained) = oldest_retained(client).await
        {
            if oldest_retained >= revision && space.history_bytes > 0 {
                note("dropped the kept history below that revision; only a backup can still undo those changes");
            } else if oldest_retained < revision && is_notable(likely_old_bytes(space) + space.history_bytes, space) {
                let advice = history_advice(space, client);
                note(format_args!("compacted versions still take space as kept history: {advice}"));
            }
        }
        if lacks_space(&store) {
            note(client.advise(if before.is_some() { await_space(client).await } else { NEXT_ON_ETCD }));
        }
        Ok(())
    })
}

const NEXT_ON_ETCD: &str =
    "the store was full; on etcd, now run `sternpost defrag --cluster` and `sternpost alarm disarm`";

/// True if the server is an etcd (it reports no `space`) and the messages will advise a defragmentation. etcd deletes
/// in the background, and a defragmentation frees only what is deleted by then.
fn precedes_defrag(store: &StatusResponse, space: Option<&OverviewSpace>) -> bool {
    space.is_none() && (lacks_space(store) || is_nearly_full(store))
}

/// True if the store has kept history, or if its apiserver's next compaction would keep some.
async fn endangers_history(client: &Client) -> bool {
    let Ok(Some(overview)) = client.overview(OverviewRequest::default()).await else { return false };
    let may_lose = |space: &OverviewSpace| space.history_retention_ms > 0 && !space.always_keeps_history;
    let Some(space) = overview.space.filter(may_lose) else { return false };
    space.has_apiserver || oldest_retained(client).await.is_none_or(|oldest| oldest.max(1) < overview.compacted)
}

/// `None` if the server cannot tell, which costs the command only a remark.
async fn oldest_retained(client: &Client) -> Option<i64> {
    let extent: Result<ResolveResponse, _> =
        client.call("/sternpost.v1.History/Resolve", ResolveRequest::default()).await;
    Some(extent.ok()?.quiet_floor?.revision)
}

/// A linearizable read, because a member's status may lag behind the deletion that the user has just made.
async fn current_revision(client: &Client) -> Result<i64, CommandError> {
    let read = RangeRequest { key: Bytes::from_static(&[0]), count_only: true, ..RangeRequest::default() };
    Ok(client.read(read).await?.header.ok_or("the server's reply lacks the revision")?.revision)
}

/// Waits for the end of the alarm, and gives the line that tells the outcome.
async fn await_space(client: &Client) -> &'static str {
    let begun = Instant::now();
    while begun.elapsed() < ALARM_WAIT {
        if client.status().await.is_ok_and(|status| !lacks_space(&status)) {
            return "the alarm NOSPACE has ended, so the store takes puts again";
        }
        sleep(ALARM_PAUSE).await;
    }
    "the alarm NOSPACE is still raised: `sternpost status` shows what takes the space, and `sternpost alarm disarm` \
     clears an alarm that outlasts its cause"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_full_or_nearly_full_etcd_is_compacted_physically() {
        for (used, quota, error, expected) in [
            (500, 1000, "memberID:5585892123570500168 alarm:NOSPACE ", true),
            (500, 0, "alarm:NOSPACE", true),
            (901, 1000, "", true),
            (900, 1000, "", false),
            (901, 0, "", false),
            (500, 1000, "memberID:7 alarm:CORRUPT", false),
        ] {
            let errors = vec![error.to_owned()];
            let store = StatusResponse { db_size_in_use: used, db_size_quota: quota, errors, ..Default::default() };

            assert_eq!(precedes_defrag(&store, None), expected, "{store:?}");
            assert!(!precedes_defrag(&store, Some(&OverviewSpace::default())), "{store:?}");
        }
    }
}
