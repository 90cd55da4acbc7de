//! Describes a change: what happened to the key, by which tool, and to which fields.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine};
use objects::internal::exact_tree;
use objects::{FieldChange, ReadableValue, ValueChanges, escaped_json_line, escaped_line};
use serde::Serialize;
use serde_json::Value;

use super::bookkeeping::{self, UNDO_MANAGER};
use super::facts::text;
use crate::{pb, when};

/// The prefix of the name of a protobuf field that our schema tables lack. The field number follows it.
pub(crate) const UNKNOWN_FIELD: &str = "unknownField";

/// True for a key below a folder `secrets`, and for a Secret of Kubernetes under any key.
pub fn is_secret(key: &[u8], value: Option<&ReadableValue>) -> bool {
    let kind = value.and_then(ReadableValue::object).and_then(|object| object.get("kind"));
    objects::keys::may_be_secret(key) || kind.is_some_and(|kind| kind == "Secret")
}

/// Returns the field changes between the stored values `old` and `new`.
pub(crate) fn compared(old: &[u8], new: &[u8]) -> ValueChanges {
    let mut changes = ValueChanges::between(Some(&ReadableValue::of(old)), &ReadableValue::of(new));
    find_zero_fields(&mut changes, old, new);
    changes
}

/// Adds to `changes` the edits of protobuf fields that our Kubernetes schemas lack, and that are `false` or 0 on one
/// side. `ReadableValue` omits such fields, since a newer apiserver adds some to every object that it writes. So they
/// are added only if nothing else changed, apart from the generation and bookkeeping annotations.
fn find_zero_fields(changes: &mut ValueChanges, old: &[u8], new: &[u8]) {
    let is_side_effect = |field: &FieldChange| bookkeeping::is_bookkeeping(field) && !bookkeeping::is_status(field);
    if changes.fields.iter().all(is_side_effect)
        && let [Some(old), Some(new)] = [old, new].map(|side| exact_tree(side).map(ReadableValue::Object))
    {
        for field in ValueChanges::between(Some(&old), &new).fields {
            // In the paths of `exact_tree`, a space and the protobuf message's name follow the field's name. Cut them
            // off.
            if let Some((path, _)) = field.path.rsplit_once(' ').filter(|(path, _)| path.contains(UNKNOWN_FIELD)) {
                changes.fields.retain(|field| !is_side_effect(field));
                changes.fields.push(FieldChange { path: path.to_owned(), ..field.clone() });
            }
        }
    }
}

/// A change of one key, with its decoded values and the diff of their fields.
#[derive(Debug)]
pub struct ChangeStory {
    pub change: pb::Change,
    /// `created`, `changed` or `deleted`.
    pub verb: &'static str,
    pub changes: ValueChanges,
    /// The values before and after the change.
    pub old: Option<ReadableValue>,
    pub value: Option<ReadableValue>,
}

/// A line of `-o json`. The fields are in alphabetical order, like the JSON keys within `value`.
#[derive(Serialize)]
struct StoryJson<'a> {
    action: &'a str,
    by: &'a [String],
    changes: Vec<FieldJson<'a>>,
    generation: Option<i64>,
    key: String,
    key_base64: String,
    redacted: bool,
    resource_version: Option<String>,
    revision: Option<i64>,
    time: Option<String>,
    value: Option<Cow<'a, Value>>,
    value_not_kept: bool,
}

#[derive(Serialize)]
struct FieldJson<'a> {
    new: &'a Option<Value>,
    old: &'a Option<Value>,
    path: &'a str,
}

impl ChangeStory {
    pub fn new(change: pb::Change) -> ChangeStory {
        let [old, value] =
            [&change.before, &change.after].map(|side| side.as_ref().map(|kv| ReadableValue::of(&kv.value)));
        let verb = match &change.after {
            None => "deleted",
            Some(after) if old.is_none() && (after.version == 1 || change.moment.is_none()) => "created",
            Some(_) => "changed",
        };
        if change.before_is_not_kept || change.after_is_not_kept {
            let value = if change.after_is_not_kept { None } else { value };
            return ChangeStory { change, verb, changes: ValueChanges::default(), old: None, value };
        }

        let mut changes = value.as_ref().map(|new| ValueChanges::between(old.as_ref(), new)).unwrap_or_default();
        if let Some(plain) = value.as_ref().filter(|value| old.is_none() && value.object().is_none()) {
            changes.fields.push(FieldChange { path: String::new(), old: None, new: Some(plain.json()) });
        }
        if let (Some(before), Some(after)) = (&change.before, &change.after) {
            find_zero_fields(&mut changes, &before.value, &after.value);
        }

        if change.is_by_undo {
            changes.authors = vec![UNDO_MANAGER.to_owned()];
        }
        ChangeStory { change, verb, changes, old, value }
    }

    pub fn revision(&self) -> i64 {
        self.change.moment.unwrap_or_default().revision
    }

    /// True if the value before or after the change was not kept, so that no field is known.
    pub fn lacks_value(&self) -> bool {
        self.change.before_is_not_kept || self.change.after_is_not_kept
    }

    /// True for a deletion whose previous version a compaction has dropped. In a replica's hole, that version may never
    /// have been seen instead.
    pub(crate) fn lacks_deleted_version(&self) -> bool {
        self.change.before.is_none() && self.change.after.is_none() && !self.change.is_in_hole
    }

    /// True if a field has changed, or if that is unknown because a value was not kept.
    pub fn has_news(&self) -> bool {
        self.lacks_value() || !self.changes.fields.is_empty()
    }

    /// True if the key had a value before this change, but that version is no longer kept.
    pub fn lacks_previous_version(&self) -> bool {
        self.verb == "changed" && self.change.before.is_none()
    }

