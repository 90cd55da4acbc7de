//! Overwrites an invalid `:authority` in a block of compressed headers (RFC 7541): the library resets the call, although gRPC never reads it.
//!
//! Clients send `#initially=[127.0.0.1:2379]`, a list of addresses, the path of a unix socket, or nothing. The new value has the same length,
//! encoded and decoded. So frames keep their lengths, and both sides keep the same table of headers.
//!
//! An empty `:authority` is left out, and so never enters the server's table of headers. The numbers of older entries are lowered to match. The
//! server's table then has every other entry of the client's, because it is less full. Ignored headers fill the block up to its old length.

use std::ops::Range;

use http::uri::Authority;

/// The number of `:authority` in the static table.
const AUTHORITY: usize = 1;
/// The number of the newest entry of the dynamic table.
const FIRST_DYNAMIC: usize = 62;
const NAME: &[u8] = b":authority";
/// A whole header in one byte: `accept-encoding: gzip, deflate`, which the server ignores.
const IGNORED_HEADER: u8 = 0x80 | 16;

/// How many symbols have a Huffman code of each length from 5 bits on, without the end of a string (appendix B). Codes of a length follow each
/// other, and a longer one is never the beginning of another.
const CODES: [usize; 26] = [10, 26, 32, 6, 0, 5, 3, 2, 6, 2, 3, 0, 0, 0, 3, 8, 13, 26, 29, 12, 4, 15, 19, 29, 0, 4];
/// The symbols with codes of up to 13 bits, in the order of their codes. No authority has another symbol.
const SYMBOLS: &[u8] = b"012aceiost %-./3456789=A_bdfghlmnpru:BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz&*,;XZ!\"()?'+|#>\0$@[]~";
/// Codes and their lengths for `~+!Xjba`, longest first. Each may stand in a host's name.
const FILLERS: [(usize, usize); 7] =
    [(0x1ffd, 13), (0x7fb, 11), (0x3f8, 10), (0xfc, 8), (0x74, 7), (0x23, 6), (0x3, 5)];

/// The client's dynamic table, with one bit for each entry, the newest lowest. The table has 4,096 bytes, and an entry at least 32.
/// Evictions do not matter: a client never refers to an evicted entry.
#[derive(Debug, Default)]
pub(super) struct HeaderTable {
    /// The entries that are named `:authority`.
    authorities: u128,
    /// Those among them that are empty, and that the server's table lacks.
    left_out: u128,
    is_lost: bool,
}

/// What the server gets in place of one header.
enum RepairedHeader {
    Unchanged,
    LeftOut,
    /// The header with another number in the low `prefix` bits of its first byte. Its strings begin at `strings`.
    Renumbered {
        number: usize,
        prefix: u32,
        strings: usize,
    },
}

/// A string in a block.
struct Literal {
    bytes: Range<usize>,
    is_huffman: bool,
}

impl HeaderTable {
    /// Repairs a block. Headers that cannot be read are left to the library.
    pub(super) fn repair(&mut self, block: &mut [u8]) {
        let mut read = 0;
        let mut written = 0;
        while read < block.len() {
            let mut end = read;
            let Some(mended) = self.repair_header(block, &mut end) else {
                self.forget();
                break;
            };
            let unchanged = match mended {
                RepairedHeader::Unchanged => read..end,
                RepairedHeader::LeftOut => end..end,
                RepairedHeader::Renumbered { number, prefix, strings } => {
                    let flags = block.get(read).map_or(0, |first| first >> prefix << prefix);
                    // The new number is smaller, so it overwrites none of the strings.
                    write_integer(block, &mut written, flags, prefix, number);
                    strings..end
                }
            };
            block.copy_within(unchanged.clone(), written);
            written += unchanged.len();
            read = end;
        }
        block.get_mut(written..read).unwrap_or_default().fill(IGNORED_HEADER);
    }

