//! Raises a store's revision before a Kubernetes cluster is loaded into it.
//!
//! Controllers and kubelets continue their watches at the last revision that they saw. In a store with lower revisions
//! they would get no event, and no error either.

use rpc_wire::status;
use tonic::Status;
use tools_history_client::pb;

use crate::client::Client;
use crate::error::{CommandError, note};

/// Every cluster has this key below its prefix.
pub(super) const SYSTEM_NAMESPACE: &[u8] = b"/namespaces/kube-system";
/// For a file without a revision, the store is asked to pass its own by more than other clients write meanwhile.
const UNKNOWN_LEAD: i64 = 1_000_000;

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
    #[error("the member {0:x} is down or runs an earlier release, so start or upgrade it")]
    Member(u64),
    #[error("no store reaches the file's revision, so correct it")]
    TooHigh,
    #[error("it was not raised ({0}), so try again")]
    Failed(CommandError),
}

/// Raises the revision above `seen`.
pub(super) async fn raise_above(client: &Client, seen: i64) -> Result<(), BumpRefusal> {
    let refused = |refusal: Status| {
        if status::denies_permission(&refusal) {
            BumpRefusal::Denied
        } else if status::http_status(&refusal) == http::StatusCode::NOT_IMPLEMENTED {
            BumpRefusal::Unsupported(seen)
        } else {
            BumpRefusal::Failed(client.explain(refusal))
        }
    };
    let reply: pb::BumpResponse =
        client.ask("/sternpost.v1.History/Bump", pb::BumpRequest { seen }).await.map_err(refused)?;

    if let Some(member) = reply.unready_members.first() {
        return Err(BumpRefusal::Member(*member));
    }
    if reply.revision <= seen {
        return Err(BumpRefusal::TooHigh);
    }
    note(format_args!("raised the store's revision to {}, for the cluster's running clients", reply.revision));
    Ok(())
}

/// The same for a file that names no revision. Such a file is loaded in any case.
pub(super) async fn raise_blindly(client: &Client, current: i64) {
    if raise_above(client, current.saturating_add(UNKNOWN_LEAD)).await.is_err() {
        note(
            "the file names no revision, and the store's was not raised: restart the cluster's controllers and kubelets",
        );
    }
}
