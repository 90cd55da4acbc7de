//! Keeps an undo from deleting an object that an existing workload refers to, such as a Secret that it mounts.

use std::collections::{BTreeSet, HashMap, HashSet};

use bytes::Bytes;
use objects::ReadableValue;
use serde_json::Value;
use tonic::Status;

use super::families::WORKLOADS;
use super::key_action::KeyAction;
use super::left_out::LeftOutReason;
use crate::client::{detached, if_permitted};
use crate::history::facts::{CLAIMS, ObjectFacts, items, text};
use crate::history::selection::with_prefix;
use crate::{ApiClient, KeyParts, KubeRegistry, UndoPlan, UndoScope, pb};

/// For each namespaced type that a `spec` can refer to: its folder (the resource's part of the etcd key), and the names
/// of the fields that refer to it. The value of such a field is the object's name, or a structure with a `name`.
const FIELDS: [(&str, &[&str]); 5] = [
    ("secrets", &["secretName", "secret", "secretRef", "secretKeyRef", "nodePublishSecretRef", "imagePullSecrets"]),
    ("configmaps", &["configMap", "configMapRef", "configMapKeyRef"]),
    ("serviceaccounts", &["serviceAccountName"]),
    ("services/specs", &["serviceName", "service"]),
    (CLAIMS, &["claimName"]),
];
/// Like `FIELDS`, for cluster-wide types.
const CLUSTER_FIELDS: [(&str, &str); 2] =
    [("priorityclasses", "priorityClassName"), ("runtimeclasses", "runtimeClassName")];
const INGRESSES: &str = "ingress";
/// `named_by` lists the PersistentVolumeClaims of at most this many replicas of a StatefulSet.
const REPLICAS_MAX: i64 = 10_000;

/// Returns the keys of the objects that the workload or Ingress in `stored` refers to, such as the Secrets that it
/// mounts. The set is empty for other types, and for a value that cannot be read.
pub(super) fn named_by(registry: &KubeRegistry, key: &[u8], stored: &[u8]) -> HashSet<Bytes> {
    let mut named = HashSet::new();
    let is_workload = |folder| WORKLOADS.contains(&folder) || folder == INGRESSES;
    let Some(workload) = registry.parse(key).filter(|object| is_workload(object.folder)) else { return named };
    let value = ReadableValue::of(stored);
    let Some(spec) = value.object().and_then(|object| object.get("spec")) else { return named };
    let in_namespace =
        |folder, name: &str| registry.key(folder, &format!("{}/{name}", workload.namespace.unwrap_or("")));

    each_field(spec, &mut |field, value| {
        let name = value.as_str().unwrap_or_else(|| text(value, "/name"));
        if let Some((folder, _)) = FIELDS.iter().find(|(_, fields)| fields.contains(&field)) {
            named.insert(in_namespace(folder, name));
        } else if let Some((folder, _)) = CLUSTER_FIELDS.iter().find(|(_, known)| *known == field) {
            named.insert(registry.key(folder, name));
        }
    });

    let number = |path| spec.pointer(path).and_then(Value::as_i64);
    let first = number("/ordinals/start").unwrap_or(0);
    let end = first.saturating_add(number("/replicas").unwrap_or(1).min(REPLICAS_MAX));
    for template in items(spec, "/volumeClaimTemplates") {
        let stem = format!("{}-{}", text(template, "/metadata/name"), workload.name);
        named.extend((first..end).map(|ordinal| in_namespace(CLAIMS, &format!("{stem}-{ordinal}"))));
    }
    named
}

/// Calls `visit` with the name and value of each field of `parent`, at every depth. Each item of a list counts as a
/// field with the list's name.
fn each_field(parent: &Value, visit: &mut impl FnMut(&str, &Value)) {
    for (field, value) in parent.as_object().into_iter().flatten() {
        for item in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
            visit(field, item);
            each_field(item, visit);
        }
    }
}

/// The living workloads that refer to objects which a plan deletes.
#[derive(Default)]
pub(super) struct ObjectUsers {
    /// Maps the key of each object to be deleted to the keys of the workloads that refer to it.
    pub(super) workloads: HashMap<Bytes, Vec<Bytes>>,
    /// True if the user lacks the permission to read all workloads.
    is_unchecked: bool,
}

impl ObjectUsers {
    pub(super) async fn read(client: &ApiClient, scope: &UndoScope, actions: &[KeyAction]) -> Result<Self, Status> {
        let registry = &scope.selection.registry;
        let mut deleted = HashSet::new();
        let mut places = BTreeSet::new();
        for action in actions.iter().filter(|action| action.deletes()) {
            let Some(object) = registry.parse(&action.key) else { continue };
            let mut folders = FIELDS.map(|(folder, _)| folder).into_iter().chain(CLUSTER_FIELDS.map(|(it, _)| it));
            if folders.any(|folder| folder == object.folder) {
                deleted.insert(&action.key);
                places.insert(object.namespace.map(|name| format!("{name}/")).unwrap_or_default());
            }
        }

        let mut users = ObjectUsers::default();
        for place in places {
            for folder in WORKLOADS.into_iter().chain([INGRESSES]) {
                let listing = client.range(with_prefix(registry.key(folder, &place)), scope.now).await;
                let Some(mut listing) = if_permitted(listing)? else {
                    users.is_unchecked = true;
                    continue;
                };
                while let Some(pb::Change { key, after, .. }) = listing.next().await? {
                    let Some(living) = after.filter(|living| stays_by_itself(&living.value)) else { continue };
                    for named in named_by(registry, &key, &living.value).into_iter().filter(|it| deleted.contains(it)) {
                        users.workloads.entry(named).or_default().push(detached(&key));
                    }
                }
            }
        }
        Ok(users)
    }

    /// Withholds the deletion of each object that a workload still refers to. If the plan also writes or deletes that
    /// workload, only the references that remain after the undo count.
    pub(super) fn withhold_deletions(&self, registry: &KubeRegistry, plan: &mut UndoPlan) {
        if self.is_unchecked {
            plan.notes
                .push("who uses the deleted objects is not checked: that needs the right to read workloads".into());
        }

        let planned: HashMap<&Bytes, &KeyAction> = plan.actions.iter().map(|action| (&action.key, action)).collect();
        let mut reasons = HashMap::new();
        for (key, workloads) in &self.workloads {
            let goes_on_naming = |workload: &&Bytes| match planned.get(workload) {
                Some(action) => action.planned.as_ref().is_some_and(|it| it.named.contains(key)),
                None => true,
            };
            if let Some(workload) = workloads.iter().find(goes_on_naming) {
                reasons.insert(key, KeyParts::object_name(registry, workload));
            }
        }
        plan.leave_out(|action| {
            let workload = reasons.get(&action.key)?.clone();
            Some(LeftOutReason::InUse(workload, action.with_earlier_life.as_deref().cloned()))
        });
    }
}

/// True if a workload's own references keep objects in use. False if it is terminating or finished, or if another
/// workload owns it and so supplies its template, as for a Deployment's pod.
fn stays_by_itself(stored: &[u8]) -> bool {
    const PARENTS: [&str; 7] =
        ["Deployment", "ReplicaSet", "StatefulSet", "DaemonSet", "CronJob", "Job", "ReplicationController"];
    let facts = ObjectFacts::of(stored);
    let has_parent = facts.owners.iter().any(|owner| PARENTS.contains(&owner.kind.as_str()));
    !(facts.is_terminating || facts.is_finished || has_parent)
}
