//! `sternpost history --follow`: prints each new change.
//!
//! It polls the History service. A watch would lack the times, and would end at each compaction that it lags behind.

use std::time::Duration;

use rpc_wire::status;
use tokio::time::sleep;
use tools_undo::{ClientError, pb};

use super::HistoryRun;
use crate::client::{self, Resumption};
use crate::console;
use crate::error::{CommandError, note};

const PAUSE: Duration = Duration::from_millis(250);
/// Up to this many new revisions, the server reads the changes of all keys in place of the selection's whole index.
const IN_ORDER_REVISIONS_MAX: i64 = 100_000;

/// Prints the changes after a revision until the process is ended. `day` is the date of the last line.
pub(super) async fn follow(
    mut inquiry: HistoryRun<'_>,
    behind: i64,
    mut day: Option<String>,
) -> Result<(), CommandError> {
    let mut position = Resumption::at(behind + 1);
    loop {
        match print_news(&mut inquiry, &mut position, &mut day).await {
            Ok(()) => {
                inquiry.client.record_success();
                sleep(PAUSE).await;
            }
            Err(error) => match oldest_retained_in(&error) {
                Some(oldest) => {
                    note(format_args!("revisions {} to {} are no longer kept", position.revision(), oldest - 1));
                    position.complete((oldest - 1).max(position.revision()));
                }
                None => position.resume(inquiry.client, error).await?,
            },
        }
    }
}

/// The oldest retained revision, if the read was refused because it began below it.
fn oldest_retained_in(error: &CommandError) -> Option<i64> {
    let CommandError::Call(ClientError::Refused(refusal)) = error else { return None };
    Some(status::oldest_retained_in(refusal)?.revision)
}

async fn print_news(
    inquiry: &mut HistoryRun<'_>,
    position: &mut Resumption,
    day: &mut Option<String>,
) -> Result<(), CommandError> {
    let resolved = client::promptly(inquiry.client.resolve(pb::ResolveRequest::default())).await?;
    inquiry.client.identify().await?;
    let now = resolved.now.unwrap_or_default().revision;
    let from = position.revision();
    if now < from - 1 {
        return Err(CommandError::WentBack { seen: from - 1, now });
    }
    if now < from {
        return Ok(());
    }

    let request =
        pb::VersionsRequest { in_order: now - from < IN_ORDER_REVISIONS_MAX, ..inquiry.versions_request(from, now) };
    let begun = inquiry.client.versions(request).await;
    inquiry.client.identify().await?;
    let mut versions = begun?;
    while let Some(change) = versions.next().await? {
        // The position moves only after the last call that can fail.
        let revision = change.moment.unwrap_or_default().revision;
        let story = inquiry.listed_story(change).await?;
        if position.is_new(revision)
            && let Some(story) = story
        {
            inquiry.print_story(&story, day)?;
            console::flush()?;
        }
    }
    position.complete(now);
    Ok(())
}
