//! The metadata of a Kubernetes object that decide whether `history` lists its change, and what an undo may do with it.

use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use objects::{ObjectIdentity, ReadableValue, escaped_line, has_kubernetes_magic, value_at};
use serde_json::Value;

use super::bookkeeping::{MANAGERS, UNDO_MANAGER, are_controllers, is_manual};
use objects::keys::Ephemeral;

/// What an undo does to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ActionKind {
    /// Restores a key that is deleted, or an object that is terminating.
    Revive,
    Revert,
    Delete,
}

/// The reason why an undo skips an object that Kubernetes maintains, unless the user names the object.
pub(crate) enum Upkeep {
    Ephemeral(Ephemeral),
    /// The apiserver recreates the object by itself.
    Repaired,
    /// A controller maintains the object. Contains the controller's description, usually its kind and name.
    Controlled(String),
}

/// The resource and name of each object that Kubernetes creates in a namespace as soon as it is active. An undo
/// restores them in the same transaction as the namespace. A later transaction would find them recreated, and fail.
pub(crate) const MADE_AT_ONCE: [(&str, &str); 2] = [("configmaps", "kube-root-ca.crt"), ("serviceaccounts", "default")];
/// The fields that people add to a ServiceAccount. They are the only sign of an edit: a ServiceAccount that Kubernetes
/// has created has no `managedFields`, even after an edit.
const ACCOUNT_SETTINGS: [&str; 4] =
    ["/imagePullSecrets/0", "/automountServiceAccountToken", "/metadata/labels", "/metadata/annotations"];
pub(crate) const CLAIMS: &str = "persistentvolumeclaims";
pub(crate) const VOLUMES: &str = "persistentvolumes";
/// The label of an automatically managed APIService, and the annotation of the default objects of API Priority and
/// Fairness. The apiserver recreates objects on which one of them is `true`.
const AUTOMANAGED: [&str; 2] = [
    "/metadata/labels/kube-aggregator.kubernetes.io~1automanaged",
    "/metadata/annotations/apf.kubernetes.io~1autoupdate-spec",
];
/// The resources whose objects a controller recreates without loss, spelt as in their keys (`ObjectKey::folder`).
const MADE_AGAIN: [&str; 3] = ["pods", "endpointslices", "services/endpoints"];

pub(crate) fn is_made_again(folder: &str) -> bool {
    MADE_AGAIN.contains(&folder)
}

/// True if `folder` holds volumes, claims or Secrets, whose data are lost if a controller recreates the object.
pub(crate) fn contains_data(folder: &str) -> bool {
    [CLAIMS, VOLUMES, "secrets"].contains(&folder)
}

/// False for the folders of Secrets and ConfigMaps, which have neither a status nor a generation. True for all others.
pub(crate) fn has_status(folder: &str) -> bool {
    !["secrets", "configmaps"].contains(&folder)
}

/// The metadata that decide how an object is listed and undone. For a value that is not a readable object, all fields
/// but `is_opaque` and `ephemeral` have their default values.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObjectFacts {
    pub(crate) is_object: bool,
    /// True if the value seems to be an object but cannot be read: it is encrypted, or its encoding or type is unknown
    /// here.
    pub(crate) is_opaque: bool,
    pub(crate) is_terminating: bool,
    pub(crate) has_finalizers: bool,
    pub(crate) generation: i64,
    pub(crate) uid: String,
    pub(crate) owners: Vec<OwnerLink>,
    /// For a PersistentVolume its own name, and for a PersistentVolumeClaim its `spec.volumeName`. Otherwise `None`.
    pub(crate) volume: Option<String>,
    /// For a PersistentVolume, the uid in `spec.claimRef`. Otherwise empty.
    pub(crate) claim_uid: Box<str>,
    /// For a ConfigMap or a Secret, a hash of its data. Only `in_folder` sets it.
    data_hash: Option<u64>,
    pub(crate) is_secret: bool,
    pub(crate) is_namespace: bool,
    /// Which kind of event or lease the object is; `None` for other objects. A readable object is recognized by its
    /// `kind`, so its key does not matter.
    pub(crate) ephemeral: Option<Ephemeral>,
    /// True for a ServiceAccount token Secret, which Kubernetes deletes while its ServiceAccount is missing.
    pub(crate) is_account_token: bool,
    /// `Some` only for the ServiceAccount `default`: true if it has settings that Kubernetes would not recreate.
    pub(crate) is_custom_account: Option<bool>,
    /// The object is neither finished nor suspended. Meaningful only for a Job or a CronJob.
    pub(crate) has_work_left: bool,
    /// True for a Job or a Pod that has succeeded or failed.
    pub(crate) is_finished: bool,
    /// True if the object has field managers other than `sternpost undo`, and all of those are Kubernetes' controllers.
    pub(crate) is_generated: bool,
    /// True if kubectl or Helm is among the object's field managers.
    pub(crate) is_manual: bool,
    /// True if kubectl or Helm set the owner references, as `kubectl create job --from` does. Then no controller
    /// created the object, and none recreates it.
    has_manual_owners: bool,
    /// True if the object has one of the `AUTOMANAGED` marks, so a running apiserver recreates it.
    is_automanaged: bool,
}

