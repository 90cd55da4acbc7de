//! What a listed change says about its author. The store records none, so these facts are all the evidence there is.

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

/// What a change does to its key. An object counts as deleted from the mark of its deletion on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum WriteKind {
    Creation,
    Edit,
    Deletion,
}

/// What a batch needs of one change.
#[derive(Clone, Debug)]
pub struct BatchEntry {
    pub key: Bytes,
    pub moment: pb::Moment,
    /// The change as its listing prints it.
    pub text: String,
    pub(super) kind: WriteKind,
    /// A deletion names no tool. There this is the program that managed the object, which may prune it.
    pub(super) tool: String,
    pub(super) cluster: Option<KubeRegistry>,
    pub(super) namespace: Option<String>,
    pub(super) helm: Option<HelmPart>,
    /// The keys of its namespace and definition, and the uids of its owners.
    pub(super) parents: Vec<Bytes>,
    /// How other changes name it among their parents.
    pub(super) names: Vec<Bytes>,
    /// It deletes a namespace or a definition.
    pub(super) is_teardown: bool,
    /// The holder of a lease wrote it, or the lease has ended. It is not listed.
    pub is_leased: bool,
    /// Equal for edits of the same fields of one key, and for a tool's creations or deletions in one folder.
    pub(super) shape: u64,
    pub(super) patterns: WritePatterns,
    /// The list sets these: it is an edit that is made again and again, or a plain key's change outside a series.
    pub(super) recurs: bool,
    pub(super) is_alone: bool,
}

impl BatchEntry {
    pub fn of(story: &ChangeStory, selection: &KeySelection) -> BatchEntry {
        let pb::Change { key, before, after, moment, .. } = &story.change;
        let paths = Vec::from_iter(story.changes.fields.iter().map(|field| field.path.as_str()));
        let kind = match story.verb {
            verb if verb == "deleted" || paths.contains(&"metadata.deletionTimestamp") => WriteKind::Deletion,
            "created" => WriteKind::Creation,
            _ => WriteKind::Edit,
        };

        let deleted = match (kind, before) {
            (WriteKind::Deletion, Some(last)) => Some(ReadableValue::of(&last.value)),
            _ => None,
        };
        let object = deleted.as_ref().or(story.value.as_ref()).and_then(ReadableValue::object).unwrap_or(&Value::Null);
        let tool = if kind == WriteKind::Deletion { program_of(object) } else { story.changes.authors.join(", ") };
        // Helm writes as both `Helm` and `helm`.
        let tool = escaped_line(tool.to_lowercase());

        let parts = selection.registry_of(key).parse(key);
        let owners = items(object, "/metadata/ownerReferences").iter().map(|owner| text(owner, "/uid"));
        let parents = selection.containers_of(key).into_iter().chain(owners.map(|uid| detached(uid.as_bytes())));
        let mut names = vec![detached(text(object, "/metadata/uid").as_bytes())];
        names.retain(|uid| !uid.is_empty());
        if selection.is_container(key) {
            names.push(detached(key));
        }

        let leases = Vec::from_iter(before.iter().chain(after).map(|version| version.lease));
        let shape = if kind == WriteKind::Edit { hash((&tool, key, paths)) } else { hash((&tool, folder(key), kind)) };
        BatchEntry {
            key: detached(key),
            moment: moment.unwrap_or_default(),
            text: String::new(),
            kind,
            tool,
            cluster: selection.cluster_of(key).cloned(),
            namespace: parts.and_then(|parts| parts.own_namespace()).map(str::to_owned),
            helm: parts.and_then(|parts| HelmPart::of(key, parts.namespace.unwrap_or_default(), object)),
            parents: parents.collect(),
            names,
            is_teardown: kind == WriteKind::Deletion && selection.is_container(key),
            is_leased: !leases.is_empty() && !leases.contains(&0),
            shape,
            patterns: patterns(key, after.as_ref().map_or(&[], |version| &version.value)),
            recurs: false,
            is_alone: false,
        }
    }

    pub fn verb(&self) -> &'static str {
        match self.kind {
            WriteKind::Creation => "created",
            WriteKind::Edit => "changed",
            WriteKind::Deletion => "deleted",
        }
    }

    /// True if kubectl or Helm made it, or may have.
    pub(super) fn may_be_manual(&self) -> bool {
        self.kind == WriteKind::Deletion || self.tool.is_empty() || is_manual(&self.tool)
    }
}

/// The first manager of an object that is neither a person's tool nor Kubernetes; empty if there is none.
fn program_of(object: &Value) -> String {
    let entries = items(object, MANAGERS).iter().filter(|entry| text(entry, "/subresource").is_empty());
    let mut managers = entries.map(|entry| text(entry, "/manager"));
    managers.find(|manager| !is_manual(manager) && !are_controllers(&[manager])).unwrap_or_default().to_owned()
}

/// A key up to its last slash.
pub(super) fn folder(key: &[u8]) -> &[u8] {
    let end = key.iter().rposition(|byte| *byte == b'/').map_or(0, |slash| slash + 1);
    key.split_at(end).0
}

pub(super) fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}
