//! Leaves out objects whose namespace, CRD or owners are gone, and orders the other objects after their owners.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use tonic::Status;

use super::key_action::KeyAction;
use super::left_out::LeftOutReason;
use super::opaque::{OpaqueOwners, identify_owners};
use super::verdict::changed_fields;
use crate::client::if_permitted;
use crate::history::facts::{ObjectFacts, OwnerLink, contains_data};
use crate::history::selection::containing;
use crate::{ApiClient, ClientError, KubeRegistry, UndoPlan, UndoScope, pb};

/// Up to this many owners are read by their keys. For more, one scan of the cluster's keys finds them by name.
const LOOKUPS_MAX: usize = 32;

/// Leaves out objects whose namespace, CustomResourceDefinition or owners are gone and are not restored. Sorts the
/// others after their owners, because the garbage collector deletes an object that is written before its owner. `gone`
/// is the result of `gone_containers`, and `present` that of `living_owners`.
pub(super) fn leave_orphans_out(
    scope: &UndoScope,
    plan: &mut UndoPlan,
    gone: &HashSet<Bytes>,
    mut present: HashSet<String>,
) {
    let mut missing: HashSet<&Bytes> = gone.iter().collect();
    for action in &plan.actions {
        missing.remove(&action.key);
    }
    plan.leave_out(|action| {
        if action.deletes() || missing.is_empty() {
            return None;
        }
        let mut containers = scope.selection.containers_of(&action.key).into_iter();
        containers.find(|key| missing.contains(key)).map(LeftOutReason::ContainerGone)
    });

    let links = links_of(&plan.actions);
    identify_owners(&scope.selection.registry, &mut plan.actions, &links);
    let owners: HashSet<String> = links.into_iter().map(|(_, link)| link.uid).collect();
    let owners_among = |actions: &[KeyAction]| {
        let written = actions.iter().filter(|action| !action.deletes() && owners.contains(&action.uid));
        Vec::from_iter(written.map(|action| action.uid.clone()))
    };
    let lacks_owner = |action: &mut KeyAction| action.facts.owner_uids().any(|owner| !present.contains(owner));
    let mut waiting: Vec<KeyAction> = plan.actions.extract_if(.., lacks_owner).collect();
    present.extend(owners_among(&plan.actions));
    let mut dropped: HashSet<Bytes> = waiting.iter().map(|action| action.key.clone()).collect();

    // Each round appends to the plan the objects whose owners all exist or are in the plan already. If a round finds
    // none, the next round accepts objects with at least one such owner.
    let mut one_is_enough = false;
    loop {
        let is_ready = |action: &mut KeyAction| {
            let found = action.facts.owner_uids().filter(|owner| present.contains(*owner)).count();
            found == action.facts.owners.len() || (one_is_enough && found > 0)
        };
        let mut ready: Vec<KeyAction> = waiting.extract_if(.., is_ready).collect();
        if ready.is_empty() && one_is_enough {
            ready = take_mutual_owners(&mut waiting);
            if ready.is_empty() {
                // An object that the user has named is restored without its owners, so its dependents can follow.
                let is_named = |action: &KeyAction| action.revives.is_some() && scope.selection.names(&action.key);
                let Some(named) = waiting.iter().position(is_named) else { break };
                let settled = plan.actions.len();
                settle_orphan(scope, plan, waiting.remove(named));
                present.extend(plan.actions.iter().skip(settled).map(|action| action.uid.clone()));
                one_is_enough = false;
                continue;
            }
        }
        one_is_enough = ready.is_empty();
        present.extend(owners_among(&ready));
        plan.actions.extend(ready);
    }
    for orphan in waiting {
        settle_orphan(scope, plan, orphan);
    }
    for action in &plan.actions {
        dropped.remove(&action.key);
    }
    plan.warnings.retain(|(key, _)| !dropped.contains(key));
    for (key, why) in &plan.left_out {
        if contains_data(scope.selection.registry.folder(key))
            && matches!(why, LeftOutReason::OwnerGone(_) | LeftOutReason::Owned(_))
        {
            plan.warnings.push((
                key.clone(),
                format!("it is left out, and no controller brings its data back: {}", why.cause()),
            ));
        }
    }
}

