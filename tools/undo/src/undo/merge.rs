//! Applies the reverse of an edit to a later version of its object: a three-way merge.
//!
//! A field that the edit left alone keeps its current value. A field that still has the edit's value gets the earlier
//! one. A field with a third value is a conflict. Say an edit set the image, and an autoscaler then set the replicas:
//! the image goes back, and the replicas stay. The autoscaler's value stays even if the edit had also set the replicas.
//!
//! - List items are matched by a key such as `name`. A list without one, such as `args` or a Role's `rules`, is one
//!   field. So is a list that the edit reordered, and a structure that the edit added or removed, such as a probe.
//! - If the edit replaced an item, such as a host, and a later write replaced it again, that is a conflict. With
//!   `--force`, the list gets both the original item and the latest one.

use std::collections::{BTreeSet, HashMap};

use objects::internal::{encoded_like, exact_tree};
use objects::{FieldChange, ValueChanges};
use serde_json::{Map, Value};

use super::managers;
use crate::history::bookkeeping::{REPLICAS, has_autoscaler, is_bookkeeping};
use crate::history::facts::text;

/// The fields that the merge never reverts. They identify the object, or the apiserver or a controller maintains them.
const KEPT: [&str; 6] = [
    "status",
    "metadata.uid",
    "metadata.creationTimestamp",
    "metadata.generation",
    "metadata.annotations.deployment.kubernetes.io/revision",
    "metadata.annotations.deprecated.daemonset.template.generation",
];
const LAST_APPLIED: &str = "metadata.annotations.kubectl.kubernetes.io/last-applied-configuration";

/// The maps whose entries are independent, so that a missing map counts as empty. Any other structure that is added or
/// removed, such as a probe, is one field.
const MAPS: [&str; 7] = ["annotations", "binaryData", "data", "labels", "limits", "nodeSelector", "requests"];

/// The pairs of fields that may identify the items of a list, tried in this order. Every item must have the first field
/// of the pair. The second field is part of an item's identity only if the item has it.
const ITEM_KEYS: [[&str; 2]; 7] = [
    ["uid", ""],
    ["mountPath", ""],
    ["name", "namespace"],
    ["containerPort", "protocol"],
    ["port", "protocol"],
    ["key", "effect"],
    ["host", ""],
];

/// Three versions of one part of an object: before the edit, after it, and now. `None` means that the part is absent.
pub(super) type Sides<'a> = [Option<&'a Value>; 3];

/// Who made the latest change to `spec.replicas` after the edit that is being reversed.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Scaler {
    User,
    Autoscaler,
}

impl Scaler {
    pub(super) fn of(changes: &ValueChanges) -> Option<Scaler> {
        let scaler = if has_autoscaler(&changes.authors) { Scaler::Autoscaler } else { Scaler::User };
        changes.fields.iter().any(|field| field.path == REPLICAS).then_some(scaler)
    }
}

/// The result of removing an edit from a living object.
pub(super) struct ReversedEdit {
    /// The merged value. A field in conflict has its value from before the edit.
    pub(super) value: Vec<u8>,
    /// The conflicts: later changes to fields that the edit had also changed.
    pub(super) conflicts: Vec<FieldChange>,
}

/// Reverses the edit from `before` to `after` in `living`, by a three-way merge. If `scaler` is an autoscaler, the
/// replicas stay as in `living`. Returns `None` unless all three are readable objects of one kind and API version.
pub(super) fn reverse_edit(before: &[u8], after: &[u8], living: &[u8], scaler: Option<Scaler>) -> Option<ReversedEdit> {
    let trees = [exact_tree(before)?, exact_tree(after)?, exact_tree(living)?].map(as_served);
    for name in ["apiVersion", "kind"] {
        let [before, after, living] = trees.each_ref().map(|tree| tree.get(name));
        if before != living || after != living {
            return None;
        }
    }

    let mut merge =
        TreeMerge { also_kept: (scaler == Some(Scaler::Autoscaler)).then_some(REPLICAS), conflicts: Vec::new() };
    let tree = merge.value("", trees.each_ref().map(Some))?;
    Some(ReversedEdit { value: encoded_like(&tree, living)?, conflicts: merge.conflicts })
}

/// Copies the pod template's labels to a Job that has none, as an apiserver does when it serves the Job. Otherwise the
/// Job's first update would seem to add those labels.
fn as_served(mut object: Value) -> Value {
    if text(&object, "/apiVersion") == "batch/v1"
        && let Some(labels) = object.pointer("/spec/template/metadata/labels").cloned()
        && let Some(Value::Object(metadata)) = object.get_mut("metadata")
    {
        metadata.entry("labels").or_insert(labels);
    }
    object
}

#[derive(Default)]
struct TreeMerge {
    also_kept: Option<&'static str>,
    conflicts: Vec<FieldChange>,
}

