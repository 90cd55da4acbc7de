//! The rules for objects that cannot be read, such as encrypted ones. Only their keys and revisions are known.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use objects::ReadableValue;
use objects::keys::{KubeRegistry, NAMESPACES};

use super::deletion_start::{LEAD_MS, SPAN_MS};
use super::key_action::KeyAction;
use super::owners::last_change;
use crate::history::bookkeeping::undo_time;
use crate::history::facts::{ObjectFacts, OwnerLink};
use crate::{ApiClient, ClientError, KeySelection, UndoPlan, UndoScope, pb};

/// Opaque objects that may be owners. Their uids cannot be read, so an `ownerReference` finds them by kind and name.
pub(super) struct OpaqueOwners<T>(HashMap<String, Vec<(Bytes, T)>>);

impl<T> OpaqueOwners<T> {
    pub(super) fn new(registry: &KubeRegistry, objects: impl IntoIterator<Item = (Bytes, T)>) -> OpaqueOwners<T> {
        let mut by_name = HashMap::<String, Vec<(Bytes, T)>>::new();
        for (key, value) in objects {
            if let Some(name) = registry.parse(&key).map(|object| object.name.to_owned()) {
                by_name.entry(name).or_default().push((key, value));
            }
        }
        OpaqueOwners(by_name)
    }

    pub(super) fn find(&self, registry: &KubeRegistry, dependent: &[u8], link: &OwnerLink) -> Option<&T> {
        let namespace = registry.parse(dependent)?.namespace;
        let is_meant = |key: &Bytes| {
            registry.parse(key).is_some_and(|owner| {
                owner.has_type(&link.kind.to_lowercase()) && (owner.namespace.is_none() || owner.namespace == namespace)
            })
        };
        self.0.get(&link.name)?.iter().find(|(key, _)| is_meant(key)).map(|(_, value)| value)
    }
}

/// Gives the opaque objects that come back the uids by which their readable dependents name them.
pub(super) fn identify_owners(registry: &KubeRegistry, actions: &mut [KeyAction], links: &[(Bytes, OwnerLink)]) {
    let opaque = actions.iter().enumerate().filter(|(_, action)| action.facts.is_opaque && !action.deletes());
    let owners = OpaqueOwners::new(registry, opaque.map(|(nth, action)| (action.key.clone(), nth)));

    for (dependent, link) in links {
        if let Some(action) = owners.find(registry, dependent, link).and_then(|nth| actions.get_mut(*nth)) {
            action.uid.clone_from(&link.uid);
        }
    }
}

/// Of some opaque keys that are missing, those that may have been deleted with an object that comes back.
pub(super) async fn possible_dependents(
    client: &ApiClient,
    scope: &UndoScope,
    nearby: &KeySelection,
    plan: &UndoPlan,
    candidates: Vec<Bytes>,
) -> Result<Vec<Bytes>, ClientError> {
    if candidates.is_empty() {
        return Ok(candidates);
    }

    let owners: Vec<&KeyAction> = plan.actions.iter().filter(|action| action.revives.is_some()).collect();
    let keys = owners.iter().map(|action| &action.key).chain(&candidates);
    let mut deleted_ms: BTreeMap<&Bytes, Option<u64>> = keys.map(|key| (key, None)).collect();
    let mut deletions = client.deletions(&nearby.keys, scope.to + 1, scope.now).await?;
    while let Some(pb::Change { key, after, moment, .. }) = deletions.next().await? {
        if let Some(time_ms) = deleted_ms.get_mut(&key).filter(|_| after.is_none()) {
            *time_ms = moment.map(|moment| moment.time_ms).filter(|time_ms| *time_ms > 0);
        }
    }

    // The dependents of a terminating owner go first, the others soon after it. An unknown time excludes nothing.
    let is_near = |key: &Bytes, owner: &KeyAction| {
        let time_of = |key| deleted_ms.get(key).copied().flatten();
        let lead_ms = if owner.facts.is_object && !owner.facts.is_terminating { 0 } else { SPAN_MS };
        let times = time_of(key).zip(time_of(&owner.key));
        times.is_none_or(|(own_ms, owner_ms)| own_ms + lead_ms >= owner_ms && own_ms <= owner_ms + SPAN_MS)
    };
    Ok(candidates.iter().filter(|key| owners.iter().any(|owner| is_near(key, owner))).cloned().collect())
}

/// The living, opaque namespaces of revived objects that were written since the undo's moment, each with that time.
pub(super) async fn rewritten_namespaces(
    client: &ApiClient,
    scope: &UndoScope,
    actions: &[KeyAction],
) -> Result<Vec<(Bytes, u64)>, ClientError> {
    let registry = &scope.selection.registry;
    let revived = actions.iter().filter(|action| action.revives.is_some());
    let names: BTreeSet<&str> = revived.filter_map(|action| registry.parse(&action.key)?.namespace).collect();

    let mut rewritten = Vec::new();
    for key in names.into_iter().map(|name| registry.key(NAMESPACES, name)) {
        let last = last_change(client, &key, scope.now).await?.unwrap_or_default();
        if let Some((living, written)) = last.after.zip(last.moment)
            && living.mod_revision > scope.to
            && living.version > 1
            && ObjectFacts::in_folder(NAMESPACES, &living.value).is_opaque
            && !is_by_undo(client, &key, living.mod_revision).await?
        {
            rewritten.push((key, written.time_ms));
        }
    }
    Ok(rewritten)
}

/// True if an opaque namespace was written as its objects were deleted, and the plan does not write it.
pub(super) fn may_be_terminating(scope: &UndoScope, plan: &UndoPlan, namespace: &Bytes, written_ms: u64) -> bool {
    let was_deleted_then = |action: &KeyAction| {
        action.revives.is_some()
            && action.deleted.map_or(0, |moment| moment.time_ms) <= written_ms + LEAD_MS
            && scope.selection.containers_of(&action.key).contains(namespace)
    };
    plan.actions.iter().any(was_deleted_then) && plan.actions.iter().all(|action| action.key != namespace)
}

/// The objects that seem to be made anew, but that an earlier undo has restored.
pub(super) async fn restored(client: &ApiClient, now: i64, plan: &UndoPlan) -> Result<HashSet<Bytes>, ClientError> {
    let mut restored = HashSet::new();
    for (key, _) in plan.left_out.iter().filter(|(_, why)| why.is_replacement()) {
        let Some(living) = client.get(key.clone(), now).await? else { continue };
        if is_by_undo(client, key, living.create_revision).await?
            || is_by_undo(client, key, living.mod_revision).await?
        {
            restored.insert(key.clone());
        }
    }
    Ok(restored)
}

/// True if a write has the undo's manager, or the bytes of an earlier write: an apiserver gives each object its own uid,
/// and each encryption its own nonce.
pub(super) async fn is_by_undo(client: &ApiClient, key: &Bytes, revision: i64) -> Result<bool, ClientError> {
    let mut versions = client.back_from(key.clone(), revision);
    let written = match versions.next().await {
        // The write is older than the kept history.
        Err(refusal) if rpc_wire::status::oldest_retained_in(&refusal).is_some() => None,
        found => found?.and_then(|change| change.after),
    };
    let Some(written) = written else { return Ok(false) };
    if undo_time(&ReadableValue::of(&written.value)).is_some() {
        return Ok(true);
    }

    while let Some(change) = versions.next().await? {
        if change.after.is_some_and(|earlier| earlier.value == written.value) {
            return Ok(true);
        }
    }
    Ok(false)
}
