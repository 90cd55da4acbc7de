//! Turns a stored Kubernetes object into a tree that loses nothing, and such a tree back into stored bytes.

use base64::prelude::{BASE64_STANDARD, Engine};
use jiff::Timestamp;
use serde_json::{Map, Value, json};

use crate::decode::{self, Fidelity};
use crate::frame::unframed;
use crate::json;
use crate::limits::Allowance;
use crate::long_numbers::unmarked;
use crate::protobuf::{MAGIC, OBJECT, WireMessage, bytes_field, integer_field};
use crate::schema::{MESSAGES, SchemaField};
use crate::value::is_object;

/// The tree that `encoded_like` takes. `None` if the value is no object, or too large or too deep for a tree.
pub fn exact_tree(stored: &[u8]) -> Option<Value> {
    let stored = &*unframed(stored)?;
    let allowance = &mut Allowance::for_tree(stored);
    let tree = if stored.starts_with(MAGIC) {
        decode::object(stored, Fidelity::Exact, allowance)?
    } else {
        json::tree(stored, allowance)?
    };

    if is_object(&tree) && !allowance.was_exceeded { Some(tree) } else { None }
}

/// A tree in the encoding of a stored object of its type, uncompressed. `None` if it does not fit that type.
pub fn encoded_like(tree: &Value, stored: &[u8]) -> Option<Vec<u8>> {
    let stored = &*unframed(stored)?;
    let Some(envelope) = stored.strip_prefix(MAGIC) else {
        return Some((unmarked(tree.to_string()) + "\n").into_bytes());
    };

    let allowance = &mut Allowance::for_tree(stored);
    let envelope = WireMessage::parse(envelope, allowance)?;
    let object = message(&decode::type_of(&envelope, allowance)?.join("."), tree.as_object()?)?;
    Some([MAGIC, &envelope.with(&[(OBJECT, &bytes_field(OBJECT, &object))])].concat())
}

fn message(name: &str, members: &Map<String, Value>) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    for field in MESSAGES.get(name)? {
        if field.name.is_empty() {
            out.extend(bytes_field(field.number, &message(&field.item, members)?));
        } else if let Some(value) = members.get(field.name) {
            out.extend(whole_field(field, value)?);
        }
    }

    for (member, values) in members {
        if member.split_once(' ').is_some_and(|(_, owner)| owner == name) {
            for unknown in values.as_array()? {
                out.extend(BASE64_STANDARD.decode(unknown.as_str()?).ok()?);
            }
        }
    }
    Some(out)
}

fn whole_field(field: &SchemaField, value: &Value) -> Option<Vec<u8>> {
    let kind = Fidelity::Exact.kind_of(field);
    match field.form {
        "[]" => repeated(kind, field.number, value),
        "{}" => {
            let mut out = Vec::new();
            for (name, value) in value.as_object()? {
                let entry = [bytes_field(1, name.as_bytes()), item(kind, 2, value)?].concat();
                out.extend(bytes_field(field.number, &entry));
            }
            Some(out)
        }
        "*" if value.is_null() => Some(Vec::new()),
        _ => item(kind, field.number, value),
    }
}

fn repeated(kind: &str, number: u32, list: &Value) -> Option<Vec<u8>> {
    let items: Option<Vec<_>> = list.as_array()?.iter().map(|value| item(kind, number, value)).collect();
    Some(items?.concat())
}

fn item(kind: &str, number: u32, value: &Value) -> Option<Vec<u8>> {
    Some(match kind {
        "string" => bytes_field(number, value.as_str()?.as_bytes()),
        "bytes" => bytes_field(number, &BASE64_STANDARD.decode(value.as_str()?).ok()?),
        "bool" => integer_field(number, value.as_bool()?.into()),
        "int" => integer_field(number, value.as_i64()?),
        "float" => {
            let mut out = Vec::new();
            prost::encoding::double::encode(number, &value.as_f64()?, &mut out);
            out
        }
        _ => bytes_field(number, &nested(kind, value)?),
    })
}

fn nested(kind: &str, value: &Value) -> Option<Vec<u8>> {
    match kind {
        _ if value.is_null() => Some(Vec::new()),
        "time" | "microtime" => {
            let time: Timestamp = value.as_str()?.parse().ok()?;
            Some([integer_field(1, time.as_second()), integer_field(2, time.subsec_nanosecond().into())].concat())
        }
        "quantity" => item("string", 1, value),
        "intorstring" if value.is_string() => Some([integer_field(1, 1), item("string", 3, value)?].concat()),
        "intorstring" => item("int", 2, value),
        "json" => Some(bytes_field(1, unmarked(value.to_string()).as_bytes())),
        "strings" => repeated("string", 1, value),
        _ if kind.contains(".JSONSchemaPropsOr") => {
            let either = match value {
                Value::Object(_) => json!({"Allows": true, "Schema": value}),
                _ => json!({"Allows": value, "JSONSchemas": value, "Property": value}),
            };
            message(kind, either.as_object()?)
        }
        _ => message(kind, value.as_object()?),
    }
}
