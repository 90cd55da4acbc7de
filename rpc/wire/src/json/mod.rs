//! Translates between JSON and encoded messages, by a schema that the build script takes from the .proto files.

mod read;
mod schema;
#[cfg(test)]
mod tests;
mod write;

pub(crate) use read::{ValueSplitter, to_message};
pub(crate) use schema::{JsonRoute, MessageSchema, ROUTES};
pub(crate) use write::ObjectWriter;
