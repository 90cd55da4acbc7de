//! Prepares an old version of a Kubernetes object for being stored again.
//!
//! A compressed object comes out uncompressed. An apiserver reads both, and compresses it at its next write.

use crate::decode::type_of;
use crate::frame::unframed;
use crate::json::{ObjectText, PickedMembers};
use crate::limits::Allowance;
use crate::protobuf::{MAGIC, OBJECT, WireMessage, bytes_field, integer_field};
use crate::schema::MESSAGES;

/// The first field of every kind, and fields of `ObjectMeta` by number and name.
const METADATA: u32 = 1;
const GENERATION: u32 = 7;
const IDENTITY: [(u32, &str); 2] = [(5, "uid"), (8, "creationTimestamp")];
const OWNERS: (u32, &str) = (13, "ownerReferences");
const MANAGERS: (u32, &str) = (17, "managedFields");
const DELETION: [(u32, &str); 2] = [(9, "deletionTimestamp"), (10, "deletionGracePeriodSeconds")];
/// `Namespace.status`, and its `phase`.
const NAMESPACE_STATUS: u32 = 3;
const PHASE: u32 = 1;
/// The memory for the fields of both objects and of their metadata.
const FIELDS_BYTES_MAX: usize = 32 << 20;

/// The changes to an old version. Its marks of deletion are always removed.
#[derive(Clone, Copy, Debug, Default)]
pub struct ObjectEdit<'a> {
    /// The new `metadata.generation`.
    pub generation: Option<i64>,
    /// The object that lives under the key now. It keeps its `uid`, `creationTimestamp` and `status`.
    pub living: Option<&'a [u8]>,
}

/// The edited object. `None` if it cannot be read, or the living one has another encoding, version or kind.
pub fn edited(stored: &[u8], edit: ObjectEdit<'_>) -> Option<Vec<u8>> {
    let stored = &*unframed(stored)?;
    let living = edit.living.map_or(Some(None), |living| unframed(living).map(Some))?;
    let edit = ObjectEdit { generation: edit.generation, living: living.as_deref() };

    stored.strip_prefix(MAGIC).map_or_else(|| in_json(stored, edit), |envelope| in_protobuf(envelope, edit))
}

/// The object without its `ownerReferences`. `None` if it cannot be read.
pub fn without_owners(stored: &[u8]) -> Option<Vec<u8>> {
    with_list(&unframed(stored)?, OWNERS, None)
}

/// The object with the `ownerReferences` of another. `None` if one cannot be read, or they differ in their encoding.
pub fn with_owners_of(stored: &[u8], other: &[u8]) -> Option<Vec<u8>> {
    with_list(&unframed(stored)?, OWNERS, Some(&unframed(other)?))
}

/// Like `with_owners_of`, for `managedFields`.
pub fn with_managers_of(stored: &[u8], other: &[u8]) -> Option<Vec<u8>> {
    with_list(&unframed(stored)?, MANAGERS, Some(&unframed(other)?))
}

