//! The rules of Kubernetes that an undo must respect: owners, namespaces, definitions and volumes.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use bytes::Bytes;
use objects::{ReadableValue, escaped_line, has_kubernetes_magic};
use rpc_state::registry::{DEFINITIONS, NAMESPACES};
use rpc_wire::pb::mvccpb::KeyValue;
use serde_json::Value;

use super::bookkeeping::are_controllers;
use super::key_action::KeyAction;
use super::key_parts::Ephemeral;
use super::left_out::LeftOutReason;
use super::managers::{MANAGERS, UNDO_MANAGER};
use super::opaque::{OpaqueOwners, identify_owners};
use super::selection::containing;
use super::{ApiClient, ClientError, UndoPlan, UndoScope};

/// What an undo does to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ActionKind {
    /// The key is deleted or terminating.
    Revive,
    Revert,
    Delete,
}

pub(super) const CLAIMS: &str = "persistentvolumeclaims";
pub(super) const VOLUMES: &str = "persistentvolumes";
/// The objects that a controller makes again without loss.
const MADE_AGAIN: [&str; 3] = ["pods", "endpointslices", "services/endpoints"];

pub(super) fn is_made_again(folder: &str) -> bool {
    MADE_AGAIN.contains(&folder)
}

/// True for the objects whose content is lost if a controller makes them anew.
pub(super) fn contains_data(folder: &str) -> bool {
    [CLAIMS, VOLUMES, "secrets"].contains(&folder)
}

/// False for the types that only contain data: they have neither a status nor a generation.
pub(super) fn has_status(folder: &str) -> bool {
    !["secrets", "configmaps"].contains(&folder)
}

/// The metadata that decide about an object. A value that is no object has the defaults.
#[derive(Debug, Default)]
pub(super) struct ObjectFacts {
    pub(super) is_object: bool,
    /// An apiserver wrote it, but encrypted, or in an encoding or of a type that is unknown here.
    pub(super) is_opaque: bool,
    pub(super) is_terminating: bool,
    pub(super) has_finalizers: bool,
    pub(super) generation: i64,
    pub(super) uid: String,
    pub(super) owners: Vec<Value>,
    /// The name of the PersistentVolume that it is or claims.
    volume: Option<String>,
    /// As a PersistentVolume, the uid of its claim.
    claim_uid: String,
    /// As a ConfigMap, a hash of its data.
    data_hash: Option<u64>,
    /// It is a Secret that Kubernetes deletes while its ServiceAccount is missing.
    pub(super) is_account_token: bool,
    /// As a Job or a CronJob, it is neither finished nor suspended.
    pub(super) has_work_left: bool,
    /// It is a Job or a pod that has ended.
    pub(super) is_finished: bool,
    /// Only Kubernetes' controllers manage its fields.
    is_generated: bool,
}

/// One of an object's `ownerReferences`. It prints as kind and name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct OwnerLink {
    pub(super) uid: String,
    pub(super) name: String,
    pub(super) kind: String,
}

impl fmt::Display for OwnerLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&escaped_line(format!("{} {}", self.kind, self.name)))
    }
}

pub(super) fn text<'a>(object: &'a Value, path: &str) -> &'a str {
    object.pointer(path).and_then(Value::as_str).unwrap_or_default()
}

pub(super) fn items<'a>(object: &'a Value, path: &str) -> &'a [Value] {
    object.pointer(path).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn owner_name(owner: &Value) -> String {
    escaped_line(format!("{} {}", text(owner, "/kind"), text(owner, "/name")))
}

impl ObjectFacts {
    pub(super) fn of(stored: &[u8]) -> ObjectFacts {
        ObjectFacts::in_folder("", stored)
    }

    /// Like `of`, for a key with this folder of the registry. There, everything but objects and JSON is opaque.
    pub(super) fn in_folder(folder: &str, stored: &[u8]) -> ObjectFacts {
        ObjectFacts::of_readable(folder, stored, &ReadableValue::of(stored))
    }

