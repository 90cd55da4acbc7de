//! The fields in which two values differ.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde_json::Value;

use crate::authors::{self, PathClaims};
use crate::limits::{Allowance, CHANGES_BYTES_MAX, DIFF_LINES_MAX, length_and_hash, tree_bytes};
use crate::line_diff::unified_diff;
use crate::long_numbers::{stored_string, unmarked};
use crate::text::{escaped_json, escaped_line, escaped_text};
use crate::value::ReadableValue;

/// Changes of these fields only repeat other changes, so they are shown only if nothing else changed.
const DERIVED_FIELDS: [&str; 2] =
    ["metadata.generation", "metadata.annotations.kubectl.kubernetes.io/last-applied-configuration"];
/// The bytes in memory of a changed field, without its path and its values.
const FIELD_BYTES: usize = 256;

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

/// The diff of two versions.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ValueChanges {
    /// The changed fields, never `managedFields`. If there are too many, the last entry has the number of the rest, and
    /// the length and hash of both versions.
    pub fields: Vec<FieldChange>,
    /// The field managers that own the changed fields: names of tools, with their subresource.
    pub authors: Vec<String>,
}

/// One segment of a path into a value: a field, or an item of a list with its label.
pub(crate) enum PathSegment<'a> {
    Field(&'a str),
    Item(String, &'a Value),
}

impl ValueChanges {
    /// Compares two versions. Without an old one there are no fields, and the author is the creator.
    pub fn between(old: Option<&ReadableValue>, new: &ReadableValue) -> ValueChanges {
        let mut changes = ValueChanges::default();
        if let Some(old) = old {
            changes = Comparison::of(old, new);
            // Equal JSON may differ in its spaces, or in the spelling of its numbers.
            if let (ReadableValue::Json(_, old), ReadableValue::Json(_, new), []) = (old, new, &*changes.fields) {
                return ValueChanges::between(
                    Some(&ReadableValue::Text(old.clone())),
                    &ReadableValue::Text(new.clone()),
                );
            }
        }
        let Some(new) = new.object() else { return changes };
        if changes.fields.iter().any(|field| !DERIVED_FIELDS.contains(&field.path.as_str())) {
            changes.fields.retain(|field| !DERIVED_FIELDS.contains(&field.path.as_str()));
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

/// A walk through two values.
struct Comparison<'a> {
    path: Vec<PathSegment<'a>>,
    skips_managers: bool,
    allowance: Allowance,
    fields: Vec<FieldChange>,
    /// The changed fields that exceeded the allowance.
    more: usize,
    /// The entries of `managedFields` that own changed fields.
    owners: HashSet<usize>,
}

impl<'a> Comparison<'a> {
    fn of(old: &ReadableValue, new: &ReadableValue) -> ValueChanges {
        let skips_managers = old.object().is_some() && new.object().is_some();
        let [was, is] = [old, new].map(|side| if skips_managers { side.tree() } else { side.tree_without_managers() });
        let mut walk = Comparison {
            path: Vec::new(),
            skips_managers,
            allowance: Allowance::new(CHANGES_BYTES_MAX),
            fields: Vec::new(),
            more: 0,
            owners: HashSet::new(),
        };
        walk.compare(Some(&*was), Some(&*is), &PathClaims::of(new.object()));
        if walk.more > 0 {
            let [old, new] = [&*was, &*is].map(|side| Some(summary(side)));
            let noun = if walk.more == 1 { "field" } else { "fields" };
            walk.fields.push(FieldChange { path: format!("({} more {noun})", walk.more), old, new });
        }
        let authors = new.object().map(|new| authors::names(new, &walk.owners)).unwrap_or_default();
        ValueChanges { fields: walk.fields, authors }
    }

    fn compare(&mut self, old: Option<&'a Value>, new: Option<&'a Value>, claims: &PathClaims<'_>) {
        let is_managers =
            matches!(self.path[..], [PathSegment::Field("metadata"), PathSegment::Field("managedFields")]);
        if is_managers && self.skips_managers || old == new {
            return;
        }
        let inner = inner_pairs(old, new);
        if inner.is_empty() {
            self.owners.extend(claims.owner().filter(|_| new.is_some() && !self.path.is_empty()));
            return self.record(old, new);
        }
        let mut claims = claims.inner();
        for (segment, old, new) in inner {
            let claims = claims.take(&segment);
            self.path.push(segment);
            self.compare(old, new, &claims);
            self.path.pop();
        }
    }

    fn record(&mut self, old: Option<&Value>, new: Option<&Value>) {
        let parts = self.path.iter().enumerate().flat_map(|(depth, segment)| match segment {
            PathSegment::Field(name) => [if depth == 0 { "" } else { "." }, *name, ""],
            PathSegment::Item(label, _) => ["[", label.as_str(), "]"],
        });
        let allowance = &mut self.allowance;
        if self.more > 0 || allowance.spend(FIELD_BYTES + parts.clone().map(str::len).sum::<usize>()).is_none() {
            self.more += 1;
            return;
        }
        let fits = allowance.spend(old.into_iter().chain(new).map(tree_bytes).sum()).is_some();
        let [old, new] = [old, new].map(|side| side.map(|side| if fits { side.clone() } else { summary(side) }));
        self.fields.push(FieldChange { path: parts.collect(), old, new });
    }
}

fn summary(value: &Value) -> Value {
    stored_string(value).map_or_else(|| length_and_hash(unmarked(value.to_string())), length_and_hash).into()
}

/// The parts of two values that belong together; none if the values are compared as wholes.
fn inner_pairs<'a>(
    old: Option<&'a Value>,
    new: Option<&'a Value>,
) -> Vec<(PathSegment<'a>, Option<&'a Value>, Option<&'a Value>)> {
    let both = || old.into_iter().chain(new);
    if both().all(Value::is_object) {
        let names: BTreeSet<&String> = both().filter_map(Value::as_object).flat_map(|fields| fields.keys()).collect();
        let get = |value: Option<&'a Value>, name| value?.get(name);
        return names.into_iter().map(|name| (PathSegment::Field(name), get(old, name), get(new, name))).collect();
    }
    if !both().all(|value| value.as_array().is_some_and(|items| items.iter().all(Value::is_object))) {
        return Vec::new();
    }
    let [old, new] = [old, new].map(|list| list.and_then(Value::as_array).map_or(&[][..], Vec::as_slice));
    let labels = ["name", "type"].into_iter().find_map(|field| labels(old, new, field));
    let numbers = || (0..old.len().max(new.len())).map(|nth| (nth.to_string(), [old.get(nth), new.get(nth)])).collect();
    let pairs = labels.unwrap_or_else(numbers).into_iter();
    pairs.filter_map(|(label, [old, new])| Some((PathSegment::Item(label, new.or(old)?), old, new))).collect()
}

type LabelledPair<'a> = (String, [Option<&'a Value>; 2]);

