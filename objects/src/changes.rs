//! The fields in which two values differ.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::Value;
use similar::TextDiff;

use crate::authors;
use crate::text::{escaped_json, escaped_line, escaped_text};
use crate::value::ReadableValue;

/// These only repeat other changes, and are shown only if there are none.
const ECHOES: [&str; 2] =
    ["metadata.generation", "metadata.annotations.kubectl.kubernetes.io/last-applied-configuration"];
/// After this time a diff of texts is still right, but no longer the shortest.
const PATIENCE: Duration = Duration::from_millis(200);

/// One field that differs.
#[derive(Clone, Debug, PartialEq)]
pub struct FieldChange {
    /// As in `spec.containers[nginx].image`; empty for the whole value.
    pub path: String,
    /// `None` if the field is new.
    pub old: Option<Value>,
    /// `None` if the field was removed.
    pub new: Option<Value>,
}

/// The difference between two versions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ValueChanges {
    /// Never `managedFields`.
    pub fields: Vec<FieldChange>,
    /// The field managers that own the changed fields: names of tools, with their subresource.
    pub authors: Vec<String>,
}

/// A step into a value: a field, or an item of a list with its label.
#[derive(Clone)]
pub(crate) enum PathStep<'a> {
    Field(&'a str),
    Item(String, &'a Value),
}

impl ValueChanges {
    /// Compares two versions. Without an old one there are no fields, and the author is the creator.
    pub fn between(old: Option<&ReadableValue>, new: &ReadableValue) -> ValueChanges {
        let mut changes = ValueChanges::default();
        if let Some(old) = old {
            compare(
                &mut Vec::new(),
                Some(&old.without_managers()),
                Some(&new.without_managers()),
                &mut |path, field| {
                    changes
                        .authors
                        .extend(new.object().filter(|_| field.new.is_some()).and_then(|new| authors::owner(new, path)));
                    changes.fields.push(field);
                },
            );
            // Equal JSON may differ in its spaces, or in digits that a float loses.
            if let (ReadableValue::Json(_, old), ReadableValue::Json(_, new), []) = (old, new, &*changes.fields) {
                return ValueChanges::between(
                    Some(&ReadableValue::Text(old.clone())),
                    &ReadableValue::Text(new.clone()),
                );
            }
        }
        let Some(new) = new.object() else { return changes };
        if changes.fields.iter().any(|field| !ECHOES.contains(&field.path.as_str())) {
            changes.fields.retain(|field| !ECHOES.contains(&field.path.as_str()));
        }
        if changes.authors.is_empty() {
            changes.authors.extend(authors::only_active(old.and_then(ReadableValue::object), new));
        }
        changes.authors.sort_unstable();
        changes.authors.dedup();
        changes
    }

    /// Removes the changes of an object's `status`, and all changes if they came through that subresource.
    pub fn skip_status(&mut self) {
        let only_status = !self.authors.is_empty() && self.authors.iter().all(|author| author.ends_with("/status"));
        self.fields.retain(|field| !only_status && field.path.split(['.', '[']).next() != Some("status"));
    }
}

fn compare<'a>(
    path: &mut Vec<PathStep<'a>>,
    old: Option<&'a Value>,
    new: Option<&'a Value>,
    found: &mut dyn FnMut(&[PathStep<'a>], FieldChange),
) {
    if old == new {
        return;
    }
    let inner = inner_pairs(old, new);
    if inner.is_empty() {
        let spelt = path.iter().enumerate().map(|(depth, step)| match step {
            PathStep::Field(name) if depth == 0 => (*name).to_owned(),
            PathStep::Field(name) => format!(".{name}"),
            PathStep::Item(label, _) => format!("[{label}]"),
        });
        found(path, FieldChange { path: spelt.collect(), old: old.cloned(), new: new.cloned() });
    }
    for (step, old, new) in inner {
        path.push(step);
        compare(path, old, new, found);
        path.pop();
    }
}

/// The parts of two values that belong together; none if the values are compared as wholes.
fn inner_pairs<'a>(
    old: Option<&'a Value>,
    new: Option<&'a Value>,
) -> Vec<(PathStep<'a>, Option<&'a Value>, Option<&'a Value>)> {
    let both = || old.into_iter().chain(new);
    if both().all(Value::is_object) {
        let names: BTreeSet<&String> = both().filter_map(Value::as_object).flat_map(|fields| fields.keys()).collect();
        let get = |value: Option<&'a Value>, name| value?.get(name);
        return names.into_iter().map(|name| (PathStep::Field(name), get(old, name), get(new, name))).collect();
    }
    if !both().all(|value| value.as_array().is_some_and(|items| items.iter().all(Value::is_object))) {
        return Vec::new();
    }
    let [old, new] = [old, new].map(|list| list.and_then(Value::as_array).map_or(&[][..], Vec::as_slice));
    let labels = ["name", "type"].into_iter().find_map(|field| labels(old, new, field));
    let numbers = || (0..old.len().max(new.len())).map(|nth| (nth.to_string(), [old.get(nth), new.get(nth)])).collect();
    let pairs = labels.unwrap_or_else(numbers).into_iter();
    pairs.filter_map(|(label, [old, new])| Some((PathStep::Item(label, new.or(old)?), old, new))).collect()
}

type LabelledPair<'a> = (String, [Option<&'a Value>; 2]);

