//! A key as one line of JSON.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use objects::{ReadableValue, escaped_json, escaped_json_text, escaped_line};
use rpc_wire::pb::mvccpb::KeyValue;
use serde_json::Value;

use super::output::Shown;

/// The members are kept as text, so that stored JSON keeps every digit of its numbers.
#[derive(Default)]
pub(super) struct KeyJson(BTreeMap<&'static str, String>);

impl KeyJson {
    /// A key with its version numbers.
    pub(super) fn of(stored: &KeyValue, shown: Shown) -> KeyJson {
        let mut object = KeyJson::default();
        object.insert_key(&stored.key);
        object.insert("create_revision", stored.create_revision);
        object.insert("mod_revision", stored.mod_revision);
        object.insert("version", stored.version);
        if stored.lease != 0 {
            object.insert("lease", format!("{:x}", stored.lease));
        }

        if shown == Shown::KeysAndValues {
            object.insert_value(&stored.value);
        }
        object
    }

    pub(super) fn insert(&mut self, name: &'static str, value: impl Into<Value>) {
        self.0.insert(name, escaped_json(&value.into(), false));
    }

    pub(super) fn insert_object(&mut self, name: &'static str, object: &KeyJson) {
        self.0.insert(name, object.text());
    }

    pub(super) fn insert_list(&mut self, name: &'static str, versions: &[KeyValue]) {
        let objects: Vec<String> =
            versions.iter().map(|stored| KeyJson::of(stored, Shown::KeysAndValues).text()).collect();
        self.0.insert(name, format!("[{}]", objects.join(",")));
    }

    pub(super) fn text(&self) -> String {
        let members: Vec<String> = self.0.iter().map(|(name, value)| format!("\"{name}\":{value}")).collect();
        format!("{{{}}}", members.join(","))
    }

    /// An escaped key may look like another one, so `key_base64` has its bytes.
    pub(super) fn insert_key(&mut self, key: &[u8]) {
        if let Ok(text) = str::from_utf8(key) {
            return self.insert("key", text);
        }

        self.insert("key", escaped_line(key));
        self.insert("key_base64", BASE64_STANDARD.encode(key));
    }

    /// `value_type` tells a decoded or summarised value from a stored text that looks alike. `value_base64` has the stored
    /// bytes of a value that is printed in another form.
    fn insert_value(&mut self, value: &[u8]) {
        let (value_type, json) = match ReadableValue::of(value) {
            ReadableValue::Object(tree) => ("kubernetes", escaped_json(&tree, false)),
            ReadableValue::Json(_, text) => ("json", escaped_json_text(&text)),
            ReadableValue::Text(text) => ("text", escaped_json(&text.into(), false)),
            ReadableValue::Opaque(summary) => ("binary", escaped_json(&summary.into(), false)),
        };

        if value_type != "text" && json.as_bytes() != value {
            self.insert("value_base64", BASE64_STANDARD.encode(value));
        }
        self.0.insert("value", json);
        self.insert("value_type", value_type);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(key: &'static [u8], value: &'static str) -> String {
        KeyJson::of(&KeyValue { key: key.into(), value: value.into(), ..KeyValue::default() }, Shown::KeysAndValues)
            .text()
    }

    #[test]
    fn stored_json_keeps_its_numbers_and_becomes_one_safe_line() {
        let printed = line(b"a", "{\r\n\t\"id\":\t12345678901234567890123,\n  \"text\":\"a  \u{9b}\"\n}\n");
        assert!(printed.contains(r#""value":{"id":12345678901234567890123,"text":"a  \u009b"},"#), "{printed}");
        assert!(serde_json::from_str::<Value>(&printed).is_ok());
    }

    #[test]
    fn a_binary_key_differs_from_the_text_that_looks_like_it() {
        assert!(line(b"b\xff", "").contains(r#""key":"b\\xff","key_base64":"Yv8=""#));
        assert!(!line(br"b\xff", "").contains("key_base64"));
    }
}
