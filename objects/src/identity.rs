//! Tells what a stored value is: a Kubernetes object, with its kind, namespace and name, or something else.
//!
//! It builds no tree, so that a compaction can ask it about every old version.

use std::fmt;

use memchr::memmem;
use serde::Deserialize;
use serde::de::{self, Deserializer};

use crate::frame::unframed;
use crate::limits::Allowance;
use crate::protobuf::{MAGIC, OBJECT, WireMessage};
use crate::value::{CBOR_MAGIC, has_kubernetes_magic};

/// The fields of `metadata` in an object, and of the name and the namespace in that.
const METADATA: u32 = 1;
const NAME: u32 = 1;
const NAMESPACE: u32 = 3;

/// What a stored value says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoredValue {
    /// A Kubernetes object in protobuf, JSON, YAML or CBOR, also compressed.
    Object(ObjectIdentity),
    /// An apiserver's envelope that does not name its kind, as under encryption.
    Opaque,
    /// Anything else.
    Other,
}

/// The type and the name of a Kubernetes object. A missing field is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectIdentity {
    /// As in `apps/v1`.
    pub api_version: String,
    /// As in `Deployment`.
    pub kind: String,
    /// Empty for an object of the whole cluster.
    pub namespace: String,
    /// Empty for an apiserver's own records, such as its master lease.
    pub name: String,
}

impl StoredValue {
    /// Reads any bytes.
    pub fn of(stored: &[u8]) -> StoredValue {
        match unframed(stored).and_then(|content| ObjectIdentity::of(&content)) {
            Some(identity) => StoredValue::Object(identity),
            None if has_kubernetes_magic(stored) => StoredValue::Opaque,
            None => StoredValue::Other,
        }
    }
}

impl ObjectIdentity {
    fn of(content: &[u8]) -> Option<ObjectIdentity> {
        let identity = if let Some(envelope) = content.strip_prefix(MAGIC) {
            ObjectIdentity::of_protobuf(envelope)?
        } else if let Some(item) = content.strip_prefix(CBOR_MAGIC) {
            ciborium::from_reader::<ObjectHead, _>(item).ok()?.identity()?
        } else if content.trim_ascii_start().starts_with(b"{") && memmem::find(content, b"\"apiVersion\"").is_some() {
            serde_json::from_slice::<ObjectHead>(content).ok()?.identity()?
        } else if memmem::find(content, b"\nmetadata:\n").is_some() {
            ObjectIdentity::of_yaml(str::from_utf8(content).ok()?)?
        } else {
            return None;
        };
        if identity.api_version.is_empty() || identity.kind.is_empty() { None } else { Some(identity) }
    }

    fn of_protobuf(envelope: &[u8]) -> Option<ObjectIdentity> {
        let allowance = &mut Allowance::for_tree(envelope);
        let envelope = WireMessage::parse(envelope, allowance)?;
        let [api_version, kind] = crate::decode::type_of(&envelope, allowance)?;

        let metadata = envelope.inner(OBJECT, allowance).and_then(|object| object.inner(METADATA, allowance));
        let text = |number| metadata.as_ref().map(|fields| String::from_utf8_lossy(fields.get(number).bytes).into());
        let [namespace, name] = [NAMESPACE, NAME].map(|number| text(number).unwrap_or_default());
        Some(ObjectIdentity { api_version, kind, namespace, name })
    }

    /// Reads the block style that an apiserver stores with `--storage-media-type=application/yaml`.
    fn of_yaml(text: &str) -> Option<ObjectIdentity> {
        let metadata =
            text.split_once("\nmetadata:\n")?.1.lines().take_while(|line| line.is_empty() || line.starts_with(' '));
        let [namespace, name] = ["  namespace: ", "  name: "].map(|start| yaml_scalar(metadata.clone(), start));
        let [api_version, kind] = ["apiVersion: ", "kind: "].map(|start| yaml_scalar(text.lines(), start));
        Some(ObjectIdentity { api_version, kind, namespace, name })
    }

    /// The API group; empty for the core group.
    pub fn group(&self) -> &str {
        self.api_version.rsplit_once('/').map_or("", |(group, _)| group)
    }

    /// False for a custom resource whose kind is `Secret` too.
    pub fn is_secret(&self) -> bool {
        self.kind == "Secret" && self.group().is_empty()
    }
}

/// The rest of the first line with this start, without its quotes; empty if there is none.
fn yaml_scalar<'a>(mut lines: impl Iterator<Item = &'a str>, start: &str) -> String {
    lines.find_map(|line| line.strip_prefix(start)).unwrap_or_default().trim_matches(['"', '\'']).to_owned()
}

/// The members of an object in JSON or CBOR that name it.
#[derive(Deserialize)]
struct ObjectHead {
    #[serde(rename = "apiVersion")]
    api_version: Text,
    kind: Text,
    metadata: Option<ObjectNames>,
}

#[derive(Default, Deserialize)]
struct ObjectNames {
    namespace: Option<Text>,
    name: Option<Text>,
}

impl ObjectHead {
    fn identity(self) -> Option<ObjectIdentity> {
        let has_metadata = self.metadata.is_some();
        let names = self.metadata.unwrap_or_default();
        let [namespace, name] = [names.namespace, names.name].map(|text| text.map(|text| text.0).unwrap_or_default());
        let identity = ObjectIdentity { api_version: self.api_version.0, kind: self.kind.0, namespace, name };

        // A kubeconfig has a kind too, and no metadata. A Secret counts even then, so that its value is not kept.
        if has_metadata || identity.is_secret() { Some(identity) } else { None }
    }
}

/// A string. In CBOR, Kubernetes writes it as bytes.
struct Text(String);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Text, D::Error> {
        deserializer.deserialize_any(TextVisitor)
    }
}

struct TextVisitor;

impl de::Visitor<'_> for TextVisitor {
    type Value = Text;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Text, E> {
        Ok(Text(text.to_owned()))
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Text, E> {
        Ok(Text(String::from_utf8_lossy(bytes).into_owned()))
    }
}
