//! Finds each `:authority` in a block of compressed headers (RFC 7541), and overwrites an invalid value in place.

use std::ops::Range;

use http::uri::Authority;

/// The number of `:authority` in the static table.
const AUTHORITY: usize = 1;
/// The number of the newest entry of the dynamic table.
const FIRST_DYNAMIC: usize = 62;
const NAME: &[u8] = b":authority";

/// How many symbols have a Huffman code of each length from 5 bits on, without the end of a string (appendix B). Codes of a length follow each
/// other, and a longer one is never the beginning of another.
const CODES: [usize; 26] = [10, 26, 32, 6, 0, 5, 3, 2, 6, 2, 3, 0, 0, 0, 3, 8, 13, 26, 29, 12, 4, 15, 19, 29, 0, 4];
/// The symbols with codes of up to 13 bits, in the order of their codes. No authority has another symbol.
const SYMBOLS: &[u8] = b"012aceiost %-./3456789=A_bdfghlmnpru:BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz&*,;XZ!\"()?'+|#>\0$@[]~";
/// Codes and their lengths for `~+!Xjba`, longest first. Each may stand in a host's name.
const FILLERS: [(usize, usize); 7] =
    [(0x1ffd, 13), (0x7fb, 11), (0x3f8, 10), (0xfc, 8), (0x74, 7), (0x23, 6), (0x3, 5)];

/// The entries of a connection's dynamic table that are named `:authority`, one bit each, the newest lowest. The table has 4,096 bytes,
/// and an entry at least 32. Evictions do not matter: a client never refers to an evicted entry.
#[derive(Debug, Default)]
pub(super) struct HeaderTable(u128);

/// A string in a block.
struct Literal {
    bytes: Range<usize>,
    is_huffman: bool,
}

impl HeaderTable {
    /// Mends a block. Headers that cannot be read are left to the library.
    pub(super) fn mend(&mut self, block: &mut [u8]) {
        let mut at = 0;
        while at < block.len() {
            if self.mend_header(block, &mut at).is_none() {
                return self.forget();
            }
        }
    }

    /// Call this after headers that were not read: they may have moved the entries.
    pub(super) fn forget(&mut self) {
        self.0 = 0;
    }

    fn is_authority(&self, number: usize) -> bool {
        let age = number.checked_sub(FIRST_DYNAMIC).and_then(|age| u32::try_from(age).ok());
        number == AUTHORITY || age.and_then(|age| self.0.checked_shr(age)).is_some_and(|bits| bits & 1 == 1)
    }

    fn mend_header(&mut self, block: &mut [u8], at: &mut usize) -> Option<()> {
        let begin = *at;
        let is_kept = match *block.get(begin)? {
            0x80.. => return integer(block, at, 7).map(drop),
            0x40.. => true,
            0x20.. => return integer(block, at, 5).map(drop),
            _ => false,
        };
        let number = integer(block, at, if is_kept { 6 } else { 4 })?;
        let name = if number == 0 { Some(Literal::read(block, at)?) } else { None };
        let value = Literal::read(block, at)?;
        let is_authority = name.as_ref().map_or_else(|| self.is_authority(number), |name| name.is_authority(block));
        if is_kept {
            self.0 = self.0 << 1 | u128::from(is_authority);
        }
        match name {
            _ if !is_authority => {}
            _ if !value.bytes.is_empty() => value.make_valid(block)?,
            // An empty value has no room for a host, so its header gets a name that is ignored.
            Some(name) => name.overwrite(block)?,
            None => hide_empty(block.get_mut(begin..*at)?, is_kept),
        }
        Some(())
    }
}

impl Literal {
    fn read(block: &[u8], at: &mut usize) -> Option<Literal> {
        let is_huffman = block.get(*at)? & 0x80 != 0;
        let length = integer(block, at, 7)?;
        let bytes = *at..*at + length;
        *at = bytes.end;
        (bytes.end <= block.len()).then_some(Literal { bytes, is_huffman })
    }

    fn is_authority(&self, block: &[u8]) -> bool {
        /// `NAME` in Huffman's code.
        const ENCODED: &[u8] = &[0xb8, 0x3b, 0x53, 0x39, 0xec, 0x32, 0x7d, 0x7f];
        block.get(self.bytes.clone()) == Some(if self.is_huffman { ENCODED } else { NAME })
    }

