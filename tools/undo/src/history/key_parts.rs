//! Splits a key into the parts that a user knows: namespace, type and name.

use objects::escaped_line;
use objects::keys::{DEFINITIONS, KubeRegistry, NAMESPACES, folder_of_key, resource_name};

/// The most leading path segments of a non-Kubernetes key that form its `KeyParts::kind`, as in `/app/users/`.
const FOLDER_DEPTH: usize = 2;
/// The longest key or prefix that a suggested command names.
pub(crate) const TARGET_BYTES_MAX: usize = 512;

/// The namespace, type and name of a key, escaped for printing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyParts {
    /// The object's namespace, or its own name if it is a Namespace. `None` for other keys.
    pub namespace: Option<String>,
    /// A type such as `configmaps`, or a folder such as `/app/users/`.
    pub kind: String,
    pub name: String,
}

impl KeyParts {
    pub fn of(registry: &KubeRegistry, key: &[u8]) -> KeyParts {
        if let Some(object) = registry.parse(key) {
            return KeyParts {
                namespace: object.own_namespace().map(escaped_line),
                kind: escaped_line(resource_name(object.folder)),
                name: escaped_line(object.name),
            };
        }
        let folder = folder_of_key(key, 0, FOLDER_DEPTH, b'/');
        KeyParts {
            namespace: None,
            kind: if folder.is_empty() { "(top level)".to_owned() } else { escaped_line(folder) },
            name: escaped_line(key.strip_prefix(folder).unwrap_or(key)),
        }
    }

    /// Returns a name such as `deployment/web`, without the namespace. A custom type keeps its plural, which may be
    /// irregular.
    pub fn object_name(registry: &KubeRegistry, key: &[u8]) -> String {
        let Some(object) = registry.parse(key) else { return escaped_line(key) };
        let plural = resource_name(object.folder);
        let kind = match object.folder {
            DEFINITIONS => "crd".to_owned(),
            _ if plural.contains('.') || plural == "endpoints" => plural,
            _ if plural.ends_with("ies") => format!("{}y", plural.trim_end_matches("ies")),
            _ if plural.ends_with("sses") => plural.trim_end_matches("es").to_owned(),
            _ => plural.trim_end_matches('s').to_owned(),
        };
        escaped_line(format!("{kind}{}{}", if object.folder == NAMESPACES { " " } else { "/" }, object.name))
    }
}

/// Returns the longest prefix of `key` that prints without escapes, up to `TARGET_BYTES_MAX` bytes.
pub(crate) fn plain_start(key: &[u8]) -> String {
    let short = key.get(..TARGET_BYTES_MAX).unwrap_or(key);
    let text = short.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    text.chars().take_while(|letter| escaped_line(letter.to_string()) == letter.to_string()).collect()
}
