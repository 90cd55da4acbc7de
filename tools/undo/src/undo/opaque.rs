//! The rules for *opaque* objects: unreadable ones, usually encrypted. Only their keys and revisions are known.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use objects::keys::{KubeRegistry, NAMESPACES};

use super::deletion::LEAD_MS;
use super::key_action::KeyAction;
use super::owners::last_change;
use crate::history::facts::{ObjectFacts, OwnerLink};
use crate::{ApiClient, ClientError, UndoKind, UndoPlan, UndoScope};

/// An index of opaque objects that may be owners, with a `T` for each. Their uids cannot be read, so an owner reference
/// is matched by kind, namespace and name.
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
        self.0.get(&link.name)?.iter().find(|(key, _)| is_owner(registry, key, dependent, link)).map(|(_, value)| value)
    }
}

/// True if the owner reference `link` of `dependent` matches the kind and namespace of the opaque object at `key`. The
/// caller must have compared the names.
pub(super) fn is_owner(registry: &KubeRegistry, key: &[u8], dependent: &[u8], link: &OwnerLink) -> bool {
    registry.parse(key).zip(registry.parse(dependent)).is_some_and(|(owner, dependent)| {
        owner.has_type(&link.kind.to_lowercase())
            && (owner.namespace.is_none() || owner.namespace == dependent.namespace)
    })
}

/// Sets the `uid` of each action that writes an opaque object, if an owner reference in `links` names that object.
pub(super) fn identify_owners(registry: &KubeRegistry, actions: &mut [KeyAction], links: &[(Bytes, OwnerLink)]) {
    let opaque = actions.iter().enumerate().filter(|(_, action)| action.facts.is_opaque && !action.deletes());
    let owners = OpaqueOwners::new(registry, opaque.map(|(nth, action)| (action.key.clone(), nth)));

    for (dependent, link) in links {
        if let Some(action) = owners.find(registry, dependent, link).and_then(|nth| actions.get_mut(*nth)) {
            action.uid.clone_from(&link.uid);
        }
    }
}

/// Finds the opaque namespaces that contain a restored object, still exist, and were last updated after `scope.to` by
/// something other than an undo. That update may have set `deletionTimestamp`. Returns each namespace's key and the
/// update's time in milliseconds.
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

/// True if the plan does not write the opaque `namespace`, but restores an object in it that was deleted no later than
/// `LEAD_MS` after the Namespace's last write, at `written_ms`. That write may then have set its `deletionTimestamp`.
pub(super) fn may_be_terminating(scope: &UndoScope, plan: &UndoPlan, namespace: &Bytes, written_ms: u64) -> bool {
    let was_deleted_then = |action: &KeyAction| {
        action.revives.is_some()
            && action.deleted.map_or(0, |moment| moment.time_ms) <= written_ms + LEAD_MS
            && scope.selection.containers_of(&action.key).contains(namespace)
    };
    plan.actions.iter().any(was_deleted_then) && plan.actions.iter().all(|action| action.key != namespace)
}

/// Returns the keys that `plan.left_out` wrongly reports as replaced by another object: an earlier undo created or last
/// wrote the current object. The set is empty unless the undo goes back to a point in time.
pub(super) async fn restored(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &UndoPlan,
) -> Result<HashSet<Bytes>, ClientError> {
    let mut restored = HashSet::new();
    for (key, _) in plan.left_out.iter().filter(|(_, why)| scope.kind == UndoKind::Moment && why.is_replacement()) {
        let Some(living) = client.get(key.clone(), scope.now).await? else { continue };
        if is_by_undo(client, key, living.create_revision).await?
            || is_by_undo(client, key, living.mod_revision).await?
        {
            restored.insert(key.clone());
        }
    }
    Ok(restored)
}

/// True if an undo wrote the value that `key` has at `revision`. Looks past writes that leave the value unchanged: an
/// undo may put an object a second time (see `own_revisions.rs`), and that put lacks the `is_by_undo` mark.
async fn is_by_undo(client: &ApiClient, key: &Bytes, revision: i64) -> Result<bool, ClientError> {
    let mut versions = client.back_from(key.clone(), revision);
    while let Some(change) = versions.next().await? {
        if change.is_by_undo || change.before.map(|kv| kv.value) != change.after.map(|kv| kv.value) {
            return Ok(change.is_by_undo);
        }
    }
    Ok(false)
}