/// A namespace with the status of one that is not being deleted. `None` if it cannot be read.
pub fn active_namespace(stored: &[u8]) -> Option<Vec<u8>> {
    let stored = &*unframed(stored)?;
    let Some(envelope) = stored.strip_prefix(MAGIC) else {
        let object = ObjectText::parse(str::from_utf8(stored).ok()?)?;
        return Some((object.with(&[("status", Some(r#"{"phase":"Active"}"#))]) + "\n").into_bytes());
    };

    let allowance = &mut Allowance::new(FIELDS_BYTES_MAX);
    let envelope = WireMessage::parse(envelope, allowance)?;
    let status = bytes_field(NAMESPACE_STATUS, &bytes_field(PHASE, b"Active"));
    let object = bytes_field(OBJECT, &envelope.inner(OBJECT, allowance)?.with(&[(NAMESPACE_STATUS, &status)]));
    Some([MAGIC, &envelope.with(&[(OBJECT, &object)])].concat())
}

/// Replaces a list of the metadata by that of another object, or removes it.
fn with_list(stored: &[u8], field: (u32, &str), other: Option<&[u8]>) -> Option<Vec<u8>> {
    let (number, name) = field;
    let Some(envelope) = stored.strip_prefix(MAGIC) else {
        let object = ObjectText::parse(str::from_utf8(stored).ok()?)?;
        let list = match other {
            Some(other) => ObjectText::parse(str::from_utf8(other).ok()?)?.inner("metadata")?.get(name),
            None => None,
        };
        let metadata = object.inner("metadata")?.with(&[(name, list)]);
        return Some((object.with(&[("metadata", Some(&metadata))]) + "\n").into_bytes());
    };
    let allowance = &mut Allowance::new(FIELDS_BYTES_MAX);
    let envelope = WireMessage::parse(envelope, allowance)?;
    let object = envelope.inner(OBJECT, allowance)?;
    let mut list = Vec::<u8>::new();
    if let Some(other) = other {
        let other = WireMessage::parse(other.strip_prefix(MAGIC)?, allowance)?.inner(OBJECT, allowance)?;
        list.extend(other.inner(METADATA, allowance)?.all(number).flat_map(|field| field.encoded));
    }
    let metadata = bytes_field(METADATA, &object.inner(METADATA, allowance)?.with(&[(number, &list)]));
    let object = bytes_field(OBJECT, &object.with(&[(METADATA, &metadata)]));
    Some([MAGIC, &envelope.with(&[(OBJECT, &object)])].concat())
}

fn in_protobuf(envelope: &[u8], edit: ObjectEdit<'_>) -> Option<Vec<u8>> {
    let allowance = &mut Allowance::new(FIELDS_BYTES_MAX);
    let envelope = WireMessage::parse(envelope, allowance)?;
    let object = envelope.inner(OBJECT, allowance)?;
    let generation = edit.generation.map(|number| integer_field(GENERATION, number));
    let mut of_metadata = DELETION.map(|(number, _)| (number, &[][..])).to_vec();
    let mut of_object = Vec::new();
    of_metadata.extend(generation.as_deref().map(|field| (GENERATION, field)));
    if let Some(living) = edit.living {
        let living = WireMessage::parse(living.strip_prefix(MAGIC)?, allowance)?;
        let kind =
            type_of(&living, allowance).filter(|kind| Some(kind) == type_of(&envelope, allowance).as_ref())?.join(".");
        let living = living.inner(OBJECT, allowance)?;
        let metadata = living.inner(METADATA, allowance)?;
        of_metadata.extend(IDENTITY.map(|(number, _)| (number, metadata.get(number).encoded)));
        let status = MESSAGES.get(kind.as_str())?.iter().find(|field| field.name == "status");
        of_object.extend(status.map(|field| (field.number, living.get(field.number).encoded)));
    }
    let metadata = bytes_field(METADATA, &object.inner(METADATA, allowance)?.with(&of_metadata));
    of_object.push((METADATA, &metadata));
    Some([MAGIC, &envelope.with(&[(OBJECT, &bytes_field(OBJECT, &object.with(&of_object)))])].concat())
}

/// Works on the text, so that every other member keeps its bytes, at any depth.
fn in_json(stored: &[u8], edit: ObjectEdit<'_>) -> Option<Vec<u8>> {
    let text = str::from_utf8(stored).ok()?;
    let object = ObjectText::parse(text)?;
    let members = object.pick(&["apiVersion", "kind", "metadata"]);
    let generation = edit.generation.map(|number| number.to_string());
    let mut of_metadata = DELETION.map(|(_, name)| (name, None)).to_vec();
    of_metadata.extend(generation.as_deref().map(|number| ("generation", Some(number))));
    let mut of_object = Vec::new();
    if let Some(living) = edit.living {
        let living =
            ObjectText::parse(str::from_utf8(living).ok()?)?.pick(&["apiVersion", "kind", "metadata", "status"]);
        let word = |object: &PickedMembers<'_>, name| serde_json::from_str::<String>(object.get(name)?).ok();
        if ["apiVersion", "kind"].into_iter().any(|name| word(&living, name) != word(&members, name)) {
            return None;
        }
        let metadata = living.inner("metadata")?.pick(&IDENTITY.map(|(_, name)| name));
        of_metadata.extend(IDENTITY.map(|(_, name)| (name, metadata.get(name))));
        of_object.push(("status", living.get("status")));
    }
    let metadata = members.inner("metadata")?.with(&of_metadata);
    of_object.push(("metadata", Some(&metadata)));
    let written = object.with(&of_object);
    Some(if written == text.trim() { stored.to_vec() } else { (written + "\n").into_bytes() })
}
