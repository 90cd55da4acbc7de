//! Stored values as people read them: Kubernetes objects, JSON and text.
//!
//! - [`StoredValue`] tells whether a value is a Kubernetes object, and which. [`keys`] has the shapes of their keys.
//! - [`KubernetesRule`] decides which old versions a compaction keeps.
//! - [`ReadableValue`] decodes a value, and prints it as JSON, YAML or text. It knows the types of Kubernetes, also
//!   in protobuf.
//! - [`ValueChanges`] is the diff of two versions: the changed fields, and the tools that changed them.
//! - [`edited`] and the functions beside it prepare an old Kubernetes object for being stored again, in its own
//!   encoding.
//!
//! Any bytes can be read: a value that is not understood becomes its length and hash. The memory and the time for one
//! value are bounded.
//!
//! The crate knows no store, and opens no sockets.

mod authors;
mod changes;
mod decode;
mod edit;
mod encode;
mod encryption;
mod frame;
#[cfg(any(test, fuzzing))]
pub mod fuzz_tests;
mod history_rule;
mod identity;
mod json;
pub mod keys;
mod limits;
mod line_diff;
mod long_numbers;
mod outline;
mod protobuf;
mod schema;
#[cfg(test)]
mod tests;
mod text;
mod value;
mod yaml;

pub use changes::{FieldChange, ValueChanges};
pub use edit::{ObjectEdit, active_namespace, edited, with_owners_of, without_owners};
pub use encryption::EncryptionKey;
pub use history_rule::KubernetesRule;
pub use identity::{ObjectIdentity, StoredValue};
pub use json::value_at;
pub use limits::{length_and_hash, memory_needed};
pub use text::{escaped_json, escaped_json_line, escaped_json_text, escaped_line, escaped_text};
pub use value::{ReadableValue, has_kubernetes_magic};

/// The calls with which the undo edits an object and encodes it again.
pub mod internal {
    pub use crate::edit::with_managers_of;
    pub use crate::encode::{encoded_like, exact_tree};
}
