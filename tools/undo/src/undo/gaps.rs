//! Finds the gaps in the history: selected keys and key prefixes that lack versions from the period to undo.
//!
//! Nothing records what a gap has lost. So the undo counts as incomplete, even if no key in the gap has changed.

use bytes::Bytes;

use super::left_out::LossReason;
use crate::client::if_permitted;
use crate::{ApiClient, ClientError, KeySelection, UndoScope, pb};

/// Returns the gaps in the history of `selection` that end above `revision`. A compaction may have dropped only the
/// versions of non-Kubernetes keys. That gap is omitted if `selection` has only Kubernetes objects.
pub(super) async fn above(
    client: &ApiClient,
    selection: &KeySelection,
    revision: i64,
) -> Result<Vec<pb::Gap>, ClientError> {
    let keys = Some(selection.keys.clone());
    let resolved = if_permitted(client.resolve(pb::ResolveRequest { keys, ..Default::default() }).await)?;
    let gaps = resolved.unwrap_or_default().gaps;
    let mut gaps = Vec::from_iter(selection.notable_gaps(&gaps, revision).cloned());
    gaps.retain(|gap| !(gap.is_of_other_keys && selection.has_only_objects()));
    Ok(gaps)
}

pub(super) fn loss(gap: &pb::Gap) -> (Bytes, LossReason) {
    (gap.key.clone(), LossReason::Gap(gap.begins))
}

/// Returns the gaps that may hide a deletion after the revision `since`. Three kinds of gap are skipped:
///
/// - The gap that a compaction has left for non-Kubernetes keys, because `--since` begins where their history does.
/// - A gap that lacks only overwritten versions, and still has each deletion with the deleted value.
/// - The gap of a single key that exists now, because that key needs no old value.
pub(super) async fn of_deletions(
    client: &ApiClient,
    selection: &KeySelection,
    since: i64,
) -> Result<Vec<(Bytes, LossReason)>, ClientError> {
    let mut lost = Vec::new();
    for gap in above(client, selection, since).await? {
        let exists = gap.is_single_key && client.get(gap.key.clone(), 0).await?.is_some();
        if !(gap.is_of_other_keys || gap.keeps_deletions || exists) {
            lost.push(loss(&gap));
        }
    }
    Ok(lost)
}

/// Returns the gaps that affect an undo to the revision `scope.to`. There are none if a backup covers that revision.
pub(super) async fn of_moment(
    client: &ApiClient,
    scope: &UndoScope,
    selection: &KeySelection,
) -> Result<Vec<pb::Gap>, ClientError> {
    if client.backup_end.is_some_and(|end| scope.to <= end) {
        return Ok(Vec::new());
    }
    above(client, selection, scope.to).await
}
