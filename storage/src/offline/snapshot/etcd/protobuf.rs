//! The part of protobuf that etcd's stored messages use: numbers and byte strings, in fields 1 to 6.

use crate::model::error::Error;
use crate::model::fields::Fields;

const NUMBER: u8 = 0;
const FIXED_64: u8 = 1;
const BYTES: u8 = 2;
const FIXED_32: u8 = 5;
/// A field of two bytes takes 24 in memory. Only a role has many: one for each permission.
const FIELDS_MAX: usize = 1 << 20;

/// Appends a number, unless it is 0.
pub(super) fn push_number(out: &mut Vec<u8>, field: u8, number: i64) {
    if number != 0 {
        out.push(field << 3 | NUMBER);
        push_varint(out, number.cast_unsigned());
    }
}

/// Appends bytes, unless there are none.
pub(super) fn push_bytes(out: &mut Vec<u8>, field: u8, bytes: &[u8]) {
    if !bytes.is_empty() {
        push_item(out, field, bytes);
    }
}

/// Appends a message or an item of a list, even an empty one.
pub(super) fn push_item(out: &mut Vec<u8>, field: u8, bytes: &[u8]) {
    out.push(field << 3 | BYTES);
    push_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn push_varint(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push((number & 0x7F) as u8 | 0x80);
        number >>= 7;
    }
    out.push((number & 0x7F) as u8);
}

/// The contents of a field.
#[derive(Clone, Copy, Debug)]
pub(super) enum FieldValue<'a> {
    Number(i64),
    Bytes(&'a [u8]),
}

/// Passes the number and the contents of each field of a message to `take`.
pub(super) fn each_field<'a>(bytes: &'a [u8], mut take: impl FnMut(u64, FieldValue<'a>)) -> Result<(), String> {
    let mut rest = Fields::new("a message", bytes);
    let mut fields = 0;
    while !rest.is_empty() {
        if fields == FIELDS_MAX {
            return Err(format!("a message with more than {FIELDS_MAX} fields"));
        }
        fields += 1;
        read_field(&mut rest, &mut take).map_err(|error| error.to_string())?;
    }
    Ok(())
}

fn read_field<'a>(rest: &mut Fields<'a>, take: &mut impl FnMut(u64, FieldValue<'a>)) -> Result<(), Error> {
    let tag = rest.varint()?;
    match (tag >> 3, (tag & 7) as u8) {
        (field @ 1.., NUMBER) => take(field, FieldValue::Number(rest.varint()?.cast_signed())),
        (field @ 1.., BYTES) => take(field, FieldValue::Bytes(rest.varint().and_then(|len| rest.take(len))?)),
        (1.., FIXED_64) => _ = rest.u64()?,
        (1.., FIXED_32) => _ = rest.u32()?,
        (field, kind) => return Err(Error::corrupt("a message", format!("field {field} of kind {kind}"))),
    }
    Ok(())
}

/// The fields of a message. A missing field is 0 or empty.
#[derive(Debug, Default)]
pub(super) struct StoredMessage<'a> {
    numbers: Vec<(u64, i64)>,
    items: Vec<(u64, &'a [u8])>,
}

impl<'a> StoredMessage<'a> {
    pub(super) fn read(bytes: &'a [u8]) -> Result<StoredMessage<'a>, String> {
        let mut message = StoredMessage::default();
        each_field(bytes, |field, value| match value {
            FieldValue::Number(number) => message.numbers.push((field, number)),
            FieldValue::Bytes(bytes) => message.items.push((field, bytes)),
        })?;
        Ok(message)
    }

    pub(super) fn number(&self, field: u64) -> i64 {
        self.numbers.iter().rfind(|(found, _)| *found == field).map_or(0, |(_, number)| *number)
    }

    pub(super) fn bytes(&self, field: u64) -> &'a [u8] {
        self.items(field).last().unwrap_or_default()
    }

    pub(super) fn items(&self, field: u64) -> impl Iterator<Item = &'a [u8]> {
        self.items.iter().filter(move |(found, _)| *found == field).map(|(_, bytes)| *bytes)
    }
}
