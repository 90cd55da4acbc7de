//! Shows the data of a revealed Secret as text, under `stringData`. Binary data stay base64, under `data`.

use base64::prelude::{BASE64_STANDARD, Engine};
use objects::{FieldChange, ReadableValue};
use serde_json::{Map, Value};

fn text(encoded: &Value) -> Option<Value> {
    let text = String::from_utf8(BASE64_STANDARD.decode(encoded.as_str()?).ok()?).ok()?;
    if text.contains(|letter: char| letter.is_control() && !letter.is_whitespace()) { None } else { Some(text.into()) }
}

pub(super) fn has_base64(value: &ReadableValue) -> bool {
    value.object().and_then(|object| object.get("kind")).is_some_and(|kind| kind == "Secret")
}

pub(super) fn decode_object(secret: &mut ReadableValue) {
    let ReadableValue::Object(Value::Object(members)) = secret else { return };
    let Some(Value::Object(data)) = members.get_mut("data") else { return };
    let texts: Map<_, _> = data.iter().filter_map(|(name, value)| Some((name.clone(), text(value)?))).collect();

    data.retain(|name, _| !texts.contains_key(name));
    if data.is_empty() {
        members.remove("data");
    }
    if !texts.is_empty() {
        members.insert("stringData".to_owned(), texts.into());
    }
}

pub(super) fn decode_fields(fields: &mut [FieldChange]) {
    for field in fields {
        let [old, new] = [&field.old, &field.new].map(|side| side.as_ref().and_then(text));
        if let Some(name) = field.path.strip_prefix("data.")
            && old.is_some() == field.old.is_some()
            && new.is_some() == field.new.is_some()
        {
            *field = FieldChange { path: format!("stringData.{name}"), old, new };
        }
    }
}
