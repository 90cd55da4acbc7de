//! Replaces an invalid `:authority` with a valid one: the HTTP/2 library resets a call over a bad value, although gRPC never reads it.
//!
//! Clients send `#initially=[127.0.0.1:2379]`, a list of addresses, the path of a unix socket, or nothing. Their value is replaced while its frames
//! are read. The new value has the same length, encoded and decoded. So frames keep their lengths, and both sides keep the same table of headers.
//! An empty value has no room for a host, so its header is left out (`hpack.rs`).
//!
//! This file and `hpack.rs` can go when the crate h2 passes on a request whose `:authority` is no valid `http::uri::Authority`, the empty one
//! included. h2 0.4.20 resets it with "malformed authority". The test `every_spelling_of_every_authority_is_answered` tells whether that day has
//! come. Only the counts for `InputMeter` would then need another home.

use std::io;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

use super::hpack::HeaderTable;

/// The first bytes of an HTTP/2 connection.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD: usize = 9;
/// The largest frame that the library accepts. It refuses longer ones itself.
const PAYLOAD_MAX: usize = 16_384;

/// A block of headers is held back until it is whole, or has this many bytes or frames.
const HELD_BYTES_MAX: usize = 2 * PAYLOAD_MAX;
const HELD_FRAMES_MAX: usize = 64;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;

/// Reads a connection and replaces each `:authority`.
#[derive(Debug, Default)]
pub(super) struct TolerantReader {
    frames: Frames,
    /// An incomplete block of headers.
    partial: Vec<u8>,
    /// Bytes for the reader, from `taken` on.
    ready: Vec<u8>,
    taken: usize,
}

impl TolerantReader {
    /// The bytes of a block of headers that was too long to be held back, and is not whole yet.
    pub(super) fn unfinished_head_bytes(&self) -> usize {
        self.frames.unfinished_head_bytes
    }

    /// True once the whole preface has come.
    pub(super) fn is_http2(&self) -> bool {
        !self.frames.other && self.frames.greeted == PREFACE.len()
    }

    /// The bytes of HTTP/2 bodies since the last call.
    pub(super) fn take_body_bytes(&mut self) -> usize {
        std::mem::take(&mut self.frames.body_bytes)
    }

    pub(super) fn poll_read<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            if self.frames.table.is_lost() {
                return Poll::Ready(Err(io::Error::other("unreadable headers after an empty :authority")));
            }
            let rest = self.ready.get(self.taken..).unwrap_or_default();
            if !rest.is_empty() {
                let piece = rest.get(..buffer.remaining()).unwrap_or(rest);
                buffer.put_slice(piece);
                self.taken += piece.len();
                return Poll::Ready(Ok(()));
            }
            self.taken = 0;
            self.ready = Vec::new();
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
                let whole = if self.frames.table.is_lost() { 0 } else { whole };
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
    /// True if that frame is the last of a block of headers.
    skip_ends_head: bool,
    table: HeaderTable,
    unfinished_head_bytes: usize,
    /// The payload of DATA frames since `take_body_bytes`.
    body_bytes: usize,
}

impl Frames {
    /// Replaces each `:authority` in the next bytes. Returns how many bytes may be read now; an incomplete block of headers is held back.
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
            if self.skip == 0 && std::mem::take(&mut self.skip_ends_head) {
                self.unfinished_head_bytes = 0;
            }
            let Some(frame) = FrameHead::at(bytes, at) else { return at };
            if frame.kind != HEADERS || frame.payload.len() > PAYLOAD_MAX {
                if frame.kind == DATA {
                    self.body_bytes += frame.payload.len();
                } else if frame.kind == CONTINUATION {
                    self.unfinished_head_bytes += frame.payload.len();
                    self.skip_ends_head = frame.flags & END_HEADERS != 0;
                }
                self.skip = frame.payload.len();
                at = frame.payload.start;
                continue;
            }
            let Some(end) = self.mend_block(bytes, frame) else { return at };
            at = end;
        }
    }

    /// Mends the block that begins with the frame `first`, and returns where it ends. `None` until it has arrived.
    fn mend_block(&mut self, bytes: &mut [u8], first: FrameHead) -> Option<usize> {
        let fragment = first.fragment(bytes.get(first.payload.clone())?);
        if first.flags & END_HEADERS != 0 {
            self.table.mend(bytes.get_mut(fragment)?);
            return Some(first.payload.end);
        }
        let begin = first.payload.start;
        let mut fragments = vec![fragment];
        let mut last = first;
        while last.flags & END_HEADERS == 0
            && last.payload.end - begin < HELD_BYTES_MAX
            && fragments.len() < HELD_FRAMES_MAX
        {
            let next = FrameHead::at(bytes, last.payload.end)?;
            if next.kind != CONTINUATION || next.payload.len() > PAYLOAD_MAX {
                break;
            }
            bytes.get(next.payload.clone())?;
            fragments.push(next.payload.clone());
            last = next;
        }
        let places = || fragments.iter().cloned().flatten();
        let mut block: Vec<u8> = places().filter_map(|at| bytes.get(at).copied()).collect();
        self.table.mend(&mut block);
        for (at, byte) in places().zip(block) {
            *bytes.get_mut(at)? = byte;
        }
        if last.flags & END_HEADERS == 0 {
            self.table.forget();
            self.unfinished_head_bytes = last.payload.end - begin;
        }
        Some(last.payload.end)
    }
}

