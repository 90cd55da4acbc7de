//! Finds the generations that clients may have seen of the objects that an undo brings back.

use std::collections::HashMap;

use bytes::Bytes;
use objects::{ObjectEdit, active_namespace, edited, escaped_line};
use rpc_state::registry::NAMESPACES;

use super::key_action::KeyAction;
use crate::history::facts::ObjectFacts;
use crate::{ApiClient, ClientError, UndoKind, UndoScope, pb};

/// Prepares the values of deleted and terminating objects, which are in key order.
/// An object loses the marks of its deletion, and its generation goes above every later one.
pub(super) async fn revive(
    client: &ApiClient,
    scope: &UndoScope,
    actions: &mut [KeyAction],
) -> Result<(), ClientError> {
    let needs_edit =
        |action: &KeyAction| action.revives.is_some() && (action.highest_generation > 0 || action.facts.is_terminating);
    let mut actions: Vec<&mut KeyAction> = actions.iter_mut().filter(|action| needs_edit(action)).collect();
    let registry = &scope.selection.registry;
    for of_one_type in actions.chunk_by_mut(|one, next| registry.folder(&one.key) == registry.folder(&next.key)) {
        let keys: Vec<Bytes> = of_one_type.iter().map(|action| action.key.clone()).collect();
        let later = match scope.kind {
            UndoKind::Moment | UndoKind::Changes => highest_since(client, scope, &keys).await?,
            // No version is later than the last one.
            UndoKind::Deletions => HashMap::new(),
        };
        for action in of_one_type {
            let highest = later.get(&action.key).copied().unwrap_or(0);
            revive_one(action, highest)?;
            // No earlier version is kept, and an apiserver admits no object to a namespace in the phase Terminating.
            if action.facts.is_terminating
                && registry.folder(&action.key) == NAMESPACES
                && let Some(active) = action.value.as_deref().and_then(active_namespace)
            {
                action.value = Some(active.into());
            }
        }
    }
    Ok(())
}

/// The highest generation of each key after `scope.to`, from one stream.
async fn highest_since(
    client: &ApiClient,
    scope: &UndoScope,
    keys: &[Bytes],
) -> Result<HashMap<Bytes, i64>, ClientError> {
    let mut highest: HashMap<Bytes, i64> = keys.iter().map(|key| (key.clone(), 0)).collect();
    let Some((first, last)) = keys.first().zip(keys.last()) else { return Ok(highest) };
    let range_end = if first == last { Bytes::new() } else { [last.as_ref(), &[0_u8][..]].concat().into() };
    let keys = Some(pb::Keys { key: first.clone(), range_end, ..scope.selection.keys.clone() });
    let request =
        pb::VersionsRequest { keys, from: scope.to + 1, upto: scope.now, marks_corrupt: true, ..Default::default() };
    let mut versions = client.versions(request).await?;
    while let Some(change) = versions.next().await? {
        if let Some((highest, version)) = highest.get_mut(&change.key).zip(change.after) {
            *highest = ObjectFacts::of(&version.value).generation.max(*highest);
        }
    }
    Ok(highest)
}

fn revive_one(action: &mut KeyAction, later: i64) -> Result<(), ClientError> {
    let Some(value) = action.value.as_ref().filter(|_| action.facts.is_object) else { return Ok(()) };
    let highest = later.max(action.highest_generation);
    let generation = (highest > action.facts.generation).then_some(highest.saturating_add(1));

    if generation.is_some() || action.facts.is_terminating {
        let edit = ObjectEdit { generation, living: None };
        action.value =
            Some(edited(value, edit).ok_or_else(|| format!("{} cannot be edited", escaped_line(&action.key)))?.into());
    }
    Ok(())
}
