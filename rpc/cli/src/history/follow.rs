//! `sternpost history --follow`: prints each new change.
//!
//! It asks the history again and again. A watch would lack the times, and would end at each compaction that it lags behind.

use std::time::Duration;

use rpc_history_client::{PastError, pb};
use rpc_wire::pb::etcdserverpb::{MemberListRequest, MemberListResponse};
use rpc_wire::status;
use tokio::time::{sleep, timeout};

use super::Inquiry;
use crate::keys::KeyError;
use crate::outage::Outage;

const PAUSE: Duration = Duration::from_millis(250);
/// A server that does not tell its revision within this time counts as gone.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Up to this many new revisions, the server reads the changes of all keys in place of the selection's whole index.
const IN_ORDER_REVISIONS_MAX: i64 = 100_000;

/// How far the changes are printed. A broken answer may end within a revision.
struct Bookmark {
    revision: i64,
    /// The changes of that revision that are printed.
    printed: usize,
}

/// Prints the changes behind a revision until the process is ended. `day` is the date of the last line.
pub(super) async fn follow(mut inquiry: Inquiry<'_>, behind: i64, mut day: Option<String>) -> Result<(), PastError> {
    let mut bookmark = Bookmark { revision: behind + 1, printed: 0 };
    let mut outage = Outage::default();
    let cluster = cluster_id(&inquiry).await?;
    loop {
        let checked = if outage.is_on() { check_cluster(&inquiry, cluster).await } else { Ok(()) };
        let printed = match checked {
            Ok(()) => print_news(&inquiry, &mut bookmark, &mut day).await,
            failed => failed,
        };

        match printed {
            Ok(()) if outage.end() => eprintln!("sternpost: connected again"),
            Ok(()) => sleep(PAUSE).await,
            Err(PastError::Refused(refusal)) if status::floor_in(&refusal).is_some() => {
                let floor = status::floor_in(&refusal).unwrap_or_default().revision;
                eprintln!("sternpost: revisions {} to {} are no longer kept", bookmark.revision, floor - 1);
                bookmark = Bookmark { revision: floor.max(bookmark.revision + 1), printed: 0 };
            }
            Err(error) if Outage::may_pass(&error) => {
                let why = inquiry.endpoint.explain(error);
                if !outage.is_on() {
                    eprintln!("sternpost: {why}; trying again");
                }
                let (client, endpoint) = outage.reconnect(inquiry.matches, why).await?;
                inquiry.client = client;
                *inquiry.endpoint = endpoint;
            }
            Err(error) => return Err(error),
        }
    }
}

async fn cluster_id(inquiry: &Inquiry<'_>) -> Result<u64, PastError> {
    let call = inquiry.client.call("/etcdserverpb.Cluster/MemberList", MemberListRequest::default());
    let members: MemberListResponse =
        timeout(ANSWER_TIMEOUT, call).await.map_err(|_| status::no_answer(ANSWER_TIMEOUT))??;
    Ok(members.header.map_or(0, |header| header.cluster_id))
}

/// Fails if a reconnection has reached another cluster, whose revisions do not continue ours.
async fn check_cluster(inquiry: &Inquiry<'_>, first: u64) -> Result<(), PastError> {
    match cluster_id(inquiry).await? {
        now if now == first => Ok(()),
        now => Err(KeyError::OtherCluster { first, now }.to_string().into()),
    }
}

async fn print_news(inquiry: &Inquiry<'_>, bookmark: &mut Bookmark, day: &mut Option<String>) -> Result<(), PastError> {
    let resolved = timeout(ANSWER_TIMEOUT, inquiry.client.resolve(pb::ResolveRequest::default())).await;
    let now = resolved.map_err(|_| status::no_answer(ANSWER_TIMEOUT))??.now.unwrap_or_default().revision;
    let from = bookmark.revision;
    if now < from - 1 {
        return Err(
            format!("the store went back from revision {} to {now}: it was restored or replaced", from - 1).into()
        );
    }
    if now < from {
        return Ok(());
    }
    let request =
        pb::VersionsRequest { in_order: now - from < IN_ORDER_REVISIONS_MAX, ..inquiry.versions_request(from, now) };
    let mut versions = inquiry.client.versions(request).await?;
    let mut repeated = bookmark.printed;
    while let Some(change) = versions.next().await? {
        let revision = change.moment.unwrap_or_default().revision;
        if revision > bookmark.revision {
            *bookmark = Bookmark { revision, printed: 0 };
        } else if repeated > 0 {
            repeated -= 1;
            continue;
        }
        if let Some(story) = inquiry.story(change) {
            inquiry.print_story(&story, day)?;
        }
        bookmark.printed += 1;
    }
    *bookmark = Bookmark { revision: now + 1, printed: 0 };
    Ok(())
}
