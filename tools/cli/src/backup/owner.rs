//! Finds out whose backup a prefix has: whether its owner is clear, and is the server whose past it is to show.

use std::collections::BTreeSet;
use std::time::Duration;

use backup::{BackupError, Bucket, Catalog, OwnerFault, TimelineId};
use rpc_wire::pb::etcdserverpb::{MemberListRequest, MemberListResponse};
use tools_undo::ApiClient;

/// A running owner answers another store's question within this time.
const ANSWER_WAIT: Duration = Duration::from_secs(3);

/// As `Catalog::owner_fault`, but gives the owner time to answer an open question. Errors: `Bucket`.
pub(super) fn lasting_fault(bucket: &Bucket, catalog: &Catalog) -> Result<Option<OwnerFault>, BackupError> {
    let fault = catalog.owner_fault();
    if let Some(OwnerFault::Applicant(_)) = fault {
        std::thread::sleep(ANSWER_WAIT);
        if bucket.claims()?.since(&catalog.claims).next().is_some() {
            return Ok(None);
        }
    }
    Ok(fault)
}

/// The id of the server's cluster in hex; `None` if the server does not tell it.
pub(super) async fn cluster_of(live: &ApiClient) -> Option<String> {
    let reply: MemberListResponse =
        live.call("/etcdserverpb.Cluster/MemberList", MemberListRequest::default()).await.ok()?;
    Some(format!("{:x}", reply.header?.cluster_id))
}

/// The cluster that wrote a timeline, unless the timeline or one that descends from it is of `cluster`. Errors:
/// `Bucket`.
pub(super) fn foreign_cluster(
    bucket: &Bucket,
    catalog: &Catalog,
    timeline: TimelineId,
    cluster: &str,
) -> Result<Option<String>, BackupError> {
    let Some((owner, _)) = bucket.origin_of(timeline)?.filter(|(owner, _)| owner != cluster) else { return Ok(None) };
    let mut family = BTreeSet::from([timeline]);
    // A timeline sorts after its parent.
    for later in catalog.timelines().filter(|later| later.id > timeline) {
        if let Some((writer, Some(parent))) = bucket.origin_of(later.id)?
            && family.contains(&parent.timeline)
        {
            if writer == cluster {
                return Ok(None);
            }
            family.insert(later.id);
        }
    }
    Ok(Some(owner))
}
