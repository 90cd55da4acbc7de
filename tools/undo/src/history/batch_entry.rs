//! Extracts hints about who made a change. The store records no author, so these hints alone decide which changes form
//! a batch (a group that is undone together).

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use bytes::Bytes;
use objects::{ReadableValue, escaped_line};
use serde_json::Value;

use super::bookkeeping::{MANAGERS, are_controllers, is_manual};
use super::facts::{items, text};
use super::helm_records::HelmPart;
use super::series::{WritePatterns, patterns};
use crate::client::detached;
use crate::{ChangeStory, KeySelection, KubeRegistry, pb};

/// What a change does to its key. Setting an object's `deletionTimestamp` already counts as its deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum WriteKind {
    Creation,
    Edit,
    Deletion,
}

/// The facts about one change that batching needs. Facts that are only compared for equality are stored as hashes.
#[derive(Clone, Debug)]
pub struct BatchEntry {
    pub key: Bytes,
    pub moment: pb::Moment,
    /// The text that a listing prints for this change. `of` leaves it empty for the caller to fill in.
    pub text: String,
    /// True if every version in the change (old and new) is attached to an etcd lease. Such a change is not listed.
    pub is_leased: bool,
    /// True if a compaction has dropped the key's value before or after the change.
    pub lacks_value: bool,
    /// True if the change lies in a range of revisions that a replica has missed, so the state before it is unknown.
    pub is_in_hole: bool,
    pub(super) key_hash: u64,
    pub(super) kind: WriteKind,
    /// The field managers that made the change, in lower case. A deletion records none. For a deletion, this is the
    /// program that managed the object, since that program may have pruned it.
    pub(super) tool: String,
    pub(super) cluster: Option<KubeRegistry>,
    pub(super) namespace: Option<Bytes>,
    /// A stand-in for the unknown author: a hash of the cluster and `tool`. Unless an undo made the change, it includes
    /// `kind` for a deletion or an unknown tool. Changes with equal hashes may share a batch; `None` equals no other.
    pub(super) author: Option<u64>,
    /// Hashes of the key and the value, by which `find_authors` recognizes many similar writes as one script's. Set
    /// only if nothing else hints at the author: for a write without a tool, or a deletion outside namespaces.
    /// `find_authors` clears the `author` of such a change unless it is one of a script's writes.
    pub(super) patterns: Option<WritePatterns>,
    pub(super) helm: Option<HelmPart>,
    /// Hashes that identify the object's namespace, CRD and owners. `name` is the hash by which this object appears in
    /// the `parents` of others.
    pub(super) parents: Vec<u64>,
    pub(super) name: u64,
    /// The change deletes a namespace or a CRD.
    pub(super) is_teardown: bool,
    /// A hash that identifies repetitions of a change. It is equal for a tool's edits of the same fields of one key,
    /// and for a tool's creations, or its deletions, in one folder.
    pub(super) shape: u64,
}

impl BatchEntry {
    pub fn of(story: &ChangeStory, selection: &KeySelection) -> BatchEntry {
        let pb::Change { key, before, after, moment, is_by_undo, is_in_hole, .. } = &story.change;
        let paths = Vec::from_iter(story.changes.fields.iter().map(|field| field.path.as_str()));
        let kind = match story.verb {
            verb if verb == "deleted" || paths.contains(&"metadata.deletionTimestamp") => WriteKind::Deletion,
            "created" => WriteKind::Creation,
            _ => WriteKind::Edit,
        };

        let is_deletion = kind == WriteKind::Deletion;
        let deleted = if is_deletion { story.old.as_ref() } else { None };
        let object = deleted.or(story.value.as_ref()).and_then(ReadableValue::object).unwrap_or(&Value::Null);
        let tool = if is_deletion && !*is_by_undo { program_of(object) } else { story.changes.authors.join(", ") };
        // Helm writes as both `Helm` and `helm`.
        let tool = escaped_line(tool.to_lowercase());

        let cluster = selection.cluster_of(key);
        let prefix = cluster.map_or("", KubeRegistry::prefix);
        let namespace = cluster.and_then(|cluster| cluster.parse(key)?.own_namespace());
        let has_evidence = *is_by_undo || if is_deletion { namespace.is_some() } else { !tool.is_empty() };
        let action = if has_evidence && (!is_deletion || *is_by_undo) { None } else { Some(kind) };
        let is_container = selection.is_container(key);
        let is_teardown = is_deletion && is_container;

        let key_hash = hash(key);
        let by_uid = |uid: &str| hash((prefix, uid));
        let owners = items(object, "/metadata/ownerReferences").iter().map(|owner| by_uid(text(owner, "/uid")));
        let leases = Vec::from_iter(before.iter().chain(after).map(|version| version.lease));
        BatchEntry {
            key: detached(key),
            moment: moment.unwrap_or_default(),
            text: String::new(),
            is_leased: !leases.is_empty() && !leases.contains(&0),
            lacks_value: story.lacks_value() || story.lacks_deleted_version(),
            is_in_hole: *is_in_hole,
            key_hash,
            kind,
            cluster: cluster.cloned(),
            namespace: namespace.map(|name| detached(name.as_bytes())),
            author: if is_teardown { None } else { Some(hash((prefix, &tool, action))) },
            patterns: if has_evidence { None } else { Some(patterns(key, after.as_ref().map_or(&[], |kv| &kv.value))) },
            helm: if *is_by_undo { None } else { HelmPart::of(key, namespace, object) },
            parents: selection.containers_of(key).iter().map(hash).chain(owners).collect(),
            name: if is_container { key_hash } else { by_uid(text(object, "/metadata/uid")) },
            is_teardown,
            shape: if kind == WriteKind::Edit {
                hash((&tool, key_hash, paths))
            } else {
                hash((&tool, folder(key), kind))
            },
            tool,
        }
    }

    pub fn verb(&self) -> &'static str {
        match self.kind {
            WriteKind::Creation => "created",
            WriteKind::Edit => "changed",
            WriteKind::Deletion => "deleted",
        }
    }

    /// Returns the folder or namespace that changes with the same `author` must share to form a batch: the key's folder
    /// for a non-Kubernetes key or an entry with `patterns`, and otherwise the namespace.
    pub(super) fn place(&self) -> Bytes {
        if self.patterns.is_some() || self.cluster.is_none() {
            self.key.slice_ref(folder(&self.key))
        } else {
            self.namespace.clone().unwrap_or_default()
        }
    }

    /// True if a person may have made the change: it is a deletion, or by kubectl, Helm, an undo or an unknown tool.
    pub(super) fn may_be_manual(&self) -> bool {
        self.kind == WriteKind::Deletion || self.tool.is_empty() || is_manual(&self.tool)
    }
}

/// Returns the first field manager of `object` that is neither a person's tool nor a controller of Kubernetes. Managers
/// of subresources are skipped. Empty if there is none.
fn program_of(object: &Value) -> String {
    let entries = items(object, MANAGERS).iter().filter(|entry| text(entry, "/subresource").is_empty());
    let mut managers = entries.map(|entry| text(entry, "/manager"));
    managers.find(|manager| !is_manual(manager) && !are_controllers(&[manager])).unwrap_or_default().to_owned()
}

/// Returns `key` up to and including its last slash. Empty if it has no slash.
pub(crate) fn folder(key: &[u8]) -> &[u8] {
    let end = key.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
    key.split_at(end).0
}

pub(super) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}
