//! Finds out whether a backup is that of the server whose past it is to show.

use std::collections::BTreeSet;

use archive::{ArchiveError, Bucket, Catalog, TimelineId};
use rpc_wire::pb::etcdserverpb::{MemberListRequest, MemberListResponse};
use tools_history_client::ApiClient;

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
) -> Result<Option<String>, ArchiveError> {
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