/// Pairs the items of two lists by a field. `None` unless that field is a unique string in each item and the items keep
/// their order, because order can matter.
fn labels<'a>(old: &'a [Value], new: &'a [Value], field: &str) -> Option<Vec<LabelledPair<'a>>> {
    let mut indexes = BTreeMap::<&str, [Option<usize>; 2]>::new();
    for (side, items) in [old, new].into_iter().enumerate() {
        for (nth, item) in items.iter().enumerate() {
            if indexes.entry(stored_string(item.get(field)?)?).or_default().get_mut(side)?.replace(nth).is_some() {
                return None;
            }
        }
    }
    let moves: BTreeMap<usize, usize> = indexes.values().filter_map(|[old, new]| old.zip(*new)).collect();
    let pair = |[was, is]: [Option<usize>; 2]| [was.and_then(|nth| old.get(nth)), is.and_then(|nth| new.get(nth))];
    moves
        .values()
        .is_sorted()
        .then(|| indexes.into_iter().map(|(label, indexes)| (label.to_owned(), pair(indexes))).collect())
}

impl FieldChange {
    /// The old and the new value, each on one escaped line.
    pub fn sides(&self) -> [String; 2] {
        let is_string = |value| stored_string(value).is_some();
        let is_mixed =
            self.old.as_ref().zip(self.new.as_ref()).is_some_and(|(old, new)| is_string(old) != is_string(new));
        [&self.old, &self.new].map(|side| match side {
            None => "(none)".to_owned(),
            Some(value @ Value::String(text))
                if is_string(value) && !is_mixed && !text.is_empty() && text.trim() == text =>
            {
                escaped_line(text)
            }
            Some(other) => escaped_json(other, false),
        })
    }

    /// The escaped lines of a unified diff, if the field is a text of several lines. Of very many lines it has length
    /// and hash.
    pub fn text_diff(&self) -> Option<Vec<String>> {
        let [old, new] = [&self.old, &self.new].map(|side| side.as_ref().map_or(Some(""), stored_string));
        let (old, new) =
            old.zip(new).filter(|(old, new)| old.trim_end().contains('\n') || new.trim_end().contains('\n'))?;
        if old.lines().count() + new.lines().count() > DIFF_LINES_MAX {
            return Some(vec![format!("-{}", length_and_hash(old)), format!("+{}", length_and_hash(new))]);
        }
        Some(unified_diff(&escaped_text(old), &escaped_text(new)))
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
