//! Reads a Kubernetes object in JSON that is too large or too deep for a tree. Such parts become length and hash.

use serde_json::{Map, Value};

use crate::json::{self, ObjectText};
use crate::limits::{Allowance, BytesSummary, length_and_hash};

/// An undo decides by these members, so other members cannot crowd them out.
const OF_OBJECT: [&str; 2] = ["apiVersion", "kind"];
const OF_METADATA: [&str; 7] =
    ["name", "namespace", "uid", "generation", "deletionTimestamp", "finalizers", "ownerReferences"];
const DECIDING_BYTES_MAX: usize = 1 << 20;
/// Further members share one hash.
const MEMBERS_MAX: usize = 100;

/// `None` if the text is no Kubernetes object.
pub(crate) fn object(text: &str) -> Option<Value> {
    let whole = ObjectText::parse(text)?;
    let metadata = whole.inner("metadata")?;
    whole.get("kind").and(metadata.get("name"))?;
    let mut allowance = Allowance::for_tree(text.as_bytes());
    let metadata = members(metadata, &OF_METADATA, &mut allowance);
    let mut object = members(whole, &OF_OBJECT, &mut allowance);
    object.insert("metadata".to_owned(), metadata.into());
    // No apiserver knows this version, so `kubectl replace` cannot store the hashes in place of the data.
    let version = object.get_mut("apiVersion")?;
    *version = format!("{} (abridged)", version.as_str().unwrap_or_default()).into();
    Some(object.into())
}

fn members(object: ObjectText<'_>, deciding: &[&str], allowance: &mut Allowance) -> Map<String, Value> {
    let mut shown = Map::new();
    let mut others = BytesSummary::default();
    for member in object.members().filter(|member| deciding != OF_OBJECT || member.name != "metadata") {
        let text = member.value.as_bytes();
        let tree = if deciding.contains(&&*member.name) {
            json::tree(text, &mut Allowance::new(DECIDING_BYTES_MAX))
        } else if shown.len() < MEMBERS_MAX {
            json::tree(text, allowance)
        } else {
            others.add(member.name.as_bytes());
            others.add(text);
            continue;
        };
        shown.insert(member.name.into_owned(), tree.unwrap_or_else(|| length_and_hash(text).into()));
    }
    if others.len > 0 {
        shown.insert("(more fields)".to_owned(), format!("({})", others.text()).into());
    }
    shown
}