    pub(super) fn of_readable(folder: &str, stored: &[u8], value: &ReadableValue) -> ObjectFacts {
        let Some(object) = value.object() else {
            let is_unknown = !folder.is_empty() && !matches!(value, ReadableValue::Json(..));
            return ObjectFacts { is_opaque: is_unknown || has_kubernetes_magic(stored), ..ObjectFacts::default() };
        };
        let mut conditions = object.pointer("/status/conditions").and_then(Value::as_array).into_iter().flatten();
        let is_finished = conditions
            .any(|one| ["Complete", "Failed"].contains(&text(one, "/type")) && text(one, "/status") == "True");
        let mut managers: Vec<&str> = items(object, MANAGERS).iter().map(|entry| text(entry, "/manager")).collect();
        managers.retain(|manager| *manager != UNDO_MANAGER);

        ObjectFacts {
            is_generated: are_controllers(&managers),
            is_finished: match text(object, "/kind") {
                "Job" => is_finished,
                "Pod" => ["Succeeded", "Failed"].contains(&text(object, "/status/phase")),
                _ => false,
            },
            has_work_left: !is_finished && object.pointer("/spec/suspend") != Some(&Value::Bool(true)),
            is_object: true,
            is_opaque: false,
            is_terminating: !text(object, "/metadata/deletionTimestamp").is_empty(),
            has_finalizers: object.pointer("/metadata/finalizers/0").is_some(),
            generation: object.pointer("/metadata/generation").and_then(Value::as_i64).unwrap_or(0),
            uid: text(object, "/metadata/uid").to_owned(),
            owners: object.pointer("/metadata/ownerReferences").and_then(Value::as_array).cloned().unwrap_or_default(),
            volume: match text(object, "/kind") {
                "PersistentVolume" => Some(text(object, "/metadata/name").to_owned()),
                "PersistentVolumeClaim" => Some(text(object, "/spec/volumeName").to_owned()),
                _ => None,
            },
            claim_uid: text(object, "/spec/claimRef/uid").to_owned(),
            data_hash: (folder == "configmaps").then(|| {
                BuildHasherDefault::<DefaultHasher>::new().hash_one([object.get("data"), object.get("binaryData")])
            }),
            is_account_token: text(object, "/type") == "kubernetes.io/service-account-token",
        }
    }

    /// True for an object, readable or not.
    pub(super) fn is_of_apiserver(&self) -> bool {
        self.is_object || self.is_opaque
    }

    /// False if a uid cannot be read.
    fn has_uid_of(&self, other: &ObjectFacts) -> bool {
        !self.is_opaque && !other.is_opaque && self.uid == other.uid
    }

    /// True if this object's data stay lost beside a new object of its name. Controllers make some ConfigMaps in each
    /// namespace, with the same data.
    pub(super) fn is_displaced_by(&self, new: &ObjectFacts, folder: &str) -> bool {
        let has_other_data = self.data_hash.zip(new.data_hash).is_some_and(|(old, new)| old != new);
        (contains_data(folder) || has_other_data) && !self.has_uid_of(new)
    }

    /// True for an opaque object of a type that Kubernetes mostly makes again or cleans up. A Job would run again.
    pub(super) fn may_be_routine(&self, folder: &str) -> bool {
        self.is_opaque && (is_made_again(folder) || folder == "jobs")
    }

    /// The reason why this object with data stays deleted, now that another has its key.
    pub(super) fn replacement(&self, folder: &str) -> LeftOutReason {
        match folder {
            CLAIMS => LeftOutReason::ClaimMadeAgain(self.volume.clone().filter(|name| !name.is_empty())),
            _ => LeftOutReason::MadeAnew,
        }
    }

    /// The reason not to write this version over a living one: it would part a claim from its volume.
    pub(super) fn binding_objection(&self, living: &ObjectFacts, folder: &str) -> Option<LeftOutReason> {
        let is_rebound = self.uid != living.uid || self.volume != living.volume || self.claim_uid != living.claim_uid;
        match folder {
            CLAIMS if self.uid != living.uid => Some(self.replacement(folder)),
            CLAIMS | VOLUMES if is_rebound => Some(LeftOutReason::Rebound),
            _ => None,
        }
    }

    pub(super) fn owner_uids(&self) -> impl Iterator<Item = &str> {
        self.owners.iter().map(|owner| text(owner, "/uid"))
    }

    pub(super) fn owner_links(&self) -> Vec<OwnerLink> {
        let link = |owner| OwnerLink {
            uid: text(owner, "/uid").to_owned(),
            name: text(owner, "/name").to_owned(),
            kind: text(owner, "/kind").to_owned(),
        };
        self.owners.iter().map(link).collect()
    }

