//! The rules of Kubernetes that an undo must respect: owners, namespaces, definitions and volumes.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use objects::{ReadableValue, escaped_line};
use serde_json::Value;

use super::plan::UndoStep;
use super::{PastClient, PastError, UndoPlan, UndoScope, one_key};

/// The metadata that decide about an object. A value that is no object has the defaults.
#[derive(Debug, Default)]
pub(super) struct ObjectFacts {
    pub(super) is_object: bool,
    /// An apiserver wrote it, but encrypted, in CBOR, or of a type that is unknown here.
    pub(super) is_sealed: bool,
    pub(super) is_terminating: bool,
    pub(super) has_finalizers: bool,
    pub(super) generation: i64,
    pub(super) uid: String,
    pub(super) owners: Vec<Value>,
    /// The name of the PersistentVolume that it is or claims.
    volume: Option<String>,
}

fn text<'a>(object: &'a Value, path: &str) -> &'a str {
    object.pointer(path).and_then(Value::as_str).unwrap_or_default()
}

fn owner_name(owner: &Value) -> String {
    escaped_line(format!("{} {}", text(owner, "/kind"), text(owner, "/name")))
}

impl ObjectFacts {
    pub(super) fn of(stored: &[u8]) -> ObjectFacts {
        let ReadableValue::Object(object) = ReadableValue::of(stored) else {
            let is_sealed = [&b"k8s\0"[..], b"k8s:enc:", b"\xd9\xd9\xf7"].iter().any(|magic| stored.starts_with(magic));
            return ObjectFacts { is_sealed, ..ObjectFacts::default() };
        };
        ObjectFacts {
            is_object: true,
            is_sealed: false,
            is_terminating: !text(&object, "/metadata/deletionTimestamp").is_empty(),
            has_finalizers: object.pointer("/metadata/finalizers/0").is_some(),
            generation: object.pointer("/metadata/generation").and_then(Value::as_i64).unwrap_or(0),
            uid: text(&object, "/metadata/uid").to_owned(),
            owners: object.pointer("/metadata/ownerReferences").and_then(Value::as_array).cloned().unwrap_or_default(),
            volume: match text(&object, "/kind") {
                "PersistentVolume" => Some(text(&object, "/metadata/name").to_owned()),
                "PersistentVolumeClaim" => Some(text(&object, "/spec/volumeName").to_owned()),
                _ => None,
            },
        }
    }

    pub(super) fn why_left_out(&self, folder: &str) -> Option<String> {
        let controller = self.owners.iter().find(|owner| owner.get("controller") == Some(&Value::Bool(true)));
        match folder {
            "events" => Some("an event".to_owned()),
            "leases" | "masterleases" | "peerserverleases" => Some("a lease".to_owned()),
            "ranges" => Some("the apiserver repairs it".to_owned()),
            _ => controller.map(|owner| format!("{} controls it", owner_name(owner))),
        }
    }
}

/// Leaves out objects whose namespace, definition or owners are gone and do not come back. Orders the others behind their
/// owners: the garbage collector deletes an object that arrives one transaction early.
pub(super) async fn leave_orphans_out(
    client: &PastClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), PastError> {
    let planned: HashSet<Bytes> = plan.steps.iter().map(|step| step.key.clone()).collect();
    let (mut gone, mut waiting) = (HashMap::new(), Vec::new());
    'steps: for step in std::mem::take(&mut plan.steps) {
        let containers = scope.selection.containers_of(&step.key).into_iter();
        for container in containers.filter(|key| step.value.is_some() && !planned.contains(key)) {
            if !gone.contains_key(&container) {
                gone.insert(container.clone(), is_gone(client, &container, scope.now).await?);
            }
            if gone.get(&container) == Some(&true) {
                plan.left_out.push((step.key, format!("it needs {}, which is deleted", escaped_line(container))));
                continue 'steps;
            }
        }
        waiting.push(step);
    }
    let mut present = living_owners(client, scope, &waiting).await?;
    // An object waits for all owners that come back. Only when nothing else moves is one owner enough.
    let mut one_is_enough = false;
    loop {
        let is_ready = |step: &mut UndoStep| {
            let found = step.facts.owners.iter().filter(|owner| present.contains(text(owner, "/uid"))).count();
            found == step.facts.owners.len() || (one_is_enough && found > 0)
        };
        let ready: Vec<UndoStep> = waiting.extract_if(.., is_ready).collect();
        if ready.is_empty() && one_is_enough {
            break;
        }
        one_is_enough = ready.is_empty();
        present.extend(ready.iter().filter_map(|step| Some(ObjectFacts::of(step.value.as_ref()?).uid)));
        plan.steps.extend(ready);
    }
    for orphan in waiting {
        let owners: Vec<String> = orphan.facts.owners.iter().map(owner_name).collect();
        plan.left_out.push((orphan.key, format!("its owner is gone: {}", owners.join(", "))));
    }
    Ok(())
}