/// One of an object's `ownerReferences`. It prints as kind and name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct OwnerLink {
    pub(crate) uid: String,
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) is_controller: bool,
}

impl OwnerLink {
    fn of(owner: &Value) -> OwnerLink {
        OwnerLink {
            uid: text(owner, "/uid").to_owned(),
            name: text(owner, "/name").to_owned(),
            kind: text(owner, "/kind").to_owned(),
            is_controller: owner.get("controller") == Some(&Value::Bool(true)),
        }
    }
}

impl fmt::Display for OwnerLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&escaped_line(format!("{} {}", self.kind, self.name)))
    }
}

pub(crate) fn text<'a>(object: &'a Value, path: &str) -> &'a str {
    value_at(object, path).and_then(Value::as_str).unwrap_or_default()
}

pub(crate) fn items<'a>(object: &'a Value, path: &str) -> &'a [Value] {
    value_at(object, path).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

impl ObjectFacts {
    pub(crate) fn of(stored: &[u8]) -> ObjectFacts {
        ObjectFacts::in_folder("", stored)
    }

    /// Like `of`, for a value whose key is in the registry folder `folder`. In such a folder, a value that is neither a
    /// readable object nor JSON counts as opaque.
    pub(crate) fn in_folder(folder: &str, stored: &[u8]) -> ObjectFacts {
        let value = ReadableValue::of(stored);
        let mut facts = ObjectFacts::of_readable(folder, stored, &value);
        if let Some(object) = value.object()
            && !has_status(folder)
        {
            let data = [object.get("data"), object.get("binaryData")];
            facts.data_hash = Some(BuildHasherDefault::<DefaultHasher>::new().hash_one(data));
        }
        facts
    }

    /// Like `in_folder`, for a value that is already decoded. It leaves `data_hash` unset.
    pub(crate) fn of_readable(folder: &str, stored: &[u8], value: &ReadableValue) -> ObjectFacts {
        let Some(object) = value.object() else {
            let is_unknown = !folder.is_empty() && !matches!(value, ReadableValue::Json(..));
            return ObjectFacts { is_opaque: is_unknown || has_kubernetes_magic(stored), ..ObjectFacts::default() };
        };
        let mut conditions = value_at(object, "/status/conditions").and_then(Value::as_array).into_iter().flatten();
        let is_finished = conditions
            .any(|one| ["Complete", "Failed"].contains(&text(one, "/type")) && text(one, "/status") == "True");
        let mut managers: Vec<&str> = items(object, MANAGERS).iter().map(|entry| text(entry, "/manager")).collect();
        managers.retain(|manager| *manager != UNDO_MANAGER);
        let owner_entries = items(object, MANAGERS)
            .iter()
            .filter(|entry| value_at(entry, "/fieldsV1/f:metadata/f:ownerReferences").is_some());
        let owner_managers: Vec<&str> = owner_entries.map(|entry| text(entry, "/manager")).collect();
        let [api_version, kind, namespace, name] =
            ["/apiVersion", "/kind", "/metadata/namespace", "/metadata/name"].map(|path| text(object, path).to_owned());
        let identity = ObjectIdentity { api_version, kind, namespace, name };

        ObjectFacts {
            is_generated: are_controllers(&managers),
            is_manual: managers.iter().any(|manager| is_manual(manager)),
            has_manual_owners: !owner_managers.is_empty()
                && owner_managers.iter().all(|manager| is_manual(manager) && *manager != UNDO_MANAGER),
            is_automanaged: AUTOMANAGED.iter().any(|mark| text(object, mark) == "true"),
            is_finished: match text(object, "/kind") {
                "Job" => is_finished,
                "Pod" => ["Succeeded", "Failed"].contains(&text(object, "/status/phase")),
                _ => false,
            },
            has_work_left: !is_finished && value_at(object, "/spec/suspend") != Some(&Value::Bool(true)),
            is_object: true,
            is_opaque: false,
            is_terminating: !text(object, "/metadata/deletionTimestamp").is_empty(),
            has_finalizers: value_at(object, "/metadata/finalizers/0").is_some(),
            generation: value_at(object, "/metadata/generation").and_then(Value::as_i64).unwrap_or(0),
            uid: text(object, "/metadata/uid").to_owned(),
            owners: items(object, "/metadata/ownerReferences").iter().map(OwnerLink::of).collect(),
            volume: match text(object, "/kind") {
                "PersistentVolume" => Some(text(object, "/metadata/name").to_owned()),
                "PersistentVolumeClaim" => Some(text(object, "/spec/volumeName").to_owned()),
                _ => None,
            },
            claim_uid: text(object, "/spec/claimRef/uid").into(),
            data_hash: None,
            is_custom_account: (identity.kind == "ServiceAccount" && identity.name == "default")
                .then(|| ACCOUNT_SETTINGS.iter().any(|path| value_at(object, path).is_some())),
            is_secret: identity.is_secret(),
            is_namespace: identity.kind == "Namespace" && identity.group().is_empty(),
            ephemeral: Ephemeral::of_object(b"", &identity),
            is_account_token: text(object, "/type") == "kubernetes.io/service-account-token",
        }
    }

