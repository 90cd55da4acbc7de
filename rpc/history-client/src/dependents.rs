//! Finds the objects outside the selection that were deleted with an owner that an undo brings back.

use std::collections::{HashMap, HashSet};

use rpc_wire::status;

use super::findings::{self, KeyFinding};
use super::plan::REPLACED;
use super::relations::{ObjectFacts, UndoAction, holds_data};
use super::scope::Dependents;
use super::selection::containing;
use super::{KeySelection, PastClient, PastError, UndoPlan, UndoScope, pb};

/// Adds steps or warnings.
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
    let nearby = KeySelection { keys: containing(registry, &common), registry: registry.clone(), container: None };
    let mut by_owner = match lost_objects(client, scope, &nearby, plan).await {
        Err(PastError::Refused(refusal)) if status::denies_permission(&refusal) => {
            let warning = "its dependents are not checked: that needs the right to read all objects";
            plan.warnings.push((scope.selection.keys.key.clone(), warning.to_owned()));
            return Ok(());
        }
        found => found?,
    };

    let mut seen = HashSet::new();
    let mut containers = Vec::new();
    while let Some(owner) = owners.pop() {
        for LostObject { change, uid, is_replaced } in by_owner.remove(&owner).unwrap_or_default() {
            if !seen.insert(change.key.clone()) {
                continue;
            }
            owners.extend((!is_replaced).then_some(uid));
            let contents = KeySelection::key(registry.clone(), change.key.clone()).with_contents();
            let is_container = !contents.is_one_key();
            let warning = match (is_replaced, scope.dependents) {
                (true, _) => REPLACED,
                (false, Dependents::Restore) => {
                    containers.extend(is_container.then_some(contents));
                    plan.add(scope, change);
                    continue;
                }
                (false, _) => "its owner comes back without it: undo this key too, or name the owner as TYPE/NAME",
            };
            if is_container || holds_data(registry.folder(&change.key)) {
                plan.warnings.push((change.key, warning.to_owned()));
            }
        }
    }

    // The objects in a namespace or of a definition do not name it as their owner.
    let missing_only = UndoScope { changed: false, delete_new: false, ..scope.clone() };
    let spared = (plan.spared_changed, plan.spared_new);
    for contents in containers {
        findings::each(client, &missing_only, &contents, |finding| {
            if !scope.selection.covers(finding.key()) && seen.insert(finding.key().clone()) {
                plan.add_finding(&missing_only, finding);
            }
        })
        .await?;
    }
    (plan.spared_changed, plan.spared_new) = spared;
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

/// The lost objects outside the selection, by the uids of their owners. Warns of data whose owners cannot be read.
async fn lost_objects(
    client: &PastClient,
    scope: &UndoScope,
    nearby: &KeySelection,
    plan: &mut UndoPlan,
) -> Result<HashMap<String, Vec<LostObject>>, PastError> {
    let mut by_owner = HashMap::<String, Vec<LostObject>>::new();
    findings::each(client, scope, nearby, |finding| match finding {
        _ if scope.selection.covers(finding.key()) => {}
        KeyFinding::Change(change) => add_if_lost(&mut by_owner, scope, *change),
        KeyFinding::Lost(key, why) if holds_data(nearby.registry.folder(&key)) => {
            plan.warnings.push((key, format!("it may be a dependent, but {why}")));
        }
        _ => {}
    })
    .await?;
    Ok(by_owner)
}

fn add_if_lost(by_owner: &mut HashMap<String, Vec<LostObject>>, scope: &UndoScope, change: pb::Change) {
    let Some(before) = &change.before else { return };
    let old = ObjectFacts::of(&before.value);
    let folder = scope.selection.registry.folder(&change.key);
    if old.owners.is_empty() || old.why_left_out(folder, UndoAction::Revive).is_some() {
        return;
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
