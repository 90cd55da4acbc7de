//! The `managedFields` of an object that an undo writes: who owns its fields, and the undo's own entry.
//!
//! Reversed fields return to their earlier managers, so the next server-side apply meets no conflict. The undo's entry
//! owns no field. It only shows kubectl's users that the undo wrote, and an apiserver drops it at its next update.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use jiff::Timestamp;
use objects::internal::{encoded_like, exact_tree, with_managers_of};
use objects::{ReadableValue, value_at};
use serde_json::{Value, json};

use super::merge::Sides;
use crate::history::bookkeeping::{MANAGERS, UNDO_MANAGER};
use crate::history::facts::{items, text};

/// Builds the living object's `managedFields` with an edit reversed. Each manager loses the fields that the edit gave
/// it, and regains those that the edit took from it. Returns `None` if no manager owns a field afterwards.
pub(super) fn reversed(sides: Sides<'_>) -> Option<Value> {
    let [before, after, living] = sides.map(|list| {
        let identity = |entry| ["/operation", "/manager", "/subresource", "/apiVersion"].map(|path| text(entry, path));
        list.into_iter()
            .flat_map(|list| items(list, ""))
            .map(|entry| (identity(entry), entry))
            .collect::<BTreeMap<_, _>>()
    });

    let mut entries = Vec::new();
    for (identity, entry) in before.iter().chain(&living).collect::<BTreeMap<_, _>>() {
        let [had, got, has] = [&before, &after, &living].map(|side| {
            side.get(identity).and_then(|entry| entry.get("fieldsV1")).map(field_paths).unwrap_or_default()
        });
        let owned = &(&has - &(&got - &had)) | &(&had - &got);
        if owned.is_empty() {
            continue;
        }

        let mut set = json!({});
        for path in owned {
            path.into_iter()
                .try_fold(&mut set, |set, name| Some(set.as_object_mut()?.entry(name).or_insert(json!({}))));
        }
        let mut entry = entry.as_object()?.clone();
        entry.insert("fieldsV1".to_owned(), set);
        entries.push(Value::from(entry));
    }
    if entries.is_empty() { None } else { Some(entries.into()) }
}

/// Returns the path to each leaf of `set`, the `fieldsV1` tree of a `managedFields` entry.
fn field_paths(set: &Value) -> BTreeSet<Vec<&str>> {
    let mut paths = BTreeSet::new();
    for (name, inner) in set.as_object().into_iter().flatten() {
        let below = field_paths(inner);
        if below.is_empty() {
            paths.insert(vec![name.as_str()]);
        }
        paths.extend(below.into_iter().map(|rest| [vec![name.as_str()], rest].concat()));
    }
    paths
}

/// Adds the undo's entry to the `managedFields` of `value`. Returns `value` unchanged if it cannot be decoded exactly,
/// or if neither it nor `replaced`, the value that it overwrites, has `managedFields`.
pub(super) fn signed(value: Bytes, replaced: Option<&Bytes>) -> Bytes {
    let replaced = ReadableValue::of(replaced.map_or(&[], |replaced| replaced));
    with_entry(&value, &replaced).map_or(value, Bytes::from)
}

fn with_entry(value: &[u8], replaced: &ReadableValue) -> Option<Vec<u8>> {
    let object = exact_tree(value)?;
    value_at(&object, MANAGERS).or_else(|| value_at(replaced.object()?, MANAGERS))?;

    let time = Timestamp::from_second(Timestamp::now().as_second()).ok()?;
    let mut entries = items(&object, MANAGERS).to_vec();
    entries.retain(|entry| text(entry, "/manager") != UNDO_MANAGER);
    entries.push(json!({
        "manager": UNDO_MANAGER, "operation": "Update", "apiVersion": object.get("apiVersion"),
        "time": time.to_string(), "fieldsType": "FieldsV1", "fieldsV1": {},
    }));
    with_managers_of(value, &encoded_like(&json!({"metadata": {"managedFields": entries}}), value)?)
}
