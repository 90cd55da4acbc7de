//! Finds the tool that made a change, in the `managedFields` of the new version.

use serde_json::{Map, Value};

use crate::changes::PathStep;

/// The manager that owns a field. Several may own its parents, so the deepest claim wins. A tie names nobody.
pub(crate) fn owner(object: &Value, path: &[PathStep<'_>]) -> Option<String> {
    let claims: Vec<_> =
        entries(object).filter_map(|entry| Some((claim(entry.get("fieldsV1")?, path)?, entry))).collect();
    let deepest = claims.iter().map(|(depth, _)| *depth).max().filter(|depth| *depth > 0)?;
    only_name(claims.into_iter().filter(|(depth, _)| *depth == deepest).map(|(_, entry)| entry))
}

/// The one manager that is new or has a new time. A removed field has no owner, so only this can name its remover.
pub(crate) fn only_active(old: Option<&Value>, new: &Value) -> Option<String> {
    let same = |one: &Value, other: &Value| {
        ["manager", "subresource", "time"].iter().all(|name| one.get(name) == other.get(name))
    };
    only_name(entries(new).filter(|entry| !old.into_iter().flat_map(entries).any(|old| same(old, entry))))
}

fn entries(object: &Value) -> impl Iterator<Item = &Value> {
    object.pointer("/metadata/managedFields").and_then(Value::as_array).into_iter().flatten()
}

fn only_name<'a>(mut entries: impl Iterator<Item = &'a Value>) -> Option<String> {
    let entry = entries.next().filter(|_| entries.next().is_none())?;
    let manager = entry.get("manager")?.as_str()?;
    Some(
        entry.get("subresource").and_then(Value::as_str).map_or(manager.to_owned(), |part| format!("{manager}/{part}")),
    )
}

/// The number of steps that a set of fields follows; `None` if it turns elsewhere. An empty set owns all below it.
fn claim(set: &Value, path: &[PathStep<'_>]) -> Option<usize> {
    let set = set.as_object()?;
    let Some((step, rest)) = path.split_first().filter(|_| !set.is_empty()) else { return Some(0) };
    let inner = match step {
        PathStep::Field(name) => set.get(&format!("f:{name}"))?,
        PathStep::Item(_, item) => set.iter().find(|(selector, _)| selects(selector, item))?.1,
    };
    Some(claim(inner, rest)? + 1)
}

/// True if a selector such as `k:{"name":"nginx"}` means this item.
fn selects(selector: &str, item: &Value) -> bool {
    let fields = selector.strip_prefix("k:").and_then(|json| serde_json::from_str::<Map<_, _>>(json).ok());
    fields.is_some_and(|fields| fields.iter().all(|(name, value)| item.get(name) == Some(value)))
}