impl TreeMerge {
    fn value(&mut self, path: &str, sides: Sides<'_>) -> Option<Value> {
        let [before, after, living] = sides;
        if before == after || before == living || KEPT.contains(&path) || self.also_kept == Some(path) {
            return living.cloned();
        }
        if path == "metadata.managedFields" {
            return managers::reversed(sides);
        }
        if after == living && !KEPT.iter().chain(&self.also_kept).any(|kept| kept.starts_with(path)) {
            return before.cloned();
        }

        if let Some(merged) = self.parts(path, sides) {
            let is_empty =
                merged.as_object().is_some_and(Map::is_empty) || merged.as_array().is_some_and(Vec::is_empty);
            return if is_empty && before != Some(&merged) && (sides.contains(&None) || is_map(path)) {
                None
            } else {
                Some(merged)
            };
        }

        let later = FieldChange { path: path.to_owned(), old: after.cloned(), new: living.cloned() };
        if is_bookkeeping(&later) && after != living {
            return later.new;
        }
        if after != living {
            self.conflicts.push(later);
        }
        before.cloned()
    }

    /// Merges a map, list or structure member by member. Returns `None` if the value can only be merged as a whole.
    fn parts(&mut self, path: &str, sides: Sides<'_>) -> Option<Value> {
        let present = || sides.into_iter().flatten();
        if path == LAST_APPLIED {
            return last_applied(sides);
        }
        if present().all(Value::is_array) {
            return self.items(path, sides);
        }
        if !present().all(Value::is_object) || (sides.contains(&None) && !is_map(path)) {
            return None;
        }

        let names: BTreeSet<&String> = present().filter_map(Value::as_object).flat_map(Map::keys).collect();
        let mut members = Map::new();
        for name in names {
            let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
            if let Some(value) = self.value(&path, sides.map(|side| side?.get(name))) {
                members.insert(name.clone(), value);
            }
        }
        Some(members.into())
    }

    /// Merges a list item by item. The living items keep their order, and an item that the edit removed is put back
    /// after its old predecessor. Returns `None` if the items have no unique key, or if the edit reordered them.
    fn items(&mut self, path: &str, sides: Sides<'_>) -> Option<Value> {
        let lists = ITEM_KEYS.iter().find_map(|key| {
            let [before, after, living] = sides.map(|side| KeyedList::of(path, side, *key));
            Some([before?, after?, living?])
        })?;
        let [before, after, living] = &lists;
        if !before.shared_with(after).eq(after.shared_with(before)) {
            return None;
        }

        // The edit changed an item's key, such as a host, and a later write changed that key again.
        if before.own_item([after, living]).is_some()
            && let Some(old) = after.own_item([before, living])
            && let Some(new) = living.own_item([before, after])
        {
            self.conflicts.push(FieldChange { path: path.to_owned(), old: Some(old.clone()), new: Some(new.clone()) });
        }

        let mut returning = HashMap::<Option<&String>, Vec<&String>>::new();
        let mut neighbour = None;
        for label in &before.labels {
            if living.items.contains_key(label) {
                neighbour = Some(label);
            } else {
                returning.entry(neighbour).or_default().push(label);
            }
        }

        let mut order = returning.remove(&None).unwrap_or_default();
        for label in &living.labels {
            order.push(label);
            order.extend(returning.remove(&Some(label)).unwrap_or_default());
        }
        let item = |label: &String| {
            self.value(&format!("{path}[{label}]"), lists.each_ref().map(|list| list.items.get(label).copied()))
        };
        Some(order.into_iter().filter_map(item).collect())
    }
}

fn is_map(path: &str) -> bool {
    path.rsplit('.').next().is_some_and(|name| MAPS.contains(&name))
}

/// Merges the manifest in kubectl's `last-applied-configuration` annotation in the same way as the object. The next
/// `kubectl apply` uses that manifest to decide which fields to remove. Returns `None` if a version of the annotation
/// is missing or unreadable.
fn last_applied(sides: Sides<'_>) -> Option<Value> {
    let [before, after, living] = sides.map(|side| exact_tree(side?.as_str()?.as_bytes()));
    let manifest = TreeMerge::default().value("", [Some(&before?), Some(&after?), Some(&living?)])?;
    Some(String::from_utf8(encoded_like(&manifest, b"{}")?).ok()?.into())
}

/// A list indexed by each item's unique id, its *label*: the values of its `ITEM_KEYS` fields, or a finalizer's name.
#[derive(Default)]
struct KeyedList<'a> {
    labels: Vec<String>,
    items: HashMap<String, &'a Value>,
}

impl<'a> KeyedList<'a> {
    fn of(path: &str, list: Option<&'a Value>, [first, second]: [&str; 2]) -> Option<KeyedList<'a>> {
        let mut keyed = KeyedList::default();
        for item in list.and_then(Value::as_array).into_iter().flatten() {
            let key = if path == "metadata.finalizers" { item } else { item.get(first)? };
            let mut label = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
            if let Some(more) = item.get(second).and_then(Value::as_str) {
                label = format!("{label}/{more}");
            }

            if keyed.items.insert(label.clone(), item).is_some() {
                return None;
            }
            keyed.labels.push(label);
        }
        Some(keyed)
    }

    /// Returns the first item of this list whose label is in neither of `others`, if there is one.
    fn own_item(&self, others: [&KeyedList<'_>; 2]) -> Option<&Value> {
        let label = self.labels.iter().find(|label| others.iter().all(|other| !other.items.contains_key(*label)))?;
        self.items.get(label).copied()
    }

    fn shared_with(&self, other: &KeyedList<'_>) -> impl Iterator<Item = &String> {
        self.labels.iter().filter(|label| other.items.contains_key(*label))
    }
}
