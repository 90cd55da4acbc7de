//! Tells what a stored value is, and prints it.

use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::text::escaped_text;
use crate::{decode, yaml};

/// A stored value in its most readable form.
#[derive(Clone, Debug, PartialEq)]
pub enum ReadableValue {
    /// A Kubernetes object, stored as protobuf or JSON.
    Object(Value),
    /// Another JSON object or list, and its text.
    Json(Value, String),
    /// UTF-8.
    Text(String),
    /// The length and the SHA-256 of any other bytes.
    Opaque(String),
}

impl ReadableValue {
    /// Reads any bytes.
    pub fn of(stored: &[u8]) -> ReadableValue {
        if let Some(object) = decode::object(stored) {
            return ReadableValue::Object(object);
        }
        let Ok(text) = str::from_utf8(stored) else {
            let hash: String = Sha256::digest(stored).iter().map(|byte| format!("{byte:02x}")).collect();
            let encrypted = if stored.starts_with(b"k8s:enc:") { "encrypted, " } else { "" };
            return ReadableValue::Opaque(format!("({encrypted}{} bytes, sha256 {hash})", stored.len()));
        };
        match serde_json::from_str::<Value>(text) {
            Ok(json) if ["/apiVersion", "/kind", "/metadata/name"].iter().all(|path| json.pointer(path).is_some()) => {
                ReadableValue::Object(json)
            }
            Ok(json @ (Value::Object(_) | Value::Array(_))) => ReadableValue::Json(json, text.to_owned()),
            _ => ReadableValue::Text(text.to_owned()),
        }
    }

    /// The Kubernetes object, if this is one.
    pub fn object(&self) -> Option<&Value> {
        if let ReadableValue::Object(object) = self { Some(object) } else { None }
    }

    /// The value as JSON; text becomes a string.
    pub fn json(&self) -> Value {
        match self {
            ReadableValue::Object(json) | ReadableValue::Json(json, _) => json.clone(),
            ReadableValue::Text(text) | ReadableValue::Opaque(text) => text.as_str().into(),
        }
    }

    /// The same as YAML. Like kubectl, it leaves `managedFields` out.
    pub fn yaml(&self) -> String {
        yaml::document(&self.without_managers())
    }

    /// An object as YAML, and any other value as escaped text.
    pub fn text(&self) -> String {
        match self {
            ReadableValue::Object(_) => self.yaml(),
            ReadableValue::Json(_, text) | ReadableValue::Text(text) | ReadableValue::Opaque(text) => {
                escaped_text(text)
            }
        }
    }

    pub(crate) fn without_managers(&self) -> Value {
        let mut json = self.json();
        if let (Some(_), Some(Value::Object(metadata))) = (self.object(), json.get_mut("metadata")) {
            metadata.remove("managedFields");
        }
        json
    }
}
