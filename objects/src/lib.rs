//! Stored values as people read them: Kubernetes objects, JSON and text. No value is an error.

mod authors;
mod changes;
mod decode;
mod edit;
mod protobuf;
mod schema;
#[cfg(test)]
mod tests;
mod text;
mod value;
mod yaml;

pub use changes::{FieldChange, ValueChanges};
pub use edit::{ObjectEdit, edited};
pub use text::{escaped_json, escaped_line, escaped_text};
pub use value::ReadableValue;