    /// True if the change is a deliberate edit of an existing key, or may be one because a value was not kept. False
    /// for a creation, a deletion, an unchanged value, and a change of only the status or of controllers' bookkeeping.
    pub fn is_edit(&self) -> bool {
        let (Some(before), Some(after)) = (&self.change.before, &self.change.after) else { return false };
        if self.lacks_value() {
            return true;
        }
        if self.metadata().is_none() {
            return before.value != after.value;
        }

        let (Some(old), Some(new)) = (&self.old, &self.value) else { return false };
        if self.changes.fields.iter().any(bookkeeping::is_taint)
            && bookkeeping::manual_taints(old) != bookkeeping::manual_taints(new)
        {
            return true;
        }

        let is_maintained =
            |field: &FieldChange| bookkeeping::is_taint(field) || bookkeeping::is_aggregated(field, new);
        if !self.changes.fields.iter().any(is_maintained) {
            return bookkeeping::is_edit(&self.changes);
        }
        let mut others = self.changes.clone();
        others.fields.retain(|field| !is_maintained(field));
        bookkeeping::is_edit(&others)
    }

    /// Returns the edited fields of an object that is terminating both before and after the change. Bookkeeping and the
    /// fields that a deletion itself changes, such as finalizers, are left out.
    pub(crate) fn edits_in_deletion(&self) -> Vec<&FieldChange> {
        let is_terminating = [&self.old, &self.value].into_iter().all(|side| {
            let object = side.as_ref().and_then(ReadableValue::object);
            object.is_some_and(|object| !text(object, "/metadata/deletionTimestamp").is_empty())
        });
        if !is_terminating || !self.is_edit() {
            return Vec::new();
        }
        let fields = self.changes.fields.iter();
        fields.filter(|field| !bookkeeping::is_bookkeeping(field) && !bookkeeping::is_of_deletion(field)).collect()
    }

    /// Removes an object's status fields from the diff. `None` if nothing else changed.
    pub fn without_status(mut self) -> Option<ChangeStory> {
        if self.change.before.is_none() || self.value.as_ref().and_then(ReadableValue::object).is_none() {
            return Some(self);
        }

        if self.is_edit() {
            self.changes.fields.retain(|field| !bookkeeping::is_status(field));
        } else {
            self.changes.skip_status();
        }
        self.has_news().then_some(self)
    }

    /// Returns the verb and the field managers, as in `changed by kubectl-set`.
    pub fn headline(&self) -> String {
        match self.changes.authors.as_slice() {
            _ if self.lacks_value() => format!("{} (value not kept)", self.verb),
            [] => self.verb.to_owned(),
            authors => format!("{} by {}", self.verb, escaped_line(authors.join(", "))),
        }
    }

    /// The `metadata` of the new version, if it is an object of Kubernetes.
    fn metadata(&self) -> Option<&Value> {
        self.value.as_ref()?.object()?.get("metadata")
    }

    /// Returns the new version's `metadata.generation`. `None` for a kind without one, such as a ConfigMap.
    pub fn generation(&self) -> Option<i64> {
        self.metadata()?.get("generation")?.as_i64().filter(|generation| *generation > 0)
    }

    /// Returns the new version's `resourceVersion`: the key's `mod_revision` as a string. The apiserver does not store
    /// it.
    fn resource_version(&self) -> Option<String> {
        self.metadata().and(self.change.after.as_ref()).map(|version| version.mod_revision.to_string())
    }

    /// Formats the change as one escaped line of `-o json`. The values of a Secret are left out unless `shows_secrets`.
    pub fn json(&self, shows_secrets: bool) -> String {
        let redacted = !shows_secrets && self.is_of_secret();
        let fields = self.changes.fields.iter().map(|field| {
            let [old, new] = if redacted { [&None, &None] } else { [&field.old, &field.new] };
            FieldJson { new, old, path: &field.path }
        });
        let key = &self.change.key;
        let moment = self.change.moment;
        escaped_json_line(&StoryJson {
            action: self.verb,
            by: &self.changes.authors,
            changes: fields.collect(),
            generation: self.generation(),
            key: str::from_utf8(key).map_or_else(|_| escaped_line(key), str::to_owned),
            key_base64: BASE64_STANDARD.encode(key),
            redacted,
            resource_version: self.resource_version(),
            revision: moment.map(|moment| moment.revision),
            time: moment.and_then(|moment| when::spelt(moment.time_ms, "%FT%T%:z")),
            value: if redacted { None } else { self.value.as_ref().map(ReadableValue::tree) },
            value_not_kept: self.lacks_value(),
        })
    }

    /// True if either side of the change is a Secret.
    pub fn is_of_secret(&self) -> bool {
        is_secret(&self.change.key, self.value.as_ref()) || is_secret(&self.change.key, self.old.as_ref())
    }
}

#[cfg(test)]
mod tests {
    use rpc_wire::pb::mvccpb::KeyValue;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_objects_of_kubernetes_have_a_resource_version_and_a_generation() {
        for (value, expected) in [
            (r#"{"apiVersion": "v1", "kind": "Widget", "metadata": {"name": "a", "generation": 3}}"#, json!(["87", 3])),
            (r#"{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}"#, json!(["87", null])),
            (r#"{"metadata": {"generation": 3}}"#, json!([null, null])),
            ("text", json!([null, null])),
        ] {
            let after = Some(KeyValue { value: value.into(), mod_revision: 87, ..KeyValue::default() });
            let line = ChangeStory::new(pb::Change { after, ..pb::Change::default() }).json(false);
            let printed: Value = serde_json::from_str(&line).expect("a line is JSON");
            assert_eq!(printed.to_string(), line, "the members are sorted");
            assert_eq!(json!([printed.get("resource_version"), printed.get("generation")]), expected, "{value}");
        }
    }
}
