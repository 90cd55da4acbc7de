//! An encoded reply to JSON, field by field, so that a long list is never in memory as a whole.
//!
//! The input is the server's own: zero fields are absent, and the elements of a list follow each other.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::encoding::{WireType, decode_key, decode_varint};

use super::schema::{FieldKind, FieldSchema, MessageSchema};

/// Writes one message as an object.
pub struct ObjectWriter {
    schema: &'static MessageSchema,
    last: Option<&'static FieldSchema>,
}

impl ObjectWriter {
    pub fn begin(schema: &'static MessageSchema, out: &mut String) -> ObjectWriter {
        out.push('{');
        ObjectWriter { schema, last: None }
    }

    /// Writes the whole fields at the front of `encoded`, and answers their length.
    pub fn fields(&mut self, encoded: &[u8], out: &mut String) -> usize {
        let mut rest = encoded;
        while let Some((number, value, bytes)) = take_field(&mut rest) {
            if let Some(field) = self.schema.0.iter().find(|field| field.number == number) {
                self.name(field, out);
                write_value(field.kind, value, bytes, out);
            }
        }
        encoded.len() - rest.len()
    }

    pub fn end(&self, out: &mut String) {
        out.push_str(if self.last.is_some_and(|last| last.repeated) { "]}" } else { "}" });
    }

    fn name(&mut self, field: &'static FieldSchema, out: &mut String) {
        match self.last.replace(field) {
            Some(last) if last.number == field.number => return out.push(','),
            Some(last) => out.push_str(if last.repeated { "]," } else { "," }),
            None => {}
        }
        out.extend(["\"", field.name, if field.repeated { "\":[" } else { "\":" }]);
    }
}

/// Takes a whole field: its number, its varint, and its bytes if the varint is a length.
fn take_field<'a>(encoded: &mut &'a [u8]) -> Option<(u32, u64, &'a [u8])> {
    let mut rest = Some(*encoded).filter(|rest| !rest.is_empty())?;
    let (number, wire_type) = decode_key(&mut rest).ok()?;
    let value = decode_varint(&mut rest).ok()?;
    let len = if wire_type == WireType::LengthDelimited { usize::try_from(value).ok()? } else { 0 };
    let (bytes, rest) = rest.split_at_checked(len)?;
    *encoded = rest;
    Some((number, value, bytes))
}

fn write_value(kind: FieldKind, value: u64, bytes: &[u8], out: &mut String) {
    let signed = value.cast_signed();
    match kind {
        FieldKind::Bool => out.push_str(if value == 0 { "false" } else { "true" }),
        FieldKind::Int64 => out.extend(["\"", &signed.to_string(), "\""]),
        FieldKind::Uint64 => out.extend(["\"", &value.to_string(), "\""]),
        FieldKind::Uint32 => out.push_str(&value.to_string()),
        FieldKind::String => out.push_str(&serde_json::Value::from(String::from_utf8_lossy(bytes)).to_string()),
        FieldKind::Bytes => {
            out.push('"');
            BASE64_STANDARD.encode_string(bytes, out);
            out.push('"');
        }
        FieldKind::Enum(names) => match names.iter().find(|(_, number)| i64::from(*number) == signed) {
            Some((name, _)) => out.extend(["\"", name, "\""]),
            None => out.push_str(&signed.to_string()),
        },
        FieldKind::Message(schema) => {
            let mut writer = ObjectWriter::begin(schema, out);
            writer.fields(bytes, out);
            writer.end(out);
        }
    }
}