    /// Repairs a block that lies in several `frames`.
    pub(super) fn repair_fragments(&mut self, frames: &mut [u8], fragments: &[Range<usize>]) {
        let offsets = || fragments.iter().cloned().flatten();
        let mut block: Vec<u8> = offsets().filter_map(|at| frames.get(at).copied()).collect();
        self.repair(&mut block);
        for (at, byte) in offsets().zip(block) {
            *frames.get_mut(at).expect("the fragments lie in the frames") = byte;
        }
    }

    /// Call this after headers that were not read: they may have moved the entries.
    pub(super) fn forget(&mut self) {
        self.is_lost |= self.left_out != 0;
        self.authorities = 0;
    }

    /// True if headers were not read while the two tables differed. The connection must end: the server would take one header for another.
    pub(super) fn is_lost(&self) -> bool {
        self.is_lost
    }

    fn repair_header(&mut self, block: &mut [u8], at: &mut usize) -> Option<RepairedHeader> {
        let is_kept = match *block.get(*at)? {
            0x80.. => {
                let number = integer(block, at, 7)?;
                // The static table has `:authority` with an empty value.
                let is_empty = number == AUTHORITY || has_entry(self.left_out, number);
                return Some(if is_empty { RepairedHeader::LeftOut } else { self.renumbered(number, 7, *at) });
            }
            0x40.. => true,
            0x20.. => return integer(block, at, 5).map(|_| RepairedHeader::Unchanged),
            _ => false,
        };
        let prefix = if is_kept { 6 } else { 4 };
        let number = integer(block, at, prefix)?;
        let renumbered = self.renumbered(number, prefix, *at);
        let is_authority = match number {
            0 => Literal::read(block, at)?.is_authority(block),
            _ => number == AUTHORITY || has_entry(self.authorities, number),
        };
        let value = Literal::read(block, at)?;
        let is_left_out = is_authority && value.bytes.is_empty();
        if is_kept {
            self.authorities = self.authorities << 1 | u128::from(is_authority);
            self.left_out = self.left_out << 1 | u128::from(is_left_out);
        }
        if is_left_out {
            return Some(RepairedHeader::LeftOut);
        }
        if is_authority {
            value.make_valid(block)?;
        }
        Some(renumbered)
    }

    /// Translates a number of the client's table to the server's.
    fn renumbered(&self, number: usize, prefix: u32, strings: usize) -> RepairedHeader {
        if has_entry(self.left_out, number) {
            return RepairedHeader::Renumbered { number: AUTHORITY, prefix, strings };
        }
        let newer_entries = entry_bit(number).map_or(0, |bit| bit - 1);
        match (self.left_out & newer_entries).count_ones() {
            0 => RepairedHeader::Unchanged,
            missing => RepairedHeader::Renumbered { number: number - missing as usize, prefix, strings },
        }
    }
}

/// The bit of an entry of the dynamic table.
fn entry_bit(number: usize) -> Option<u128> {
    1_u128.checked_shl(u32::try_from(number.checked_sub(FIRST_DYNAMIC)?).ok()?)
}

fn has_entry(entries: u128, number: usize) -> bool {
    entry_bit(number).is_some_and(|bit| entries & bit != 0)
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

/// Writes an integer that starts in the low `prefix` bits of a byte, below `flags`.
fn write_integer(bytes: &mut [u8], at: &mut usize, flags: u8, prefix: u32, number: usize) {
    let mut write = |flags: u8, bits: usize| {
        if let (Some(byte), Ok(bits)) = (bytes.get_mut(*at), u8::try_from(bits)) {
            *byte = flags | bits;
        }
        *at += 1;
    };
    let most = (1_usize << prefix) - 1;
    write(flags, number.min(most));
    let Some(mut rest) = number.checked_sub(most) else { return };
    while rest >= 0x80 {
        write(0x80, rest & 0x7f);
        rest >>= 7;
    }
    write(0, rest);
}

/// Decodes a string, unless it is corrupt. Symbols beyond `SYMBOLS` become 0.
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
