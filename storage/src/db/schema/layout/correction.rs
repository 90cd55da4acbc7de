//! Corrects a single wrong byte in a row, by means of its CRC.
//!
//! The corrected row is never served to a client. It lets a commit subtract a corrupt row from its table's sum, and
//! tells which key the row belongs to.

use std::borrow::Cow;

use super::checksum;

/// The row as it was written, if at most one of its bytes is wrong. Otherwise the row as it is.
pub(crate) fn as_written<'a>(key: &[u8], row: &'a [u8]) -> Cow<'a, [u8]> {
    let is_intact =
        row.split_first_chunk::<4>().is_some_and(|(head, payload)| u32::from_be_bytes(*head) == checksum(key, payload));
    if is_intact {
        return Cow::Borrowed(row);
    }

    let mut corrected = row.to_vec();
    correct_byte(key, &mut corrected);
    Cow::Owned(corrected)
}

/// Corrects one byte of a row, if that makes the row match its checksum.
///
/// The XOR of the stored and the computed CRC depends only on the wrong bits and their distance from the end. Running
/// the CRC backwards, byte by byte, leaves exactly those bits when it reaches their byte.
pub(crate) fn correct_byte(key: &[u8], row: &mut [u8]) {
    const POLYNOMIAL: u32 = 0xedb8_8320;
    let Some((head, payload)) = row.split_first_chunk_mut::<4>() else { return };
    let found = checksum(key, payload);
    let mut mismatch = u32::from_be_bytes(*head) ^ found;
    if mismatch.to_be_bytes().iter().filter(|byte| **byte != 0).count() <= 1 {
        *head = found.to_be_bytes();
        return;
    }

    for byte in payload.iter_mut().rev() {
        for _ in 0..8 {
            mismatch = if mismatch >> 31 == 1 { (mismatch ^ POLYNOMIAL) << 1 | 1 } else { mismatch << 1 };
        }
        if let Ok(wrong_bits) = u8::try_from(mismatch) {
            *byte ^= wrong_bits;
            return;
        }
    }
}
