//! Finds the tool that made a change, in the `managedFields` of the new version.

use std::collections::{HashMap, HashSet};

use serde_json::{Map, Value};

use crate::changes::PathSegment;
use crate::json::value_at;

/// Kubernetes selects the items of a list by one set of a few short fields. Selectors beyond these limits name nobody.
const SELECTOR_BYTES_MAX: usize = 4096;
const SELECTOR_SHAPES_MAX: usize = 16;

/// The number of an entry of `managedFields`, and its set of fields at some path.
type Claim<'a> = (usize, &'a Map<String, Value>);

/// The claims on one path. A comparison passes them down as it descends, so it reads each part of `managedFields` once.
#[derive(Default)]
pub(crate) struct PathClaims<'a> {
    claims: Vec<Claim<'a>>,
    /// The owner of a parent as a whole.
    inherited: Option<usize>,
}

/// The claims on the parts of a value.
#[derive(Default)]
pub(crate) struct InnerClaims<'a> {
    fields: HashMap<&'a str, Vec<Claim<'a>>>,
    /// By the names in a selector such as `k:{"name":"nginx"}`, then by its values.
    items: HashMap<Vec<String>, HashMap<Vec<Value>, Vec<Claim<'a>>>>,
    inherited: Option<usize>,
}

impl<'a> PathClaims<'a> {
    pub(crate) fn of(object: Option<&'a Value>) -> PathClaims<'a> {
        let sets = object.into_iter().flat_map(entries).map(|entry| entry.get("fieldsV1")?.as_object());
        let claims = sets.enumerate().filter_map(|(nth, set)| Some((nth, set.filter(|set| !set.is_empty())?)));
        PathClaims { claims: claims.collect(), inherited: None }
    }

    /// The entry that owns the path. Several may own its parents, so the deepest claim wins. A tie names nobody.
    pub(crate) fn owner(&self) -> Option<usize> {
        self.only(self.claims.iter())
    }

    fn only<'b>(&self, claims: impl Iterator<Item = &'b Claim<'b>>) -> Option<usize> {
        let mut entries = claims.map(|(entry, _)| *entry);
        let Some(first) = entries.next() else { return self.inherited };
        entries.all(|other| other == first).then_some(first)
    }

    pub(crate) fn inner(&self) -> InnerClaims<'a> {
        // An empty set owns all below it.
        let inherited = self.only(self.claims.iter().filter(|(_, set)| set.is_empty()));
        let mut inner = InnerClaims { inherited, ..InnerClaims::default() };
        for &(entry, set) in &self.claims {
            for (selector, set) in set {
                if let Some(set) = set.as_object()
                    && let Some(claims) = inner.selected_by(selector)
                {
                    claims.push((entry, set));
                }
            }
        }
        inner
    }
}

impl<'a> InnerClaims<'a> {
    fn selected_by(&mut self, selector: &'a str) -> Option<&mut Vec<Claim<'a>>> {
        if let Some(name) = selector.strip_prefix("f:") {
            return Some(self.fields.entry(name).or_default());
        }
        let json = selector.strip_prefix("k:").filter(|json| json.len() <= SELECTOR_BYTES_MAX)?;
        let fields = serde_json::from_str::<Map<_, _>>(json).ok().filter(|fields| fields.values().all(is_scalar))?;
        let (names, values): (Vec<_>, Vec<_>) = fields.into_iter().unzip();
        let has_capacity = self.items.len() < SELECTOR_SHAPES_MAX || self.items.contains_key(&names);
        has_capacity.then(|| self.items.entry(names).or_default().entry(values).or_default())
    }

    /// Removes and returns the claims on one field or item. If a selector matches two items, the first gets the claims.
    pub(crate) fn take(&mut self, segment: &PathSegment<'_>) -> PathClaims<'a> {
        let claims = match segment {
            PathSegment::Field(name) => self.fields.remove(*name).unwrap_or_default(),
            PathSegment::Item(_, item) => {
                let value = |name: &String| item.get(name).filter(|value| is_scalar(value)).cloned();
                let selected = self.items.iter_mut().filter_map(|(names, by_values)| {
                    by_values.remove(&names.iter().map(value).collect::<Option<Vec<_>>>()?)
                });
                selected.flatten().collect()
            }
        };
        PathClaims { claims, inherited: self.inherited }
    }
}

fn is_scalar(value: &Value) -> bool {
    !value.is_object() && !value.is_array()
}

/// The managers of some entries.
pub(crate) fn names(object: &Value, owners: &HashSet<usize>) -> Vec<String> {
    entries(object).enumerate().filter(|(nth, _)| owners.contains(nth)).filter_map(|(_, entry)| name(entry)).collect()
}

/// The one manager that is new or has a new time. A removed field has no owner, so only this can name its remover.
pub(crate) fn only_active(old: Option<&Value>, new: &Value) -> Option<String> {
    fn activity(entry: &Value) -> [Option<&Value>; 3] {
        ["manager", "subresource", "time"].map(|name| entry.get(name))
    }
    let known: HashSet<_> = old.into_iter().flat_map(entries).map(activity).collect();
    let mut active = entries(new).filter(|entry| !known.contains(&activity(entry)));
    name(active.next().filter(|_| active.next().is_none())?)
}

fn entries(object: &Value) -> impl Iterator<Item = &Value> {
    value_at(object, "/metadata/managedFields").and_then(Value::as_array).into_iter().flatten()
}

fn name(entry: &Value) -> Option<String> {
    let manager = entry.get("manager")?.as_str()?;
    Some(
        entry.get("subresource").and_then(Value::as_str).map_or(manager.to_owned(), |part| format!("{manager}/{part}")),
    )
}
