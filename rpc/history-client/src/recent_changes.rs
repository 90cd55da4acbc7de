//! Finds the keys that changed last, without reading a value.

use std::collections::HashSet;

use bytes::Bytes;

use super::key_place::KeyPlace;
use super::{ApiClient, KeySelection, PastError, pb};

/// The search goes back at most this many revisions, and ends after this many changes. Most are those of leases.
const REVISIONS_MAX: i64 = 20_000;
const CHANGES_MAX: u64 = 20_000;

/// The newest change of a key.
#[derive(Clone, Debug)]
pub struct RecentChange {
    pub key: Bytes,
    pub moment: pb::Moment,
    /// `created`, `changed` or `deleted`.
    pub verb: &'static str,
    pub place: KeyPlace,
}

/// At most `limit` keys, newest first, without events and leases.
pub async fn recent_changes(
    client: &ApiClient,
    selection: &KeySelection,
    limit: usize,
) -> Result<Vec<RecentChange>, PastError> {
    let resolved = client.resolve(pb::ResolveRequest::default()).await?;
    let now = resolved.now.unwrap_or_default().revision;
    let request = pb::VersionsRequest {
        keys: Some(selection.keys.clone()),
        from: (now - REVISIONS_MAX).max(resolved.floor.unwrap_or_default().revision),
        upto: now,
        limit: CHANGES_MAX,
        newest_first: true,
        keys_only: true,
        in_order: true,
        ..Default::default()
    };
    let mut versions = client.versions(request).await?;
    let mut seen = HashSet::new();
    let mut found = Vec::new();
    while found.len() < limit
        && let Some(pb::Change { key, after, moment, .. }) = versions.next().await?
    {
        if selection.has(&key) && !selection.is_ephemeral(&key) && seen.insert(key.clone()) {
            let verb = after.map_or("deleted", |after| if after.version == 1 { "created" } else { "changed" });
            let place = KeyPlace::of(&selection.registry, &key);
            found.push(RecentChange { key, moment: moment.unwrap_or_default(), verb, place });
        }
    }
    Ok(found)
}