/// True if a key was deleted or is terminating. A key that never existed is not gone.
async fn is_gone(client: &PastClient, key: &Bytes, now: i64) -> Result<bool, PastError> {
    let last = client.back_from(one_key(key.clone()), now).await?.next().await?;
    Ok(last.is_some_and(|last| last.after.is_none_or(|kv| ObjectFacts::of(&kv.value).is_terminating)))
}

/// The uids of the living objects that have the name of an owner.
async fn living_owners(
    client: &PastClient,
    scope: &UndoScope,
    steps: &[UndoStep],
) -> Result<HashSet<String>, PastError> {
    let names: HashSet<&str> =
        steps.iter().flat_map(|step| &step.facts.owners).map(|owner| text(owner, "/name")).collect();
    let (registry, mut keys, mut uids) = (&scope.selection.registry, Vec::new(), HashSet::new());
    if !names.is_empty() {
        let mut known = client.known(registry.containing("")).await?;
        while let Some(found) = known.next().await? {
            keys.extend(
                registry.parse(&found.key).is_some_and(|object| names.contains(object.name)).then_some(found.key),
            );
        }
    }
    for key in keys {
        let facts = client.get(key, scope.now).await?.map(|kv| ObjectFacts::of(&kv.value));
        uids.extend(facts.filter(|facts| !facts.is_terminating).map(|facts| facts.uid));
    }
    Ok(uids)
}

/// Warns of each volume, restored or claimed again, that was to be deleted with its claim.
pub(super) async fn warn_of_volumes(
    client: &PastClient,
    scope: &UndoScope,
    plan: &mut UndoPlan,
) -> Result<(), PastError> {
    for step in &plan.steps {
        let Some(name) = step.facts.volume.as_ref().filter(|_| !step.replaces_object()) else { continue };
        let volume =
            client.get(scope.selection.registry.key("persistentvolumes", name), scope.to).await?.unwrap_or_default();
        if text(&ReadableValue::of(&volume.value).json(), "/spec/persistentVolumeReclaimPolicy") == "Delete" {
            let warning =
                format!("the volume {} had the reclaim policy Delete: its data does not come back", escaped_line(name));
            plan.warnings.push((step.key.clone(), warning));
        }
    }
    Ok(())
}

impl UndoScope {
    /// The last revision at which the selection was whole, if it is deleted and `to` misses its life.
    pub(crate) async fn before_deletion(&self, client: &PastClient) -> Result<Option<i64>, PastError> {
        let key = self.selection.container.as_ref().unwrap_or(&self.selection.keys.key);
        let (mut versions, mut whole) = (client.back_from(one_key(key.clone()), self.now).await?, None);
        while let Some(change) = versions.next().await? {
            if let Some(sound) = change.after.filter(|kv| !ObjectFacts::of(&kv.value).is_terminating) {
                return Ok(whole.filter(|whole| sound.create_revision > self.to || *whole < self.to));
            }
            whole = change.moment.map(|moment| moment.revision - 1);
        }
        Ok(None)
    }
}
