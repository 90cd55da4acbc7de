//! JSON to an encoded message, without a tree in between. serde_json limits the nesting to 128 levels.

use std::fmt;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use bytes::{Buf, BytesMut};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::schema::{FieldKind, FieldSchema, MessageSchema};

const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::Indifferent)
    .with_decode_allow_trailing_bits(true);
static STANDARD: GeneralPurpose = GeneralPurpose::new(&base64::alphabet::STANDARD, LENIENT);
static URL_SAFE: GeneralPurpose = GeneralPurpose::new(&base64::alphabet::URL_SAFE, LENIENT);

/// Encodes a JSON object. An error names the field and its position, never a value: it may be a password.
pub fn to_message(schema: &'static MessageSchema, json: &[u8]) -> Result<Vec<u8>, serde_json::Error> {
    if !json.trim_ascii_start().starts_with(b"{") {
        return Err(Error::custom("a request is a JSON object"));
    }
    serde_json::Deserializer::from_slice(json).deserialize_map(schema)
}

impl<'de> Visitor<'de> for &'static MessageSchema {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Vec<u8>, A::Error> {
        let mut out = Vec::new();
        let mut slots = Vec::new();
        while let Some(name) = map.next_key::<String>()? {
            let Some(field) = self.0.iter().find(|field| name == field.name || name == field.camel_name) else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            let before = out.len();
            map.next_value_seed(FieldReader { field, in_list: false, out: &mut out })?;
            if out.len() > before {
                if slots.contains(&field.slot) {
                    return Err(Error::custom(format_args!("{name}, or an alternative to it, is set already")));
                }
                slots.push(field.slot);
            }
        }
        Ok(out)
    }
}

/// Appends the value of one field, or one element of its list.
struct FieldReader<'a> {
    field: &'static FieldSchema,
    in_list: bool,
    out: &'a mut Vec<u8>,
}

impl FieldReader<'_> {
    /// The kind of a single value; `None` where a list must come.
    fn kind(&self) -> Option<FieldKind> {
        (self.field.repeated == self.in_list).then_some(self.field.kind)
    }

    fn invalid<E: Error>(&self) -> E {
        E::custom(format_args!("invalid value for {}", self.field.name))
    }

    fn not_base64<E: Error>(&self) -> E {
        E::custom(format_args!("invalid value for {}: the string is not base64", self.field.name))
    }

    fn varint<E: Error>(self, value: Option<u64>) -> Result<(), E> {
        let value = value.ok_or_else(|| self.invalid())?;
        encode_key(self.field.number, WireType::Varint, self.out);
        encode_varint(value, self.out);
        Ok(())
    }

    fn bytes<E: Error>(self, value: Option<&[u8]>) -> Result<(), E> {
        let value = value.ok_or_else(|| self.invalid())?;
        encode_key(self.field.number, WireType::LengthDelimited, self.out);
        encode_varint(value.len() as u64, self.out);
        self.out.extend_from_slice(value);
        Ok(())
    }

    fn integer<E: Error>(self, value: Option<i128>) -> Result<(), E> {
        let value = value.and_then(|value| match self.kind()? {
            FieldKind::Int64 => i64::try_from(value).ok().map(i64::cast_unsigned),
            FieldKind::Uint64 => u64::try_from(value).ok(),
            FieldKind::Uint32 => u32::try_from(value).ok().map(u64::from),
            FieldKind::Enum(_) => i32::try_from(value).ok().map(|value| i64::from(value).cast_unsigned()),
            _ => None,
        });
        self.varint(value)
    }
}

/// The integer in `5.0` or `1e3`, as far as a float is exact.
#[expect(clippy::cast_possible_truncation, reason = "the number is whole and small")]
fn whole(number: f64) -> Option<i128> {
    (number.fract() == 0.0 && number.abs() < 2_f64.powi(53)).then_some(number as i128)
}

impl<'de> DeserializeSeed<'de> for FieldReader<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for FieldReader<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.field.name)
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        if self.in_list { Err(self.invalid()) } else { Ok(()) }
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        let value = matches!(self.kind(), Some(FieldKind::Bool)).then_some(value.into());
        self.varint(value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.integer(Some(value.into()))
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.integer(Some(value.into()))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.integer(whole(value))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        match self.kind() {
            Some(FieldKind::String) => self.bytes(Some(text.as_bytes())),
            Some(FieldKind::Bytes) => {
                // The program `base64` breaks its lines.
                let lenient = |_| {
                    let text = text.replace(['\r', '\n'], "");
                    STANDARD.decode(&text).or_else(|_| URL_SAFE.decode(&text))
                };
                let decoded = STANDARD.decode(text).or_else(lenient).map_err(|_| self.not_base64())?;
                self.bytes(Some(&decoded))
            }
            // An unknown name is skipped like an unknown field.
            Some(FieldKind::Enum(names)) => match names.iter().find(|(name, _)| *name == text) {
                Some((_, number)) => self.integer(Some((*number).into())),
                None => Ok(()),
            },
            _ => {
                let number = text.parse::<serde_json::Number>().ok();
                self.integer(number.and_then(|number| number.as_i128().or_else(|| whole(number.as_f64()?))))
            }
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        if self.kind().is_some() {
            return Err(self.invalid());
        }
        while list.next_element_seed(FieldReader { field: self.field, in_list: true, out: self.out })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        let Some(FieldKind::Message(schema)) = self.kind() else { return Err(self.invalid()) };
        self.bytes(Some(&schema.visit_map(map)?))
    }
}

/// Cuts a stream of bytes into JSON objects, looking at each byte once. `to_message` checks their syntax.
#[derive(Default)]
pub struct ValueSplitter {
    buffer: BytesMut,
    scanned: usize,
    depth: usize,
    in_string: bool,
    escaped: bool,
}

impl ValueSplitter {
    pub fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// The bytes that wait for the end of their object.
    pub fn waiting(&self) -> usize {
        self.buffer.len()
    }

    /// The next whole object, or a byte that begins none.
    pub fn next_value(&mut self) -> Option<BytesMut> {
        self.buffer.advance(self.buffer.len() - self.buffer.trim_ascii_start().len());
        while let Some(byte) = self.buffer.get(self.scanned) {
            self.scanned += 1;
            match (byte, self.in_string) {
                _ if self.escaped => self.escaped = false,
                (b'\\', true) => self.escaped = true,
                (b'"', _) => self.in_string = !self.in_string,
                (b'{', false) => self.depth += 1,
                (b'}', false) => self.depth = self.depth.saturating_sub(1),
                _ => {}
            }
            if self.depth == 0 {
                let value = self.buffer.split_to(std::mem::take(&mut self.scanned));
                if self.buffer.trim_ascii_start().is_empty() {
                    // A stream must not keep the memory of its largest request.
                    self.buffer = BytesMut::new();
                }
                return Some(value);
            }
        }
        None
    }
}