    /// Overwrites the name `:authority` with as many letters.
    fn overwrite(&self, block: &mut [u8]) -> Option<()> {
        /// Ten times `b`.
        const ENCODED: &[u8] = &[0x8e, 0x38, 0xe3, 0x8e, 0x38, 0xe3, 0x8e, 0x3f];
        block.get_mut(self.bytes.clone())?.copy_from_slice(if self.is_huffman { ENCODED } else { b"bbbbbbbbbb" });
        Some(())
    }

    /// Overwrites a value that the library would refuse.
    fn make_valid(&self, block: &mut [u8]) -> Option<()> {
        let value = block.get_mut(self.bytes.clone())?;
        let text = if self.is_huffman { decode(value)? } else { value.to_vec() };
        if Authority::try_from(text.as_slice()).is_ok() {
            return Some(());
        }
        if !self.is_huffman {
            value.fill(b'x');
        } else if let Some(filler) = filler(text.len(), value.len()) {
            value.copy_from_slice(&filler);
        }
        Some(())
    }
}

/// Reads an integer that starts in the low `prefix` bits of a byte.
fn integer(bytes: &[u8], at: &mut usize, prefix: u32) -> Option<usize> {
    let most = (1_usize << prefix) - 1;
    let mut number = usize::from(*bytes.get(*at)?) & most;
    *at += 1;
    if number < most {
        return Some(number);
    }
    for shift in [0, 7, 14, 21] {
        let byte = *bytes.get(*at)?;
        *at += 1;
        number += usize::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(number);
        }
    }
    None
}

/// Turns an empty authority with a numbered name into an ignored header. An empty `user-agent` has the same size in the table. The library
/// still refuses the request if a pseudo-header such as `:path` follows.
fn hide_empty(header: &mut [u8], is_kept: bool) {
    // `user-agent` is the 58th name; `accept-encoding: gzip, deflate` is the 16th header.
    match header {
        _ if !is_kept => header.fill(0x80 | 16),
        [name, _] => *name = 0x40 | 58,
        _ => {}
    }
}

/// Decodes a string, unless it is damaged. Symbols beyond `SYMBOLS` become 0.
fn decode(value: &[u8]) -> Option<Vec<u8>> {
    let mut bits = value.iter().flat_map(|byte| (0..8).rev().map(move |bit| usize::from(byte >> bit & 1)));
    let mut text = Vec::new();
    loop {
        let mut code = 0;
        let mut length = 0;
        // The first code of this length, and the number of shorter codes.
        let mut first = 0;
        let mut shorter = 0;
        loop {
            // The padding is the beginning of the longest code.
            let Some(bit) = bits.next() else { return (length < 8).then_some(text) };
            code = code << 1 | bit;
            first <<= 1;
            length += 1;
            if length < 5 {
                continue;
            }
            let codes = *CODES.get(length - 5)?;
            if code < first + codes {
                break;
            }
            first += codes;
            shorter += codes;
        }
        text.push(SYMBOLS.get(shorter + code - first).copied().unwrap_or(0));
    }
}

/// A host's name of `symbols` symbols that takes `bytes` bytes encoded. There is none if the symbols need more than 13 bits each.
fn filler(symbols: usize, bytes: usize) -> Option<Vec<u8>> {
    let mut spare = (bytes * 8).checked_sub(symbols * 5)?;
    let mut encoded = vec![0xff_u8; bytes];
    let mut at = 0;
    for _ in 0..symbols {
        let (code, length) = FILLERS.into_iter().find(|(_, length)| length - 5 <= spare)?;
        spare -= length - 5;
        for bit in (0..length).rev() {
            if code >> bit & 1 == 0 {
                *encoded.get_mut(at / 8)? &= !(0x80 >> (at % 8));
            }
            at += 1;
        }
    }
    (spare < 8).then_some(encoded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filler_has_both_lengths_and_is_a_host() {
        // From appendix C of RFC 7541.
        let example = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
        assert_eq!(decode(&example).as_deref(), Some(&b"www.example.com"[..]));
        for symbols in 1..60_usize {
            for bytes in (symbols * 5).div_ceil(8)..=(symbols * 13).div_ceil(8) {
                let text = filler(symbols, bytes).and_then(|filler| decode(&filler)).expect("a filler");
                assert!(text.len() == symbols && Authority::try_from(text.as_slice()).is_ok(), "{text:?}");
            }
        }
        assert_eq!(filler(2, 5), None);
    }
}
