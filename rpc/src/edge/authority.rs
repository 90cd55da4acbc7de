//! Replaces each `:authority` with a valid one: the HTTP/2 library resets a call over a bad value, although the server never reads it.
//!
//! Clients send `#initially=[127.0.0.1:2379]`, the path of a unix socket, or nothing. Their value is replaced while its frame is read. The new value has
//! the same length, encoded and decoded. So frames keep their lengths, and both sides keep the same table of headers (RFC 7541).

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

/// The first bytes of an HTTP/2 connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD: usize = 9;
/// The largest frame that the library accepts. It refuses longer ones itself.
const PAYLOAD_MAX: usize = 16_384;

const HEADERS: u8 = 1;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

/// Numbers of names in HPACK's static table.
const AUTHORITY: usize = 1;
const LAST_PSEUDO: usize = 7;

/// Reads a connection and replaces each `:authority`.
#[derive(Debug, Default)]
pub(super) struct TolerantReader {
    frames: Frames,
    /// An incomplete HEADERS frame.
    partial: Vec<u8>,
    /// Bytes for the reader, from `taken` on.
    ready: Vec<u8>,
    taken: usize,
}

impl TolerantReader {
    pub(super) fn poll_read<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            let rest = self.ready.get(self.taken..).unwrap_or_default();
            if !rest.is_empty() {
                let piece = rest.get(..buffer.remaining()).unwrap_or(rest);
                buffer.put_slice(piece);
                self.taken += piece.len();
                return Poll::Ready(Ok(()));
            }
            (self.taken, self.ready) = (0, Vec::new());
            let before = buffer.filled().len();
            ready!(Pin::new(&mut *stream).poll_read(context, buffer))?;
            let read = buffer.filled_mut().get_mut(before..).unwrap_or_default();
            if read.is_empty() {
                // The end: the reader sees the partial frame too.
                std::mem::swap(&mut self.ready, &mut self.partial);
                if self.ready.is_empty() || buffer.remaining() == 0 {
                    return Poll::Ready(Ok(()));
                }
            } else if self.partial.is_empty() {
                let whole = self.frames.pass(read);
                self.partial.extend_from_slice(read.get(whole..).unwrap_or_default());
                buffer.set_filled(before + whole);
                if whole > 0 {
                    return Poll::Ready(Ok(()));
                }
            } else {
                self.partial.extend_from_slice(read);
                buffer.set_filled(before);
                let whole = self.frames.pass(&mut self.partial);
                let rest = self.partial.split_off(whole);
                self.ready = std::mem::replace(&mut self.partial, rest);
            }
        }
    }
}

/// The parser's position in a connection's bytes.
#[derive(Debug, Default)]
struct Frames {
    /// Bytes of the preface received so far.
    greeted: usize,
    /// True if the connection is not HTTP/2: all bytes pass unchanged.
    other: bool,
    /// Remaining bytes of a frame that passes unchanged.
    skip: usize,
}

impl Frames {
    /// Replaces each `:authority` in the next bytes. Returns how many bytes may be read now; an incomplete HEADERS frame is held back.
    fn pass(&mut self, bytes: &mut [u8]) -> usize {
        let mut at = 0;
        while !self.other && self.greeted < PREFACE.len() {
            let Some(byte) = bytes.get(at) else { return at };
            self.other = PREFACE.get(self.greeted) != Some(byte);
            self.greeted += 1;
            at += 1;
        }
        if self.other {
            return bytes.len();
        }
        loop {
            let skipped = self.skip.min(bytes.len() - at);
            self.skip -= skipped;
            at += skipped;
            let Some([a, b, c, kind, flags, ..]) = bytes.get(at..).filter(|rest| rest.len() >= FRAME_HEAD) else {
                return at;
            };
            let (kind, flags) = (*kind, *flags);
            let length = usize::from(*a) << 16 | usize::from(*b) << 8 | usize::from(*c);
            if kind != HEADERS || length > PAYLOAD_MAX {
                (self.skip, at) = (length, at + FRAME_HEAD);
                continue;
            }
            let payload = at + FRAME_HEAD;
            let Some(payload) = bytes.get_mut(payload..payload + length) else { return at };
            // Pseudo-headers come first, so CONTINUATION frames need no look.
            replace_authority(payload, flags);
            at += FRAME_HEAD + length;
        }
    }
}

