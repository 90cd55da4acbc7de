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
//!
//! # Against other encoders
//!
//! These objects come from the run that also supplied the dictionary, so they compress better than others: a Kubernetes
//! 1.34 control plane with 20 Deployments of one or two containers, 8 nodes, and a script in place of kubelets. Each cell
//! has the stored size, then the microseconds to encode and to decode on one core of an AMD EPYC. The sizes are those of
//! the encoded value alone. In the database file, a delta of 73 bytes also needs its key and about 60 bytes of numbers.
//!
//! | method | pod, 7.5 kB | node, 8 kB | lease, 565 B |
//! |---|--:|--:|--:|
//! | LZ4 (`lz4_flex` 0.11) | 43 %; 11, 3 | 55 %; 13, 3 | 75 %; 1.3, 0.2 |
//! | zstd 1.5.4, level 1 | 34 %; 29, 12 | 40 %; 32, 11 | 70 %; 7.6, 3.0 |
//! | LZ4 with the dictionary | 25 %; 17, 3 | 43 %; 20, 2 | 42 %; 6.6, 0.3 |
//! | zstd with the dictionary | 17 %; 35, 9 | 28 %; 46, 9 | 34 %; 7.1, 2.7 |
//! | this codec | 21 %; 13, 3 | 42 %; 21, 3 | 34 %; 1.3, 0.3 |
//! | this codec, a delta | 73 B; 7, 0.6 | 39 B; 6, 0.5 | 23 B; 0.6, 0.1 |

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