    /// The reason to leave the object to Kubernetes, unless the user names it.
    pub(super) fn why_left_out(&self, folder: &str, kind: ActionKind) -> Option<LeftOutReason> {
        if let Some(kind) = Ephemeral::in_folder(folder) {
            return Some(kind.into());
        }
        let controller = self.owners.iter().find(|owner| owner.get("controller") == Some(&Value::Bool(true)));
        match folder {
            "ranges" | "ipaddresses" => Some(LeftOutReason::Repaired),
            "services/endpoints" if self.is_generated => Some(LeftOutReason::Controlled("its Service".to_owned())),
            _ if kind == ActionKind::Revive && !MADE_AGAIN.contains(&folder) => None,
            _ if kind == ActionKind::Revert && contains_data(folder) => None,
            _ => controller.map(|owner| LeftOutReason::Controlled(owner_name(owner))),
        }
    }
}

/// Leaves out objects whose namespace, definition or owners are gone and do not come back. Orders the others behind their
/// owners: the garbage collector deletes an object that arrives one transaction early.
pub(super) async fn leave_orphans_out(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), ClientError> {
    let planned: HashSet<Bytes> = plan.actions.iter().map(|action| action.key.clone()).collect();
    let mut gone = HashMap::new();
    let mut waiting = Vec::new();
    'actions: for action in std::mem::take(&mut plan.actions) {
        let containers = scope.selection.containers_of(&action.key).into_iter();
        for container in containers.filter(|key| action.value.is_some() && !planned.contains(key)) {
            if !gone.contains_key(&container) {
                gone.insert(container.clone(), is_gone(client, &container, scope.now).await?);
            }
            if gone.get(&container) == Some(&true) {
                plan.left_out.push((action.key, LeftOutReason::ContainerGone(container)));
                continue 'actions;
            }
        }
        waiting.push(action);
    }
    let links_of = |action: &KeyAction| {
        action.facts.owner_links().into_iter().map(|link| (action.key.clone(), link)).collect::<Vec<_>>()
    };
    let links: Vec<(Bytes, OwnerLink)> = waiting.iter().flat_map(links_of).collect();
    identify_owners(&scope.selection.registry, &mut waiting, &links);
    let mut present: HashSet<String> = living_owners(client, scope, &links).await?.into_keys().collect();
    // An object waits for all owners that come back. Only when nothing else moves is one owner enough.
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
                // A named object returns without its owners, and its own dependents can follow it.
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
        present.extend(ready.iter().filter(|action| action.value.is_some()).map(|action| action.uid.clone()));
        plan.actions.extend(ready);
    }
    for orphan in waiting {
        settle_orphan(scope, plan, orphan);
    }
    let written: HashSet<&Bytes> = plan.actions.iter().map(|action| &action.key).collect();
    plan.warnings.retain(|(key, _)| written.contains(key) || !planned.contains(key));
    for (key, why) in &plan.left_out {
        if contains_data(scope.selection.registry.folder(key))
            && (planned.contains(key) || matches!(why, LeftOutReason::OwnerGone(_) | LeftOutReason::OwnerLived(_)))
        {
            plan.warnings.push((key.clone(), format!("it is left out, and no controller brings its data back: {why}")));
        }
    }
    Ok(())
}

/// Takes the objects that own each other, directly or through others. None of them can come back behind its owner.
fn take_mutual_owners(waiting: &mut Vec<KeyAction>) -> Vec<KeyAction> {
    let mut candidates: Vec<&KeyAction> = waiting.iter().filter(|action| action.value.is_some()).collect();
    // Drop those that own no candidate or that no candidate owns, until only the circles are left.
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
    // The two of a pair are written one after the other.
    mutual.sort_by_cached_key(|action| action.facts.owner_uids().fold(action.uid.as_str(), Ord::min).to_owned());
    mutual
}

/// The garbage collector would delete an object whose owners are gone. So a living object keeps the owners that it has now,
/// and one that the user names comes back without any.
fn settle_orphan(scope: &UndoScope, plan: &mut UndoPlan, mut orphan: KeyAction) {
    if let (Some(old), Some(living), None) = (&orphan.value, &orphan.replaced, orphan.revives)
        && let Some(value) = objects::with_owners_of(old, living)
    {
        orphan.facts.owners = ObjectFacts::of(living).owners;
        orphan.value = Some(value.into());
        return plan.actions.push(orphan);
    }
    let owners: Vec<String> = orphan.facts.owners.iter().map(owner_name).collect();
    let why = LeftOutReason::OwnerGone(owners.join(", "));
    match orphan.value.as_deref().filter(|_| scope.selection.names(&orphan.key)).and_then(objects::without_owners) {
        Some(value) => {
            plan.warnings.push((orphan.key.clone(), format!("{why}; it comes back without ownerReferences")));
            orphan.value = Some(value.into());
            plan.actions.push(orphan);
        }
        None => plan.left_out.push((orphan.key, why)),
    }
}

