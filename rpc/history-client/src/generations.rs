//! Finds the generations that clients may have seen of the objects that an undo brings back.

use std::collections::HashMap;

use bytes::Bytes;
use objects::{ObjectEdit, active_namespace, edited, escaped_line};
use rpc_node::registry::NAMESPACES;

use super::relations::ObjectFacts;
use super::steps::UndoStep;
use super::{PastClient, PastError, UndoKind, UndoScope, pb};

/// Prepares the values of deleted and terminating objects, which are in key order.
/// An object that was terminating already comes back as it was before that. Its generation goes above every later one.
pub(super) async fn revive(client: &PastClient, scope: &UndoScope, steps: &mut [UndoStep]) -> Result<(), PastError> {
    let needs_edit =
        |step: &UndoStep| step.revives.is_some() && (step.facts.generation > 0 || step.facts.is_terminating);
    let mut steps: Vec<&mut UndoStep> = steps.iter_mut().filter(|step| needs_edit(step)).collect();
    let registry = &scope.selection.registry;
    for of_one_type in steps.chunk_by_mut(|one, next| registry.folder(&one.key) == registry.folder(&next.key)) {
        let keys: Vec<Bytes> = of_one_type.iter().map(|step| step.key.clone()).collect();
        let later = match scope.kind {
            UndoKind::Moment => highest_since(client, scope, &keys).await?,
            // No version is later than the last one.
            UndoKind::Deletions => HashMap::new(),
        };
        for step in of_one_type {
            let highest = later.get(&step.key).copied().unwrap_or(0);
            revive_one(client, step, highest).await?;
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
    client: &PastClient,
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

async fn revive_one(client: &PastClient, step: &mut UndoStep, later: i64) -> Result<(), PastError> {
    let Some(mut value) = step.value.clone() else { return Ok(()) };
    let mut generation = step.facts.generation;
    let mut highest = later.max(generation);
    let was_terminating = step.facts.is_terminating;
    if was_terminating {
        let mut versions = client.back_from(step.key.clone(), step.as_of);
        while let Some(version) = versions.next().await?.and_then(|change| change.after) {
            let seen = ObjectFacts::of(&version.value);
            highest = highest.max(seen.generation);
            if Some(version.create_revision) == step.revives && seen.is_object && !seen.is_terminating {
                value = version.value;
                generation = seen.generation;
                step.facts = seen;
                break;
            }
        }
    }
    if highest > generation || was_terminating {
        let edit = ObjectEdit { generation: (highest > generation).then_some(highest.saturating_add(1)), living: None };
        step.value =
            Some(edited(&value, edit).ok_or_else(|| format!("{} cannot be edited", escaped_line(&step.key)))?.into());
    }
    Ok(())
}
