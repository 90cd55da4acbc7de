//! Finds the generations that clients may have seen of the objects that an undo brings back.

use std::collections::HashMap;

use bytes::Bytes;
use objects::{ObjectEdit, active_namespace, edited, escaped_line};
use rpc_state::registry::NAMESPACES;

use super::key_action::UndoStep;
use super::relations::ObjectFacts;
use super::{ApiClient, PastError, UndoKind, UndoScope, pb};

/// Prepares the values of deleted and terminating objects, which are in key order.
/// An object loses the marks of its deletion, and its generation goes above every later one.
pub(super) async fn revive(client: &ApiClient, scope: &UndoScope, steps: &mut [UndoStep]) -> Result<(), PastError> {
    let needs_edit =
        |step: &UndoStep| step.revives.is_some() && (step.highest_generation > 0 || step.facts.is_terminating);
    let mut steps: Vec<&mut UndoStep> = steps.iter_mut().filter(|step| needs_edit(step)).collect();
    let registry = &scope.selection.registry;
    for of_one_type in steps.chunk_by_mut(|one, next| registry.folder(&one.key) == registry.folder(&next.key)) {
        let keys: Vec<Bytes> = of_one_type.iter().map(|step| step.key.clone()).collect();
        let later = match scope.kind {
            UndoKind::Moment | UndoKind::Changes => highest_since(client, scope, &keys).await?,
            // No version is later than the last one.
            UndoKind::Deletions => HashMap::new(),
        };
        for step in of_one_type {
            let highest = later.get(&step.key).copied().unwrap_or(0);
            revive_one(step, highest)?;
            // No earlier version is kept, and an apiserver admits no object to a namespace in the phase Terminating.
            if step.facts.is_terminating
                && registry.folder(&step.key) == NAMESPACES
                && let Some(active) = step.value.as_deref().and_then(active_namespace)
            {
                step.value = Some(active.into());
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
) -> Result<HashMap<Bytes, i64>, PastError> {
    let mut highest: HashMap<Bytes, i64> = keys.iter().map(|key| (key.clone(), 0)).collect();
    let Some((first, last)) = keys.first().zip(keys.last()) else { return Ok(highest) };
    let range_end = if first == last { Bytes::new() } else { [last.as_ref(), &[0_u8][..]].concat().into() };
    let keys = Some(pb::Keys { key: first.clone(), range_end, contains: scope.selection.keys.contains.clone() });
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

fn revive_one(step: &mut UndoStep, later: i64) -> Result<(), PastError> {
    let Some(value) = step.value.as_ref().filter(|_| step.facts.is_object) else { return Ok(()) };
    let highest = later.max(step.highest_generation);
    let generation = (highest > step.facts.generation).then_some(highest.saturating_add(1));

    if generation.is_some() || step.facts.is_terminating {
        let edit = ObjectEdit { generation, living: None };
        step.value =
            Some(edited(value, edit).ok_or_else(|| format!("{} cannot be edited", escaped_line(&step.key)))?.into());
    }
    Ok(())
}
