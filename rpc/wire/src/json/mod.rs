//! Translates between JSON and encoded messages, by a schema that the build script takes from the .proto files.

mod read;
pub(crate) mod schema;
#[cfg(test)]
mod tests;
mod write;

pub use read::{ValueSplitter, to_message};
pub use schema::{JsonRoute, MessageSchema, ROUTES};
pub use write::ObjectWriter;
