//! Turns a Kubernetes object in protobuf into the JSON that an apiserver gives for it.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use jiff::Timestamp;
use serde_json::{Map, Value, json};

use crate::json;
use crate::limits::{Allowance, ITEM_BYTES, MAP_BYTES, MEMBER_BYTES};
use crate::protobuf::{MAGIC, OBJECT, WireField, WireMessage};
use crate::schema::{MESSAGES, SchemaField};

/// The deepest nesting of messages. Only the schemas of custom resources come near it.
const DEPTH_MAX: usize = 100;

/// What a tree is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fidelity {
    Readable,
    /// It will be encoded again. So it also has the unknown fields that are zero, and embedded JSON as bytes.
    Exact,
}

impl Fidelity {
    pub(crate) fn kind_of(self, field: &SchemaField) -> &str {
        match field.item.as_str() {
            "json" | "duration" if self == Fidelity::Exact && field.name != "fieldsV1" => "bytes",
            kind => kind,
        }
    }
}

/// The `apiVersion` and `kind` of a `runtime.Unknown`.
pub(crate) fn type_of(envelope: &WireMessage<'_>, allowance: &mut Allowance) -> Option<[String; 2]> {
    let names = envelope.inner(1, allowance)?;
    Some([1, 2].map(|number| string(names.get(number))))
}

pub(crate) fn object(stored: &[u8], fidelity: Fidelity, allowance: &mut Allowance) -> Option<Value> {
    let envelope = WireMessage::parse(stored.strip_prefix(MAGIC)?, allowance)?;
    let names = type_of(&envelope, allowance)?;
    let mut object = message(&names.join("."), &envelope.inner(OBJECT, allowance)?, 0, fidelity, allowance)?;
    object.extend(["apiVersion", "kind"].map(str::to_owned).into_iter().zip(names.map(Value::from)));
    Some(object.into())
}

fn message(
    name: &str,
    wire: &WireMessage<'_>,
    depth: usize,
    fidelity: Fidelity,
    allowance: &mut Allowance,
) -> Option<Map<String, Value>> {
    let fields = MESSAGES.get(name).filter(|_| depth < DEPTH_MAX)?;
    let mut object = Map::new();
    for field in fields {
        if field.omits_empty && wire.all(field.number).next().is_none() {
            continue;
        }
        match field_value(field, wire, depth + 1, fidelity, allowance)? {
            Value::Object(embedded) if field.name.is_empty() => object.extend(embedded),
            value if field.name.is_empty() || is_left_out(field, &value) => {}
            value => drop(object.insert(field.name.to_owned(), value)),
        }
    }
    // A field of another release stays visible, and makes `kubectl replace` refuse the object instead of losing it.
    let unknown = wire.0.iter().filter(|found| fields.iter().all(|field| field.number != found.number));
    for found in unknown.filter(|found| fidelity == Fidelity::Exact || found.integer != 0 || !found.bytes.is_empty()) {
        allowance.spend(2 * MEMBER_BYTES)?;
        let member = match fidelity {
            Fidelity::Readable => format!("unknownField{}", found.number),
            // An embedded message shares its object with another.
            Fidelity::Exact => format!("unknownField{} {name}", found.number),
        };
        let values = object.entry(member).or_insert(json!([]));
        values.as_array_mut()?.push(BASE64_STANDARD.encode(found.encoded).into());
    }
    allowance.spend(if object.is_empty() { 0 } else { MAP_BYTES + object.len() * MEMBER_BYTES })?;
    Some(object)
}

fn field_value(
    field: &SchemaField,
    wire: &WireMessage<'_>,
    depth: usize,
    fidelity: Fidelity,
    allowance: &mut Allowance,
) -> Option<Value> {
    let found = wire.all(field.number);
    let kind = fidelity.kind_of(field);
    match field.form {
        "[]" => {
            let one = |found| allowance.spend(ITEM_BYTES).and_then(|()| item(kind, found, depth, fidelity, allowance));
            found.map(one).collect()
        }
        "{}" => {
            let entry = |(nth, entry): (usize, WireField<'_>)| {
                allowance.spend(MEMBER_BYTES + if nth == 0 { MAP_BYTES } else { 0 })?;
                let entry = WireMessage::parse(entry.bytes, allowance)?;
                Some((string(entry.get(1)), item(kind, entry.get(2), depth, fidelity, allowance)?))
            };
            found.enumerate().map(entry).collect()
        }
        "*" => found.last().map_or(Some(Value::Null), |found| item(kind, found, depth, fidelity, allowance)),
        _ => item(kind, wire.get(field.number), depth, fidelity, allowance),
    }
}

/// Go writes every field that is no pointer to protobuf, and leaves the empty ones out of JSON.
fn is_left_out(field: &SchemaField, value: &Value) -> bool {
    let is_scalar = matches!(field.item.as_str(), "string" | "bytes" | "bool" | "int" | "float");
    let is_empty = value == "" || value == false || value == 0.0;
    field.form.is_empty()
        && (field.omits_empty && is_scalar && is_empty || field.omits_zero && (value.is_null() || *value == json!({})))
}

fn item(
    kind: &str,
    found: WireField<'_>,
    depth: usize,
    fidelity: Fidelity,
    allowance: &mut Allowance,
) -> Option<Value> {
    Some(match kind {
        "string" => string(found).into(),
        "bytes" => BASE64_STANDARD.encode(found.bytes).into(),
        "bool" => (found.integer != 0).into(),
        "int" => found.integer.into(),
        // Through text, so that 5.0 becomes 5.
        "float" => f64::from_le_bytes(found.bytes.try_into().unwrap_or_default()).to_string().parse().ok()?,
        _ => nested(kind, &WireMessage::parse(found.bytes, allowance)?, depth, fidelity, allowance)?,
    })
}

fn nested(
    kind: &str,
    wire: &WireMessage<'_>,
    depth: usize,
    fidelity: Fidelity,
    allowance: &mut Allowance,
) -> Option<Value> {
    let first = wire.get(1);
    let time = || Timestamp::new(first.integer, wire.get(2).integer.try_into().ok()?).ok();
    Some(match kind {
        "time" | "microtime" | "json" if wire.0.is_empty() => Value::Null,
        "time" => format!("{:.0}", time()?).into(),
        "microtime" => format!("{:.6}", time()?).into(),
        "duration" => duration(first.integer).into(),
        "quantity" => string(first).into(),
        "intorstring" if first.integer == 0 => wire.get(2).integer.into(),
        "intorstring" => string(wire.get(3)).into(),
        "json" => json::tree(first.bytes, allowance).unwrap_or_else(|| BASE64_STANDARD.encode(first.bytes).into()),
        "strings" => wire.all(1).map(string).collect(),
        _ if kind.contains(".JSONSchemaPropsOr") => {
            let mut either = message(kind, wire, depth, fidelity, allowance)?;
            either.remove("Schema").filter(Value::is_object).or_else(|| either.into_values().next())?
        }
        _ => message(kind, wire, depth, fidelity, allowance)?.into(),
    })
}

fn string(found: WireField<'_>) -> String {
    String::from_utf8_lossy(found.bytes).into_owned()
}

/// Nanoseconds in Go's notation.
pub(crate) fn duration(nanos: i64) -> String {
    let sign = if nanos < 0 { "-" } else { "" };
    format!("{sign}{}", ::text::duration::go_text(Duration::from_nanos(nanos.unsigned_abs())))
}