    /// Sets `ephemeral` from `key` if the object cannot be decoded (`is_opaque`), since its `kind` is then unknown.
    pub(crate) fn at(self, key: &[u8]) -> ObjectFacts {
        if self.is_opaque { ObjectFacts { ephemeral: Ephemeral::of_key(key), ..self } } else { self }
    }

    /// True if the value is a Kubernetes object, readable or not.
    pub(crate) fn is_of_apiserver(&self) -> bool {
        self.is_object || self.is_opaque
    }

    /// True if both objects have the same uid. False if either is opaque.
    fn has_uid_of(&self, other: &ObjectFacts) -> bool {
        !self.is_opaque && !other.is_opaque && self.uid == other.uid
    }

    /// True if `new` is a recreated object (same name, other uid) that lacks this object's data. Equal data do not
    /// count as lost: controllers create some ConfigMaps in each namespace, always with the same data.
    pub(crate) fn is_displaced_by(&self, new: &ObjectFacts, folder: &str) -> bool {
        let has_other_data = self.data_hash.zip(new.data_hash).map_or(contains_data(folder), |(old, new)| old != new);
        has_other_data && !self.has_uid_of(new)
    }

    /// True for an unreadable (opaque) object of a type that Kubernetes usually recreates or cleans up. Jobs are
    /// included: an unreadable Job may have finished, and could run again if it were restored.
    pub(crate) fn may_be_routine(&self, folder: &str) -> bool {
        self.is_opaque && (is_made_again(folder) || folder == "jobs")
    }

    /// Returns the owner reference whose controller has most likely deleted this object. `None` if no owner explains
    /// the deletion. For a PersistentVolumeClaim only a Pod counts, because controllers delete no other claims.
    pub(crate) fn deleting_owner(&self, folder: &str) -> Option<&OwnerLink> {
        // If kubectl or Helm has written the object, only a `controller: true` owner that they did not set counts. If
        // it is also a ConfigMap or a Secret, no owner counts: its controller would recreate it without the edits.
        let controls = |owner: &OwnerLink| owner.is_controller && !self.has_manual_owners && has_status(folder);
        let mut in_charge = self.owners.iter().filter(|owner| !self.is_manual || controls(owner));
        in_charge.find(|owner| folder != CLAIMS || owner.kind == "Pod")
    }

    pub(crate) fn owner_uids(&self) -> impl Iterator<Item = &str> {
        self.owners.iter().map(|owner| owner.uid.as_str())
    }

    pub(crate) fn upkeep(&self, folder: &str, kind: ActionKind) -> Option<Upkeep> {
        if let Some(kind) = self.ephemeral.or(Ephemeral::in_folder(folder)) {
            return Some(Upkeep::Ephemeral(kind));
        }
        let controller = self.owners.iter().find(|owner| owner.is_controller && !self.has_manual_owners);
        match folder {
            "ranges" | "ipaddresses" => Some(Upkeep::Repaired),
            _ if self.is_automanaged => Some(Upkeep::Repaired),
            "volumeattachments" => Some(Upkeep::Controlled("its node's controller".to_owned())),
            "services/endpoints" if self.is_generated => Some(Upkeep::Controlled("its Service".to_owned())),
            _ if kind == ActionKind::Revive && !MADE_AGAIN.contains(&folder) => None,
            _ if kind == ActionKind::Revert && contains_data(folder) => None,
            _ => controller.map(|owner| Upkeep::Controlled(owner.to_string())),
        }
    }
}
