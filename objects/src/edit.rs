//! Prepares an old version of a Kubernetes object for being stored again.

use serde_json::{Map, Value};

use crate::decode::type_of;
use crate::protobuf::{MAGIC, OBJECT, WireMessage, bytes_field, integer_field};
use crate::schema::MESSAGES;

/// The first field of every kind, and fields of `ObjectMeta` by number and name.
const METADATA: u32 = 1;
const GENERATION: u32 = 7;
const IDENTITY: [(u32, &str); 2] = [(5, "uid"), (8, "creationTimestamp")];
const DELETION: [(u32, &str); 2] = [(9, "deletionTimestamp"), (10, "deletionGracePeriodSeconds")];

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
    stored.strip_prefix(MAGIC).map_or_else(|| in_json(stored, edit), |envelope| in_protobuf(envelope, edit))
}

fn in_protobuf(envelope: &[u8], edit: ObjectEdit<'_>) -> Option<Vec<u8>> {
    let envelope = WireMessage::parse(envelope)?;
    let (object, generation) =
        (envelope.inner(OBJECT)?, edit.generation.map(|number| integer_field(GENERATION, number)));
    let (mut of_metadata, mut of_object) = (DELETION.map(|(number, _)| (number, &[][..])).to_vec(), Vec::new());
    of_metadata.extend(generation.as_deref().map(|field| (GENERATION, field)));
    if let Some(living) = edit.living {
        let living = WireMessage::parse(living.strip_prefix(MAGIC)?)?;
        let kind = type_of(&living).filter(|kind| Some(kind) == type_of(&envelope).as_ref())?.join(".");
        let living = living.inner(OBJECT)?;
        let metadata = living.inner(METADATA)?;
        of_metadata.extend(IDENTITY.map(|(number, _)| (number, metadata.get(number).encoded)));
        let status = MESSAGES.get(kind.as_str())?.iter().find(|field| field.name == "status");
        of_object.extend(status.map(|field| (field.number, living.get(field.number).encoded)));
    }
    let metadata = bytes_field(METADATA, &object.inner(METADATA)?.with(&of_metadata));
    of_object.push((METADATA, &metadata));
    Some([MAGIC, &envelope.with(&[(OBJECT, &bytes_field(OBJECT, &object.with(&of_object)))])].concat())
}

fn in_json(stored: &[u8], edit: ObjectEdit<'_>) -> Option<Vec<u8>> {
    let old: Map<String, Value> = serde_json::from_slice(stored).ok()?;
    let mut object = old.clone();
    let metadata = object.get_mut("metadata")?.as_object_mut()?;
    metadata.retain(|name, _| DELETION.iter().all(|(_, mark)| mark != name));
    metadata.extend(edit.generation.map(|number| ("generation".to_owned(), number.into())));
    if let Some(living) = edit.living {
        let living: Value = serde_json::from_slice(living).ok()?;
        if ["apiVersion", "kind"].into_iter().any(|name| living.get(name) != old.get(name)) {
            return None;
        }
        for (_, name) in IDENTITY {
            take_over(metadata, living.get("metadata")?, name);
        }
        take_over(&mut object, &living, "status");
    }
    Some(if object == old { stored.to_vec() } else { format!("{}\n", Value::from(object)).into_bytes() })
}

fn take_over(object: &mut Map<String, Value>, from: &Value, name: &str) {
    object.remove(name);
    object.extend(from.get(name).map(|value| (name.to_owned(), value.clone())));
}
