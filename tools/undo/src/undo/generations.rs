//! Raises a restored object's `metadata.generation` if clients may have seen a higher one since the restored version.

use std::collections::HashMap;

use bytes::Bytes;
use objects::keys::NAMESPACES;
use objects::{ObjectEdit, active_namespace, edited, escaped_line};

use super::key_action::KeyAction;
use crate::client::changes_request;
use crate::history::batch_entry::folder;
use crate::history::facts::ObjectFacts;
use crate::{ApiClient, ClientError, KubeRegistry, UndoScope, pb};

/// Raises `highest_generation` in each action that restores a deleted or terminating object, to the highest
/// `metadata.generation` that its key has had since the restored version. `actions` must be in key order.
pub(super) async fn find_highest(
    client: &ApiClient,
    scope: &UndoScope,
    actions: &mut [KeyAction],
) -> Result<(), ClientError> {
    let has_generation = |action: &&mut KeyAction| action.revives.is_some() && action.highest_generation > 0;
    let mut actions: Vec<&mut KeyAction> = actions.iter_mut().filter(has_generation).collect();
    for of_one_type in actions.chunk_by_mut(|one, next| folder(&one.key) == folder(&next.key)) {
        let keys: Vec<Bytes> = of_one_type.iter().map(|action| action.key.clone()).collect();
        let since = of_one_type.iter().map(|action| action.as_of).min().unwrap_or(scope.to);
        let later = highest_since(client, scope, &keys, since).await?;
        for action in of_one_type {
            action.highest_generation = action.highest_generation.max(later.get(&action.key).copied().unwrap_or(0));
        }
    }
    Ok(())
}

/// Returns the highest `metadata.generation` that each of the sorted `keys` was written with after the revision
/// `since`, or 0 for a key without such a write. One request covers all keys.
async fn highest_since(
    client: &ApiClient,
    scope: &UndoScope,
    keys: &[Bytes],
    since: i64,
) -> Result<HashMap<Bytes, i64>, ClientError> {
    let mut highest: HashMap<Bytes, i64> = keys.iter().map(|key| (key.clone(), 0)).collect();
    let Some((first, last)) = keys.first().zip(keys.last()) else { return Ok(highest) };
    let range_end = if first == last { Bytes::new() } else { [last.as_ref(), &[0_u8][..]].concat().into() };
    let keys = pb::Keys { key: first.clone(), range_end, ..Default::default() };
    let mut versions = client
        .versions(pb::VersionsRequest { in_order: false, ..changes_request(&keys, since + 1, scope.now) })
        .await?;
    while let Some(change) = versions.next().await? {
        if let Some((highest, version)) = highest.get_mut(&change.key).zip(change.after) {
            *highest = ObjectFacts::of(&version.value).generation.max(*highest);
        }
    }
    Ok(highest)
}

/// True if `revived` must edit the restored value, to raise its generation or to remove its `deletionTimestamp`. Such
/// an edit may fail.
pub(super) fn needs_edit(action: &KeyAction) -> bool {
    action.revives.is_some() && (action.highest_generation > action.facts.generation || action.facts.is_terminating)
}

/// Returns `value` as it must be restored: without the marks of a terminating object, and with a generation above
/// `action.highest_generation` if a later version had a higher generation than `value`.
pub(super) fn revived(registry: &KubeRegistry, action: &KeyAction, value: Bytes) -> Result<Bytes, ClientError> {
    if !needs_edit(action) {
        return Ok(value);
    }

    let highest = action.highest_generation;
    let generation = (highest > action.facts.generation).then_some(highest.saturating_add(1));
    let value = edited(&value, ObjectEdit { generation, living: None })
        .ok_or_else(|| format!("{} cannot be edited", escaped_line(&action.key)))?;
    // The namespace is restored from a terminating version, because the version before its deletion is not kept. Reset
    // its phase, because a `Terminating` namespace admits no new objects.
    if action.facts.is_terminating && registry.folder(&action.key) == NAMESPACES {
        return Ok(active_namespace(&value).unwrap_or(value).into());
    }
    Ok(value.into())
}
