//! Splits and joins DER values, to make odd keys and certificates for tests.

use der::asn1::AnyRef;
use der::{Decode, Encode, Reader, SliceReader, Tag, TagNumber, Tagged};

/// One DER value.
#[derive(Clone, Copy, Debug)]
pub(super) struct DerElement<'a> {
    pub(super) tag: Tag,
    /// With tag and length.
    pub(super) whole: &'a [u8],
    pub(super) content: &'a [u8],
}

/// The consecutive values in `bytes`.
pub(super) fn elements(bytes: &[u8]) -> Option<Vec<DerElement<'_>>> {
    let mut reader = SliceReader::new(bytes).ok()?;
    let mut found = Vec::new();
    while !reader.is_finished() {
        let whole = reader.tlv_bytes().ok()?;
        let value = AnyRef::from_der(whole).ok()?;
        found.push(DerElement { tag: value.tag(), whole, content: value.value() });
    }
    Some(found)
}

/// Exactly `N` consecutive values.
pub(super) fn exactly<const N: usize>(bytes: &[u8]) -> Option<[DerElement<'_>; N]> {
    elements(bytes)?.try_into().ok()
}

/// The values in `bytes`, which is one whole sequence.
pub(super) fn sequence_of(bytes: &[u8]) -> Option<Vec<DerElement<'_>>> {
    let [outer] = exactly(bytes)?;
    if outer.tag == Tag::Sequence { elements(outer.content) } else { None }
}

/// The tag `[number]` of a value that contains others.
pub(super) fn explicit(number: u32) -> Tag {
    Tag::ContextSpecific { constructed: true, number: TagNumber(number) }
}

/// Encodes one value.
pub(super) fn encode(tag: Tag, content: &[u8]) -> Option<Vec<u8>> {
    AnyRef::new(tag, content).ok()?.to_der().ok()
}

/// Encodes a sequence of encoded values.
pub(super) fn sequence(parts: &[&[u8]]) -> Option<Vec<u8>> {
    encode(Tag::Sequence, &parts.concat())
}
