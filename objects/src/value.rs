//! Tells what a stored value is, and prints it.

use std::borrow::Cow;

use serde_json::Value;

use crate::encryption::ENCRYPTED_MAGIC;
use crate::frame::{FRAME_MAGIC, unframed};
use crate::limits::{Allowance, BytesSummary};
use crate::protobuf::MAGIC;
use crate::text::escaped_text;
use crate::{decode, json, outline, yaml};

/// The self-described tag, with which an apiserver begins CBOR.
pub(crate) const CBOR_MAGIC: &[u8] = b"\xd9\xd9\xf7";

/// True if a value begins as an apiserver's does in protobuf or CBOR, compressed or encrypted.
pub fn has_kubernetes_magic(stored: &[u8]) -> bool {
    [MAGIC, CBOR_MAGIC, FRAME_MAGIC, ENCRYPTED_MAGIC].iter().any(|magic| stored.starts_with(magic))
}

/// True for the tree of a Kubernetes object.
pub(crate) fn is_object(tree: &Value) -> bool {
    ["/apiVersion", "/kind", "/metadata/name"].iter().all(|path| json::value_at(tree, path).is_some())
}

/// A stored value in its most readable form.
#[derive(Clone, Debug, PartialEq)]
pub enum ReadableValue {
    /// A Kubernetes object, stored as protobuf or JSON, also compressed. Parts of JSON that are too large or too deep
    /// are replaced by their length and hash, and `apiVersion` then ends with `(abridged)`.
    Object(Value),
    /// Another JSON object or list, and its text.
    Json(Value, String),
    /// UTF-8, also JSON that is too large or too deep for a tree.
    Text(String),
    /// The length and the SHA-256 of any other bytes, and of protobuf that is too large for a tree.
    Opaque(String),
}

impl ReadableValue {
    /// Reads any bytes.
    pub fn of(stored: &[u8]) -> ReadableValue {
        match unframed(stored).map(|content| ReadableValue::of_content(&content)) {
            Some(value @ ReadableValue::Opaque(_)) if !stored.starts_with(FRAME_MAGIC) => value,
            Some(value) if value.object().is_some() || !has_kubernetes_magic(stored) => value,
            _ => ReadableValue::opaque(stored),
        }
    }

    fn opaque(stored: &[u8]) -> ReadableValue {
        let mut summary = BytesSummary::default();
        summary.add(stored);
        let encrypted = if stored.starts_with(ENCRYPTED_MAGIC) { "encrypted, " } else { "" };
        ReadableValue::Opaque(format!("({encrypted}{})", summary.text()))
    }

    fn of_content(stored: &[u8]) -> ReadableValue {
        let mut allowance = Allowance::for_tree(stored);
        if let Some(object) =
            decode::object(stored, decode::Fidelity::Readable, &mut allowance).filter(|_| !allowance.was_exceeded)
        {
            return ReadableValue::Object(object);
        }
        let Some(text) = str::from_utf8(stored).ok().filter(|_| !allowance.was_exceeded) else {
            // An undo must recognize a Kubernetes object even if it cannot edit it.
            if let Some(object) =
                stored.starts_with(b"{").then(|| outline::object(&String::from_utf8_lossy(stored))).flatten()
            {
                return ReadableValue::Object(object);
            }
            return ReadableValue::opaque(stored);
        };
        if !text.trim_start().starts_with(['{', '[']) {
            return ReadableValue::Text(text.to_owned());
        }
        match json::tree(stored, &mut allowance) {
            Some(json) if is_object(&json) => ReadableValue::Object(json),
            Some(json) => ReadableValue::Json(json, text.to_owned()),
            None => outline::object(text).map_or_else(|| ReadableValue::Text(text.to_owned()), ReadableValue::Object),
        }
    }

    /// The Kubernetes object, if this is one.
    pub fn object(&self) -> Option<&Value> {
        if let ReadableValue::Object(object) = self { Some(object) } else { None }
    }

    /// The value as JSON; text becomes a string.
    pub fn json(&self) -> Value {
        self.tree().into_owned()
    }

    /// The same as YAML. Like kubectl, it leaves `managedFields` out.
    pub fn yaml(&self) -> String {
        yaml::document(&self.tree_without_managers())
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

    /// Like `json`, without a copy of the tree.
    pub fn tree(&self) -> Cow<'_, Value> {
        match self {
            ReadableValue::Object(json) | ReadableValue::Json(json, _) => Cow::Borrowed(json),
            ReadableValue::Text(text) | ReadableValue::Opaque(text) => Cow::Owned(text.as_str().into()),
        }
    }

    pub(crate) fn tree_without_managers(&self) -> Cow<'_, Value> {
        let mut tree = self.tree();
        if self.object().is_some_and(|object| object.pointer("/metadata/managedFields").is_some())
            && let Some(Value::Object(metadata)) = tree.to_mut().get_mut("metadata")
        {
            metadata.remove("managedFields");
        }
        tree
    }
}