/// Finds the authority among the headers and replaces it. Headers that cannot be read are left to the library.
fn replace_authority(payload: &mut [u8], flags: u8) -> Option<()> {
    let padding = if flags & PADDED != 0 { usize::from(*payload.first()?) } else { 0 };
    let mut at = usize::from(flags & PADDED != 0) + if flags & PRIORITY != 0 { 5 } else { 0 };
    let end = payload.len().checked_sub(padding)?;
    while at < end {
        let (begin, kind) = (at, *payload.get(at)?);
        let prefix = match kind {
            0x80.. => 7,
            0x40.. => 6,
            0x20.. => 5,
            _ => 4,
        };
        let name = integer(payload, &mut at, prefix)?;
        if prefix == 7 || prefix == 5 {
            continue;
        }
        if name == 0 {
            let length = integer(payload, &mut at, 7)?;
            at += length;
        }
        let huffman = payload.get(at)? & 0x80 != 0;
        let length = integer(payload, &mut at, 7)?;
        if name == AUTHORITY {
            let next = payload.get(at + length).copied().filter(|_| at + length < end);
            return match payload.get_mut(at..at + length)? {
                [] => hide_empty(payload.get_mut(begin..at)?, next),
                value if huffman => refill(value),
                value => {
                    value.fill(b'x');
                    Some(())
                }
            };
        }
        at += length;
    }
    Some(())
}

/// Reads an HPACK integer that starts in the low `prefix` bits of a byte.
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

/// Turns an empty authority into an ignored header: an empty `user-agent` has the same size in the table. Fails if a pseudo-header such as
/// `:path` follows, because regular headers must come last.
fn hide_empty(header: &mut [u8], next: Option<u8>) -> Option<()> {
    let name = match next {
        Some(byte @ 0x80..) => usize::from(byte & 0x7f),
        Some(byte @ 0x40..) => usize::from(byte & 0x3f),
        Some(byte) => usize::from(byte & 0x0f),
        None => 0,
    };
    let [kind, length] = header else { return None };
    if (1..=LAST_PSEUDO).contains(&name) {
        return None;
    }
    // `user-agent` is the 58th name; `accept-encoding: gzip, deflate` is the 16th header.
    (*kind, *length) = if *kind & 0x40 != 0 { (0x40 | 58, 0) } else { (0x80 | 16, 0x80 | 16) };
    Some(())
}

/// How many symbols have a Huffman code of each length from 5 bits on, without the end of a string (RFC 7541, appendix B). Codes of a length follow each
/// other, and a longer one is never the beginning of another.
const CODES: [usize; 26] = [10, 26, 32, 6, 0, 5, 3, 2, 6, 2, 3, 0, 0, 0, 3, 8, 13, 26, 29, 12, 4, 15, 19, 29, 0, 4];

/// The number of symbols in a string, unless it is damaged.
fn symbols(value: &[u8]) -> Option<usize> {
    let mut bits = value.iter().flat_map(|byte| (0..8).rev().map(move |bit| usize::from(byte >> bit & 1)));
    let mut count = 0;
    loop {
        // The code read so far, and the first one of its length.
        let (mut code, mut first, mut length) = (0, 0, 0);
        loop {
            // The padding is the beginning of the longest code.
            let Some(bit) = bits.next() else { return (length < 8).then_some(count) };
            (code, first, length) = (code << 1 | bit, first << 1, length + 1);
            if length < 5 {
                continue;
            }
            let codes = *CODES.get(length - 5)?;
            if code < first + codes {
                break;
            }
            first += codes;
        }
        count += 1;
    }
}