/// Returns one pair of key and owner reference for each owner reference of each action.
pub(super) fn links_of(actions: &[KeyAction]) -> Vec<(Bytes, OwnerLink)> {
    let mut links = Vec::new();
    for action in actions {
        links.extend(action.facts.owners.iter().map(|link| (action.key.clone(), link.clone())));
    }
    links
}

/// Removes and returns the objects that own each other, directly or through others. In such a cycle, no order puts
/// every object after all its owners.
fn take_mutual_owners(waiting: &mut Vec<KeyAction>) -> Vec<KeyAction> {
    let mut candidates: Vec<&KeyAction> = waiting.iter().filter(|action| !action.deletes()).collect();
    // Drop each object that owns no candidate or has no owner among the candidates, until only the cycles are left.
    loop {
        let uids: HashSet<&str> = candidates.iter().map(|action| action.uid.as_str()).collect();
        let owners: HashSet<&str> = candidates.iter().flat_map(|action| action.facts.owner_uids()).collect();
        let before = candidates.len();
        candidates.retain(|action| {
            owners.contains(action.uid.as_str()) && action.facts.owner_uids().any(|owner| uids.contains(owner))
        });
        if candidates.len() == before {
            break;
        }
    }
    let keys: HashSet<Bytes> = candidates.iter().map(|action| action.key.clone()).collect();
    let mut mutual: Vec<KeyAction> = waiting.extract_if(.., |action| keys.contains(&action.key)).collect();
    // Keep two objects that own each other adjacent.
    mutual.sort_by_cached_key(|action| action.facts.owner_uids().fold(action.uid.as_str(), Ord::min).to_owned());
    mutual
}

/// Handles an action whose value names only missing owners, so that the garbage collector would delete the object. A
/// reverted object keeps its current owner references. A deleted object that the user has named is restored without
/// owner references. Any other is left out.
fn settle_orphan(scope: &UndoScope, plan: &mut UndoPlan, mut orphan: KeyAction) {
    let is_revert = orphan.replaces_object() && orphan.revives.is_none();
    // The plan keeps in memory the values of every revert that changes the owner references. This action's values are
    // not in memory, so it does not change those references and needs no edit.
    if is_revert && orphan.values.is_none() {
        return plan.actions.push(orphan);
    }
    if is_revert
        && let Some((old, living)) = orphan.value().zip(orphan.replaced())
        && let Some(value) = objects::with_owners_of(old, living)
    {
        if changed_fields(living, &value, &orphan.facts).is_some() {
            orphan.facts.owners = ObjectFacts::of(living).owners;
            orphan.set_value(value.into());
            plan.actions.push(orphan);
        }
        return;
    }

    let owners: Vec<String> = orphan.facts.owners.iter().map(ToString::to_string).collect();
    let why = LeftOutReason::OwnerGone(owners.join(", "));
    if scope.selection.names(&orphan.key)
        && let Some(value) = orphan.values.as_ref().and_then(|held| objects::without_owners(held.value.as_ref()?))
    {
        plan.warnings.push((orphan.key.clone(), format!("{}; it comes back without ownerReferences", why.cause())));
        orphan.facts.owners.clear();
        orphan.set_value(value.into());
        return plan.actions.push(orphan);
    }
    let why = if scope.changes.is_explicit(&orphan.key) { LeftOutReason::Orphan(owners.join(", ")) } else { why };
    plan.left_out.push((orphan.key, why));
}

/// Returns the keys of the actions' namespaces and CustomResourceDefinitions that were deleted or are terminating. One
/// that never existed does not count.
pub(super) async fn gone_containers(
    client: &ApiClient,
    scope: &UndoScope,
    actions: &[KeyAction],
) -> Result<HashSet<Bytes>, ClientError> {
    let keys: HashSet<Bytes> = actions.iter().flat_map(|action| scope.selection.containers_of(&action.key)).collect();
    let mut gone = HashSet::new();
    for key in keys {
        let last = last_change(client, &key, scope.now).await?;
        if last.is_some_and(|last| last.after.is_none_or(|kv| ObjectFacts::of(&kv.value).is_terminating)) {
            gone.insert(key);
        }
    }
    Ok(gone)
}