/// Pairs items by a field. `None` unless all have their own text there, and keep their order: order can matter.
fn labels<'a>(old: &'a [Value], new: &'a [Value], field: &str) -> Option<Vec<LabelledPair<'a>>> {
    let mut places = BTreeMap::<&str, [Option<usize>; 2]>::new();
    for (side, items) in [old, new].into_iter().enumerate() {
        for (nth, item) in items.iter().enumerate() {
            if places.entry(item.get(field)?.as_str()?).or_default().get_mut(side)?.replace(nth).is_some() {
                return None;
            }
        }
    }
    let moves: BTreeMap<usize, usize> = places.values().filter_map(|[old, new]| old.zip(*new)).collect();
    let pair = |[was, is]: [Option<usize>; 2]| [was.and_then(|nth| old.get(nth)), is.and_then(|nth| new.get(nth))];
    moves
        .values()
        .is_sorted()
        .then(|| places.into_iter().map(|(label, places)| (label.to_owned(), pair(places))).collect())
}

impl FieldChange {
    /// The old and the new value, each on one escaped line.
    pub fn sides(&self) -> [String; 2] {
        let is_mixed =
            self.old.as_ref().zip(self.new.as_ref()).is_some_and(|(old, new)| old.is_string() != new.is_string());
        [&self.old, &self.new].map(|side| match side {
            None => "(none)".to_owned(),
            Some(Value::String(text)) if !is_mixed && !text.is_empty() && text.trim() == text => escaped_line(text),
            Some(other) => escaped_json(other, false),
        })
    }

    /// The escaped lines of a unified diff, if the field is a text of several lines.
    pub fn text_diff(&self) -> Option<Vec<String>> {
        let [old, new] = [&self.old, &self.new].map(|side| side.as_ref().map_or(Some(""), Value::as_str));
        let (old, new) =
            old.zip(new).filter(|(old, new)| old.trim_end().contains('\n') || new.trim_end().contains('\n'))?;
        let (old, new) = (escaped_text(old), escaped_text(new));
        let diff = TextDiff::configure().timeout(PATIENCE).diff_lines(&old, &new);
        let diff = diff.unified_diff().context_radius(1).missing_newline_hint(false).to_string();
        Some(diff.lines().map(str::to_owned).collect())
    }

    /// The change for a terminal: `path: old -> new`, or the path and a diff.
    pub fn lines(&self) -> Vec<String> {
        let head = (!self.path.is_empty()).then(|| escaped_line(&self.path) + ":").into_iter();
        match self.text_diff() {
            Some(diff) => head.chain(diff.into_iter().map(|line| format!("  {line}"))).collect(),
            None => vec![head.chain([self.sides().join(" -> ")]).collect::<Vec<_>>().join(" ")],
        }
    }
}