/// Fills a string with letters: as many as before, in as many bytes.
fn refill(value: &mut [u8]) -> Option<()> {
    /// Letters with codes of 5 to 8 bits: a, b, j, X.
    const LETTERS: [usize; 4] = [0x3, 0x23, 0x74, 0xfc];
    let count = symbols(value)?;
    let room = value.len() * 8;
    if count * 8 + 7 < room {
        // Only rare symbols have such long codes.
        return None;
    }
    let mut spare = room.checked_sub(count * 5)?;
    let (mut at, mut filled) = (0, 0);
    value.fill(0xff);
    let mut push = |code: usize, length: usize| {
        for bit in (0..length).rev() {
            let byte = value.get_mut(at / 8)?;
            if code >> bit & 1 == 0 {
                *byte &= !(0x80 >> (at % 8));
            }
            at += 1;
        }
        Some(())
    };
    while filled < count {
        let longer = spare.min(3);
        push(*LETTERS.get(longer)?, 5 + longer)?;
        spare -= longer;
        filled += 1;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const END_HEADERS: u8 = 0x4;

    /// A frame of headers with this block.
    fn frame(block: &[u8]) -> Vec<u8> {
        let length = u8::try_from(block.len()).expect("a short block");
        [&[0, 0, length, HEADERS, END_HEADERS, 0, 0, 0, 1], block].concat()
    }

    fn passed(bytes: &[u8]) -> Vec<u8> {
        let mut bytes = [PREFACE, bytes].concat();
        let whole = Frames::default().pass(&mut bytes);
        assert_eq!(whole, bytes.len());
        bytes.split_off(PREFACE.len())
    }

    #[test]
    fn a_plain_authority_keeps_its_length() {
        let path = [0x82, 0x44, 2, b'/', b'a'];
        let before = frame(&[&path[..], &[0x41, 5], b"#a=[]", &[0x86]].concat());
        assert_eq!(passed(&before), frame(&[&path[..], &[0x41, 5], b"xxxxx", &[0x86]].concat()));
    }

    #[test]
    fn an_encoded_authority_keeps_both_lengths() {
        // "www.example.com", from appendix C of RFC 7541.
        let mut value = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
        assert_eq!(symbols(&value), Some(15));
        assert_eq!(refill(&mut value), Some(()));
        assert_eq!(symbols(&value), Some(15));
        // `#[#` takes 12, 13 and 12 bits.
        assert_eq!(refill(&mut [0xff, 0xaf, 0xfd, 0xff, 0xaf]), None, "three letters take three bytes");
    }

    #[test]
    fn an_empty_authority_becomes_a_header_that_is_ignored() {
        assert_eq!(passed(&frame(&[0x83, 0x41, 0])), frame(&[0x83, 0x7a, 0]));
        assert_eq!(passed(&frame(&[0x83, 0x01, 0, 0x5f, 0])), frame(&[0x83, 0x90, 0x90, 0x5f, 0]));
        let before_path = frame(&[0x83, 0x41, 0, 0x84]);
        assert_eq!(passed(&before_path), before_path, "a header may not stand before the path");
    }

    #[test]
    fn other_bytes_pass_as_they_are_whatever_their_pieces() {
        let data = [&[0, 0, 4, 0, 0, 0, 0, 0, 1][..], &[0x41, 1, b'#', 0]].concat();
        assert_eq!(passed(&data), data);
        let mut other = b"GET / HTTP/1.1\r\n".to_vec();
        assert_eq!(Frames::default().pass(&mut other), other.len());
        let whole = [PREFACE, &data, &frame(&[0x41, 1, b'#']), &data].concat();
        let (mut frames, mut left, mut read) = (Frames::default(), Vec::new(), Vec::new());
        for byte in &whole {
            left.push(*byte);
            let ready = frames.pass(&mut left);
            read.extend(left.drain(..ready));
        }
        assert_eq!(read, [PREFACE, &data, &frame(&[0x41, 1, b'x']), &data].concat());
    }

    #[test]
    fn no_headers_make_it_panic() {
        let mut random = 7_u64;
        for _ in 0..200_000 {
            let mut bytes: Vec<u8> = PREFACE.to_vec();
            bytes.extend([0, 0, 24, HEADERS]);
            bytes.extend((0..29).map(|_| {
                random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                u8::try_from(random >> 56).unwrap_or_default()
            }));
            let length = bytes.len();
            assert!(Frames::default().pass(&mut bytes) <= length);
        }
    }
}
