//! The fields of every message, and the HTTP path of every call.

/// The fields of a message.
pub struct MessageSchema(pub(crate) &'static [FieldSchema]);

pub(crate) struct FieldSchema {
    pub(crate) number: u32,
    pub(crate) name: &'static str,
    /// The name in camel case, which requests may use too.
    pub(crate) camel_name: &'static str,
    pub(crate) kind: FieldKind,
    pub(crate) repeated: bool,
    /// Fields with the same number here exclude each other: the number of the first field of a `oneof`, or its own.
    pub(crate) slot: u32,
}

#[derive(Clone, Copy)]
pub(crate) enum FieldKind {
    Bool,
    Int64,
    Uint64,
    Uint32,
    String,
    Bytes,
    Enum(&'static [(&'static str, i32)]),
    Message(&'static MessageSchema),
}

/// A call of the gateway.
pub struct JsonRoute {
    /// The path behind `/v3`.
    pub path: &'static str,
    /// The path of the gRPC call.
    pub call: &'static str,
    pub request: &'static MessageSchema,
    pub response: &'static MessageSchema,
    pub streams_requests: bool,
    pub streams_responses: bool,
}

include!(concat!(env!("OUT_DIR"), "/json_schema.rs"));
