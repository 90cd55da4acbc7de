//! Raises a store's revision before a Kubernetes cluster is loaded into it.
//!
//! Controllers and kubelets continue their watches at the last revision that they saw. In a store with lower revisions
//! they would get no event, and no error either.

use std::time::Duration;

use rpc_wire::status;
use storage::{Revision, RevisionBump};
use tonic::Status;
use tools_undo::pb;

use crate::backup::{now_ms, span};
use crate::client::Client;
use crate::error::{CommandError, note};

/// Every cluster has this key below its prefix.
pub(super) const SYSTEM_NAMESPACE: &[u8] = b"/namespaces/kube-system";
/// For a file without a revision, the store is asked to pass its own by more than other clients write meanwhile.
const UNKNOWN_LEAD: i64 = 1_000_000;
/// A store that was just restored or raised is ahead of the next possible bump for up to 48 s.
const CLOCK_WAIT_MS_MAX: u64 = 60_000;
/// The server's clock may run a little slower than this machine's.
const CLOCK_MARGIN: Duration = Duration::from_millis(200);

/// Why the revision stays.
#[derive(Debug, thiserror::Error)]
pub(super) enum BumpRefusal {
    #[error("only the role root may raise it, so load as root")]
    Denied,
    #[error(
        "etcd and Sternpost up to 0.8.0 cannot raise it while they run, so restore the store from its own snapshot with \
         --bump-revision {0} --mark-compacted"
    )]
    Unsupported(i64),
    #[error("the member {0:x} is down, and 0.9.0 needs all members for that, so start it")]
    Member(u64),
    #[error("no store reaches the file's revision, so correct it")]
    TooHigh,
    #[error(
        "that is {0} ahead of the clock, so a restore of this store's earlier snapshots would fall below what all its \
         clients have seen; load it into a store of its own with --force-bump, or give that flag here and retire those snapshots"
    )]
    AheadOfClock(String),
    #[error("it was not raised ({0}), so try again")]
    Failed(CommandError),
}

/// Raises the revision above `seen`. Only `force` lets it pass the clock.
pub(super) async fn raise_above(client: &Client, seen: i64, force: bool) -> Result<(), BumpRefusal> {
    let mut reply = request(client, seen, force).await?;
    if !force && (1..=CLOCK_WAIT_MS_MAX).contains(&reply.ahead_ms) {
        note(format_args!("waiting {} until the clock allows the file's revision", span(reply.ahead_ms)));
        tokio::time::sleep(Duration::from_millis(reply.ahead_ms) + CLOCK_MARGIN).await;
        reply = request(client, seen, force).await?;
    }
    conclude(&reply, seen)
}

/// Refuses for a dry run what `raise_above` would refuse for its time. It goes by this machine's clock.
pub(super) fn check_clock(seen: i64) -> Result<(), BumpRefusal> {
    let Err(ahead) = RevisionBump::behind_clock(Revision(seen), now_ms()) else { return Ok(()) };
    match ahead.as_millis().try_into().unwrap_or(u64::MAX) {
        ..=CLOCK_WAIT_MS_MAX => Ok(()),
        ahead_ms => Err(BumpRefusal::AheadOfClock(span(ahead_ms))),
    }
}

async fn request(client: &Client, seen: i64, force: bool) -> Result<pb::BumpResponse, BumpRefusal> {
    let refused = |refusal: Status| {
        if status::denies_permission(&refusal) {
            BumpRefusal::Denied
        } else if status::http_status(&refusal) == http::StatusCode::NOT_IMPLEMENTED {
            BumpRefusal::Unsupported(seen)
        } else {
            BumpRefusal::Failed(client.explain(refusal))
        }
    };
    client.ask("/sternpost.v1.History/Bump", pb::BumpRequest { seen, force }).await.map_err(refused)
}

fn conclude(reply: &pb::BumpResponse, seen: i64) -> Result<(), BumpRefusal> {
    if let Some(member) = reply.unready_members.first() {
        return Err(BumpRefusal::Member(*member));
    }
    if reply.revision <= seen {
        return Err(if reply.ahead_ms > 0 {
            BumpRefusal::AheadOfClock(span(reply.ahead_ms))
        } else {
            BumpRefusal::TooHigh
        });
    }
    note(format_args!("raised the store's revision to {}, for the cluster's running clients", reply.revision));
    if reply.ahead_ms > 0 {
        note("the store is now ahead of the clock: take a new snapshot, and retire the older ones");
    }
    Ok(())
}

/// The same for a file that names no revision. Such a file is loaded in any case.
pub(super) async fn raise_blindly(client: &Client, current: i64) {
    let seen = current.saturating_add(UNKNOWN_LEAD);
    if request(client, seen, false).await.and_then(|reply| conclude(&reply, seen)).is_err() {
        note(
            "the file names no revision, and the store's was not raised: restart the cluster's controllers and kubelets",
        );
    }
}