/// True if a key was deleted or is terminating. A key that never existed is not gone.
async fn is_gone(client: &ApiClient, key: &Bytes, now: i64) -> Result<bool, ClientError> {
    let last = last_change(client, key, now).await?;
    Ok(last.is_some_and(|last| last.after.is_none_or(|kv| ObjectFacts::of(&kv.value).is_terminating)))
}

/// The last change of a namespace or a definition. A user may lack the right to it, and still undo what it contains.
pub(super) async fn last_change(
    client: &ApiClient,
    key: &Bytes,
    now: i64,
) -> Result<Option<super::pb::Change>, ClientError> {
    match client.back_from(key.clone(), now).next().await {
        Err(refusal) if rpc_wire::status::denies_permission(&refusal) => Ok(None),
        last => Ok(last?),
    }
}

/// The uids of the living objects that have the names in these links of dependents, with the revisions of their creation.
pub(super) async fn living_owners(
    client: &ApiClient,
    scope: &UndoScope,
    links: &[(Bytes, OwnerLink)],
) -> Result<HashMap<String, i64>, ClientError> {
    let registry = &scope.selection.registry;
    let names: HashSet<&str> = links.iter().map(|(_, link)| link.name.as_str()).collect();
    let mut keys = Vec::new();
    if !names.is_empty() {
        let mut known = client.known(containing(registry, "")).await?;
        while let Some(found) = known.next().await? {
            let has_name = registry.parse(&found.key).is_some_and(|object| names.contains(object.name));
            keys.extend((has_name && found.after.is_some()).then_some((found.key, scope.now)));
        }
    }
    let owners = client.read_each(&keys, |kv| (ObjectFacts::of(&kv.value), kv.create_revision)).await?;

    let opaque_owners = keys.iter().zip(&owners).filter(|(_, (facts, _))| facts.is_opaque);
    let opaque_owners =
        OpaqueOwners::new(registry, opaque_owners.map(|((key, _), (_, created))| (key.clone(), *created)));
    let by_name =
        links.iter().filter_map(|(key, link)| Some((link.uid.clone(), *opaque_owners.find(registry, key, link)?)));
    let living = owners.into_iter().filter(|(facts, _)| facts.is_object && !facts.is_terminating);
    Ok(living.map(|(facts, created)| (facts.uid, created)).chain(by_name).collect())
}

/// Warns of each volume, restored or claimed again, that was to be deleted with its claim.
pub(super) async fn warn_of_volumes(
    client: &ApiClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), ClientError> {
    let restored = plan.actions.iter().filter(|action| !action.replaces_object());
    let volumes: Vec<(&KeyAction, &String)> =
        restored.filter_map(|action| Some((action, action.facts.volume.as_ref()?))).collect();
    let keys: Vec<_> =
        volumes.iter().map(|(action, name)| (scope.selection.registry.key(VOLUMES, name), action.as_of)).collect();
    let is_deleted = |volume: &KeyValue| {
        text(&ReadableValue::of(&volume.value).json(), "/spec/persistentVolumeReclaimPolicy") == "Delete"
    };
    let verdicts = client.read_each(&keys, is_deleted).await?;
    for ((action, name), is_deleted) in volumes.into_iter().zip(verdicts) {
        if is_deleted {
            let warning =
                format!("the volume {} had the reclaim policy Delete: its data does not come back", escaped_line(name));
            plan.warnings.push((action.key.clone(), warning));
        }
    }
    Ok(())
}

impl UndoScope {
    /// The last revision at which the selection was whole, if it is deleted and `to` misses its life. `None` also for
    /// an opaque namespace or definition, whose last version is from the end of its deletion.
    pub async fn before_deletion(&self, client: &ApiClient) -> Result<Option<i64>, ClientError> {
        let key = self.selection.container.as_ref().unwrap_or(&self.selection.keys.key);
        let mut versions = client.back_from(key.clone(), self.now);
        let mut whole = None;
        while let Some(change) = versions.next().await? {
            if let Some(sound) = change.after.filter(|kv| !ObjectFacts::of(&kv.value).is_terminating) {
                let folder = self.selection.registry.folder(key);
                if [NAMESPACES, DEFINITIONS].contains(&folder) && ObjectFacts::of(&sound.value).is_opaque {
                    return Ok(None);
                }
                return Ok(whole.filter(|whole| sound.create_revision > self.to || *whole < self.to));
            }
            whole = change.moment.map(|moment| moment.revision - 1);
        }
        Ok(None)
    }
}
