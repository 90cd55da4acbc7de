//! Writes the schema for the gateway and the codec: the fields of messages, and a route for each `// POST` comment.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fmt::Write as _;

use protox::prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor};

/// The source code that `src/json/schema.rs` includes.
pub(crate) fn source(pool: &DescriptorPool) -> Result<String, Box<dyn Error>> {
    let mut out = String::from("pub static ROUTES: &[JsonRoute] = &[\n");
    let mut wanted = BTreeMap::new();
    for service in pool.services() {
        for method in service.methods() {
            for path in paths(&method) {
                let call = format!("/{}/{}", service.full_name(), method.name());
                let [request, response] = [method.input(), method.output()].map(|message| want(message, &mut wanted));
                let requests = method.is_client_streaming();
                let responses = method.is_server_streaming();
                writeln!(
                    out,
                    "JsonRoute {{ path: {path:?}, call: {call:?}, request: &{request}, response: &{response},"
                )?;
                writeln!(out, "    streams_requests: {requests}, streams_responses: {responses} }},")?;
            }
        }
    }
    out.push_str("];\n");
    write_requests_with_lists(pool, &mut wanted, &mut out)?;
    let mut written = BTreeSet::new();
    while let Some((name, message)) = wanted.pop_first() {
        if written.insert(name.clone()) {
            let fields = message.fields().map(|one| field(&one, &mut wanted)).collect::<Result<String, _>>()?;
            writeln!(out, "static {name}: MessageSchema = MessageSchema(&[\n{fields}]);")?;
        }
    }
    Ok(out)
}

/// Writes the lookup with which the codec finds the requests whose lists it must count.
fn write_requests_with_lists(
    pool: &DescriptorPool,
    wanted: &mut BTreeMap<String, MessageDescriptor>,
    out: &mut String,
) -> std::fmt::Result {
    writeln!(
        out,
        "impl MessageSchema {{ pub(crate) fn of_request_with_lists<U: 'static>() -> Option<&'static Self> {{"
    )?;
    for service in pool.services() {
        for request in service.methods().map(|method| method.input()).filter(has_list) {
            let path = request.full_name().replace('.', "::");
            let is_it = format!("std::any::TypeId::of::<U>() == std::any::TypeId::of::<crate::pb::{path}>()");
            writeln!(out, "    if {is_it} {{ return Some(&{}); }}", want(request, wanted))?;
        }
    }
    writeln!(out, "    None\n}} }}")
}

fn has_list(message: &MessageDescriptor) -> bool {
    message.fields().any(|field| field.is_list() || field.is_map() || field.kind().as_message().is_some_and(has_list))
}

/// The paths behind `/v3` in the comment above a call.
fn paths(method: &MethodDescriptor) -> Vec<String> {
    let file = method.parent_file();
    let mut versions = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    let comment =
        versions.find(|location| location.path == method.path()).map_or("", |location| location.leading_comments());
    comment.lines().filter_map(|line| line.strip_prefix(" POST /v3")).map(str::to_owned).collect()
}

/// Notes that a message is needed, and answers the name of its static.
fn want(message: MessageDescriptor, wanted: &mut BTreeMap<String, MessageDescriptor>) -> String {
    let name = message.full_name().replace('.', "_").to_uppercase();
    wanted.insert(name.clone(), message);
    name
}

fn field(field: &FieldDescriptor, wanted: &mut BTreeMap<String, MessageDescriptor>) -> Result<String, String> {
    let kind = match field.kind() {
        Kind::Bool => "Bool".to_owned(),
        Kind::Int64 => "Int64".to_owned(),
        Kind::Uint64 => "Uint64".to_owned(),
        Kind::Uint32 => "Uint32".to_owned(),
        Kind::String => "String".to_owned(),
        Kind::Bytes => "Bytes".to_owned(),
        Kind::Enum(names) => {
            format!("Enum(&{:?})", names.values().map(|one| (one.name().to_owned(), one.number())).collect::<Vec<_>>())
        }
        Kind::Message(message) => format!("Message(&{})", want(message, wanted)),
        other => return Err(format!("{}: the gateway does not know the type {other:?}", field.full_name())),
    };
    let number = field.number();
    let name = field.name();
    let camel_name = field.json_name();
    let repeated = field.is_list();
    let slot = field.containing_oneof().and_then(|oneof| oneof.fields().next()).map_or(number, |first| first.number());
    Ok(format!(
        "FieldSchema {{ number: {number}, name: {name:?}, camel_name: {camel_name:?}, kind: FieldKind::{kind}, \
         repeated: {repeated}, slot: {slot} }},\n"
    ))
}