/// Reads the last change of `key` up to the revision `now`, for a key outside the plan. Returns `None` if there is no
/// change, or if the user may not read the key: that must not stop the undo.
pub(super) async fn last_change(client: &ApiClient, key: &Bytes, now: i64) -> Result<Option<pb::Change>, Status> {
    let Some(last) = if_permitted(client.back_from(key.clone(), now).next().await)? else { return Ok(None) };
    let Some(end) = client.backup_end else { return Ok(last) };

    // This client joins a backup, up to the revision `end`, to the server's history, and changes between the two may be
    // missing. If the key's current value differs from the last known change, build the missing change from it.
    let Some(living) = if_permitted(client.get(key.clone(), now).await)? else { return Ok(None) };
    if last.as_ref().and_then(|last| last.after.as_ref()) == living.as_ref() {
        return Ok(last);
    }
    let moment = Some(pb::Moment { revision: living.as_ref().map_or(end + 1, |kv| kv.mod_revision), time_ms: 0 });
    let before = last.and_then(|last| last.after.or(last.before));
    Ok(Some(pb::Change { key: key.clone(), before, after: living, moment, ..Default::default() }))
}

/// Derives the key of the owner that `link` names, assuming a built-in type in the namespace of `dependent`. Returns
/// that key if its last version, even a deleted one, has the uid in `link`. On `None`, the caller must scan the
/// cluster's keys for the owner's name.
async fn built_in_owner(
    client: &ApiClient,
    scope: &UndoScope,
    dependent: &Bytes,
    link: &OwnerLink,
) -> Result<Option<Bytes>, Status> {
    let registry = &scope.selection.registry;
    let namespace = registry.parse(dependent).and_then(|object| object.namespace);
    let Some((folder, namespace)) = KubeRegistry::folder_of(&link.kind).zip(namespace) else { return Ok(None) };

    let key = registry.key(folder, &format!("{namespace}/{}", link.name));
    let last = last_change(client, &key, scope.now).await?.and_then(|change| change.after.or(change.before));
    Ok(last.is_some_and(|last| ObjectFacts::of(&last.value).uid == link.uid).then_some(key))
}

/// Returns the uids of the owners in `links` that exist and are not terminating. Opaque owners are matched by name.
///
/// If the user may not list the objects, all owners count as living. If one is gone, the verification reports its
/// dependent.
pub(super) async fn living_owners(
    client: &ApiClient,
    scope: &UndoScope,
    links: &[(Bytes, OwnerLink)],
) -> Result<HashSet<String>, ClientError> {
    let registry = &scope.selection.registry;
    let by_uid: HashMap<&str, _> =
        links.iter().map(|(dependent, link)| (link.uid.as_str(), (dependent, link))).collect();
    let mut names = HashSet::new();
    let mut keys = Vec::new();
    for (dependent, link) in by_uid.values() {
        let key =
            if by_uid.len() <= LOOKUPS_MAX { built_in_owner(client, scope, dependent, link).await? } else { None };
        match key {
            Some(key) => keys.push((key, scope.now)),
            None => names.extend([link.name.as_str()]),
        }
    }
    if !names.is_empty() {
        let Some(mut known) = if_permitted(client.known(containing(registry, "")).await)? else {
            return Ok(by_uid.into_keys().map(str::to_owned).collect());
        };
        while let Some(found) = known.next().await? {
            let has_name = registry.parse(&found.key).is_some_and(|object| names.contains(object.name));
            keys.extend((has_name && found.after.is_some()).then_some((found.key, scope.now)));
        }
    }
    let owners = client.read_each(&keys, |kv| ObjectFacts::of(&kv.value)).await?;

    let opaque_owners = keys.iter().zip(&owners).filter(|(_, facts)| facts.is_opaque);
    let opaque_owners = OpaqueOwners::new(registry, opaque_owners.map(|((key, _), _)| (key.clone(), ())));
    let by_name = links.iter().filter(|(key, link)| opaque_owners.find(registry, key, link).is_some());
    let living = owners.into_iter().filter(|facts| facts.is_object && !facts.is_terminating);
    Ok(living.map(|facts| facts.uid).chain(by_name.map(|(_, link)| link.uid.clone())).collect())
}
