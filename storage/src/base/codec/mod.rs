//! Encodes a value as steps that copy from a *context*: bytes that the decoder has too.
//!
//! The context of a compressed value is the dictionary. The context of a delta is the key's next version.
//!
//! ```text
//! step      lengths u8 · [more literals] · literals · distance · [more copied]      (the last step ends after its literals)
//! lengths   high four bits: the number of literals · low four bits: the copied bytes less 4 · 15: add the varint "more"
//! distance  u16, little-endian; with the top bit set, a varint follows that has the bits from the 16th on
//! ```
//!
//! A step appends its literals, and then copies bytes from `distance` before the end of the output. The context counts
//! as standing before the output. A copy lies in the context or in the output, never in both.

mod decoder;
mod dictionary;
mod encoder;
#[cfg(test)]
mod tests;

pub(crate) use decoder::decode;
pub(crate) use dictionary::DICTIONARY;
pub(crate) use encoder::{Context, encode};

/// Longer values are not encoded. That bounds the memory that a wrong length can make the decoder take.
pub(crate) const VALUE_BYTES_MAX: usize = 16 << 20;

const COPY_BYTES_MIN: usize = 4;
/// The four bits of a length that goes on in a varint.
const LONG: usize = 15;
/// The bit of a distance that goes on in a varint.
const FAR: usize = 1 << 15;
