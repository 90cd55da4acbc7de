//! Finds the objects outside the selection that were deleted with an owner that an undo brings back.

use std::collections::{HashMap, HashSet};

use super::relations::{ObjectFacts, UndoAction, holds_data};
use super::{PastClient, PastError, UndoPlan, UndoScope, pb};
use crate::wire::status;

/// What an undo does about them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dependents {
    Restore,
    /// Warns of those that hold data.
    Warn,
    /// Does not look for them, which reads a whole namespace.
    Unchecked,
}

/// Adds steps or warnings, and leaves the steps in key order.
pub(super) async fn add(client: &PastClient, scope: &UndoScope, plan: &mut UndoPlan) -> Result<(), PastError> {
    let registry = &scope.selection.registry;
    let mut owners = Vec::new();
    let mut namespaces = HashSet::new();
    for step in plan.steps.iter().filter(|step| step.revives.is_some() && !step.uid.is_empty()) {
        if let Some(object) = registry.parse(&step.key) {
            owners.push(step.uid.clone());
            namespaces.insert(object.namespace);
        }
    }
    if owners.is_empty() || scope.dependents == Dependents::Unchecked || scope.selection.has_all_dependents() {
        return Ok(());
    }
    // An owner in a namespace has dependents only there.
    let common = match Vec::from_iter(namespaces).as_slice() {
        [Some(namespace)] => format!("/{namespace}/"),
        _ => String::new(),
    };
    let mut by_owner = match lost_objects(client, scope, &registry.containing(&common)).await {
        Err(PastError::Refused(refusal)) if status::denies_permission(&refusal) => {
            let warning = "its dependents are not checked: that needs the right to read all objects";
            plan.warnings.push((scope.selection.keys.key.clone(), warning.to_owned()));
            return Ok(());
        }
        found => found?,
    };
    let mut seen = HashSet::new();
    while let Some(owner) = owners.pop() {
        for LostObject { change, uid, is_replaced } in by_owner.remove(&owner).unwrap_or_default() {
            if !seen.insert(change.key.clone()) {
                continue;
            }
            owners.extend((!is_replaced).then_some(uid));
            let warning = match (is_replaced, scope.dependents) {
                (true, _) => "it was deleted and made anew; the new one stays",
                (false, Dependents::Restore) => {
                    plan.add(scope, change);
                    continue;
                }
                (false, _) => "its owner comes back without it: undo this key too, or name the owner as TYPE/NAME",
            };
            if holds_data(registry.folder(&change.key)) {
                plan.warnings.push((change.key, warning.to_owned()));
            }
        }
    }
    plan.steps.sort_by(|one, other| one.key.cmp(&other.key));
    Ok(())
}

/// An object that is deleted or terminating, and that no controller makes again without loss.
#[derive(Clone)]
struct LostObject {
    change: pb::Change,
    uid: String,
    /// Another object has its key now.
    is_replaced: bool,
}

/// The lost objects outside the selection, by the uids of their owners.
async fn lost_objects(
    client: &PastClient,
    scope: &UndoScope,
    keys: &pb::Keys,
) -> Result<HashMap<String, Vec<LostObject>>, PastError> {
    let mut by_owner = HashMap::<String, Vec<LostObject>>::new();
    let mut differences = client.differences(keys, scope.to, scope.now).await?;
    while let Some(change) = differences.next().await? {
        let Some(before) = change.before.as_ref().filter(|_| !scope.selection.covers(&change.key)) else { continue };
        let old = ObjectFacts::of(&before.value);
        let folder = scope.selection.registry.folder(&change.key);
        if old.owners.is_empty() || old.why_left_out(folder, UndoAction::Revive).is_some() {
            continue;
        }
        let new = change.after.as_ref().map(|kv| ObjectFacts::of(&kv.value));
        let is_replaced = new.as_ref().is_some_and(|new| new.uid != old.uid);
        if is_replaced || new.is_none_or(|new| new.is_terminating) {
            let lost = LostObject { change, uid: old.uid.clone(), is_replaced };
            for owner in old.owner_uids() {
                by_owner.entry(owner.to_owned()).or_default().push(lost.clone());
            }
        }
    }
    Ok(by_owner)
}
