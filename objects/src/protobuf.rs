//! Splits a protobuf message into its fields. Each keeps its bytes, so an edit loses no field that is unknown here.

use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};

use crate::limits::Allowance;

/// The first bytes of a Kubernetes object in protobuf. A `runtime.Unknown` follows.
pub(crate) const MAGIC: &[u8] = b"k8s\0";
/// The field of `runtime.Unknown` that contains the object.
pub(crate) const OBJECT: u32 = 2;

/// One field. A missing field equals the default.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WireField<'a> {
    pub(crate) number: u32,
    /// The value of a varint.
    pub(crate) integer: i64,
    /// The value of any other field.
    pub(crate) bytes: &'a [u8],
    /// Key and value, as they were read.
    pub(crate) encoded: &'a [u8],
}

#[derive(Debug)]
pub(crate) struct WireMessage<'a>(pub(crate) Vec<WireField<'a>>);

impl<'a> WireMessage<'a> {
    pub(crate) fn parse(mut rest: &'a [u8], allowance: &mut Allowance) -> Option<WireMessage<'a>> {
        let mut fields = Vec::new();
        while !rest.is_empty() {
            allowance.spend(size_of::<WireField<'_>>())?;
            let start = rest;
            let (number, kind) = decode_key(&mut rest).ok()?;
            let (integer, len) = match kind {
                WireType::Varint => (decode_varint(&mut rest).ok()?.cast_signed(), 0),
                WireType::LengthDelimited => (0, usize::try_from(decode_varint(&mut rest).ok()?).ok()?),
                WireType::SixtyFourBit => (0, 8),
                WireType::ThirtyTwoBit => (0, 4),
                WireType::StartGroup | WireType::EndGroup => return None,
            };
            let bytes = rest.split_off(..len)?;
            fields.push(WireField { number, integer, bytes, encoded: start.get(..start.len() - rest.len())? });
        }
        Some(WireMessage(fields))
    }

    pub(crate) fn all(&self, number: u32) -> impl Iterator<Item = WireField<'a>> {
        self.0.iter().copied().filter(move |field| field.number == number)
    }

    pub(crate) fn get(&self, number: u32) -> WireField<'a> {
        self.all(number).last().unwrap_or_default()
    }

    pub(crate) fn inner(&self, number: u32, allowance: &mut Allowance) -> Option<WireMessage<'a>> {
        WireMessage::parse(self.get(number).bytes, allowance)
    }

    /// The message with some fields replaced by encoded ones, in the order of their numbers, as Kubernetes writes it.
    pub(crate) fn with(&self, replaced: &[(u32, &[u8])]) -> Vec<u8> {
        let others = self.0.iter().filter(|field| replaced.iter().all(|(number, _)| *number != field.number));
        let mut fields: Vec<_> =
            others.map(|field| (field.number, field.encoded)).chain(replaced.iter().copied()).collect();
        fields.sort_by_key(|(number, _)| *number);
        fields.into_iter().flat_map(|(_, encoded)| encoded).copied().collect()
    }
}

pub(crate) fn bytes_field(number: u32, bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut out);
    encode_varint(bytes.len() as u64, &mut out);
    out.extend_from_slice(bytes);
    out
}

pub(crate) fn integer_field(number: u32, integer: i64) -> Vec<u8> {
    let mut out = Vec::new();
    prost::encoding::int64::encode(number, &integer, &mut out);
    out
}