/// The head of a frame.
struct FrameHead {
    kind: u8,
    flags: u8,
    /// The place of the payload, which may not have arrived.
    payload: Range<usize>,
}

impl FrameHead {
    fn at(bytes: &[u8], at: usize) -> Option<FrameHead> {
        let [a, b, c, kind, flags, ..] = *bytes.get(at..)?.first_chunk::<FRAME_HEAD>()?;
        let length = usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c);
        Some(FrameHead { kind, flags, payload: at + FRAME_HEAD..at + FRAME_HEAD + length })
    }

    /// The place of the headers in a HEADERS frame, between its priority and its padding. Empty if those do not fit.
    fn fragment(&self, payload: &[u8]) -> Range<usize> {
        let is_padded = self.flags & PADDED != 0;
        let padding = payload.first().filter(|_| is_padded).map_or(0, |length| usize::from(*length));
        let begin = self.payload.start + usize::from(is_padded) + if self.flags & PRIORITY != 0 { 5 } else { 0 };
        let end = self.payload.end.saturating_sub(padding);
        begin.min(end)..end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn a_valid_authority_stays() {
        let valid = frame(&[&[0x40, 10][..], b":authority", &[6], b"a:2379"].concat());
        assert_eq!(passed(&valid), valid);
    }

    #[test]
    fn an_empty_authority_is_left_out_and_the_block_keeps_its_length() {
        assert_eq!(passed(&frame(&[0x83, 0x81, 0x84])), frame(&[0x83, 0x84, 0x90]));
        assert_eq!(passed(&frame(&[0x83, 0x01, 0, 0x84])), frame(&[0x83, 0x84, 0x90, 0x90]));
    }

    #[test]
    fn entries_behind_an_empty_authority_get_the_numbers_of_the_servers_table() {
        let path = [0x44, 1, b'/'];
        let sent = [frame(&[&path[..], &[0x41, 0]].concat()), frame(&[0xbe, 0xbf]), frame(&[0x7f, 0, 1, b'*'])];
        let read = [frame(&[&path[..], &[0x90; 2]].concat()), frame(&[0xbe, 0x90]), frame(&[0x7e, 1, b'*', 0x90])];
        assert_eq!(passed(&sent.concat()), read.concat());
    }

    /// The frames of a block that is too long to be held back, without the last.
    fn long_head() -> Vec<u8> {
        let full = |kind| [&[0, 0x40, 0, kind, 0, 0, 0, 0, 1][..], &[0x90; PAYLOAD_MAX]].concat();
        [HEADERS, CONTINUATION, CONTINUATION].map(full).concat()
    }

    #[test]
    fn a_long_head_counts_until_its_last_byte() {
        let mut frames = Frames::default();
        frames.pass(&mut [PREFACE, &long_head(), &[0, 0, 2, CONTINUATION, END_HEADERS, 0, 0, 0, 1, 0x90]].concat());
        assert!(frames.unfinished_head_bytes > 3 * PAYLOAD_MAX);
        frames.pass(&mut [0x90]);
        assert_eq!(frames.unfinished_head_bytes, 0);
    }

    #[test]
    fn headers_that_cannot_be_renumbered_never_reach_the_library() {
        let bytes = [PREFACE, &frame(&[0x41, 0]), &long_head()].concat();
        let mut room = vec![0; bytes.len()];
        let mut buffer = ReadBuf::new(&mut room);
        let context = &mut Context::from_waker(std::task::Waker::noop());
        let read = TolerantReader::default().poll_read(&mut bytes.as_slice(), context, &mut buffer);
        assert!(matches!(read, Poll::Ready(Err(_))) && buffer.filled().is_empty());
    }

    #[test]
    fn other_bytes_pass_as_they_are_whatever_their_pieces() {
        let data = [&[0, 0, 4, 0, 0, 0, 0, 0, 1][..], &[0x41, 1, b'#', 0]].concat();
        assert_eq!(passed(&data), data);
        let mut other = b"GET / HTTP/1.1\r\n".to_vec();
        assert_eq!(Frames::default().pass(&mut other), other.len());
        let whole = [PREFACE, &data, &frame(&[0x41, 1, b'#']), &data].concat();
        let mut frames = Frames::default();
        let mut left = Vec::new();
        let mut read = Vec::new();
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
