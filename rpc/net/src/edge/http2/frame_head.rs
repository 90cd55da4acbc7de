//! The layout of a frame (RFC 9113).

use std::ops::Range;

/// The first bytes of an HTTP/2 connection.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
pub(super) const HEAD_BYTES: usize = 9;
/// The largest payload that the library accepts.
pub(super) const PAYLOAD_BYTES_MAX: usize = 16_384;
/// The longest padding, with the byte that gives its length.
const PADDING_BYTES_MAX: usize = 256;
/// The place of the flags in a head.
pub(super) const FLAGS_AT: usize = 4;

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const WINDOW_UPDATE: u8 = 8;
pub(super) const CONTINUATION: u8 = 9;

pub(super) const END_STREAM: u8 = 0x1;
pub(super) const END_HEADERS: u8 = 0x4;
pub(super) const PADDED: u8 = 0x8;
pub(super) const PRIORITY: u8 = 0x20;

#[derive(Clone, Copy)]
pub(super) struct FrameHead {
    /// The bytes of the payload, which may not have arrived.
    pub(super) length: usize,
    pub(super) kind: u8,
    pub(super) flags: u8,
    pub(super) stream: [u8; 4],
}

impl FrameHead {
    pub(super) fn parse(bytes: &[u8]) -> Option<FrameHead> {
        let [a, b, c, kind, flags, stream @ ..] = *bytes.first_chunk::<HEAD_BYTES>()?;
        Some(FrameHead { length: usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c), kind, flags, stream })
    }

    pub(super) fn has(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// True for a DATA frame of a stream that has neither payload nor a defined flag, and so means nothing.
    pub(super) fn is_empty_data(&self) -> bool {
        self.kind == DATA && self.length == 0 && !self.has(END_STREAM | PADDED) && self.stream != [0; 4]
    }

    /// True for a DATA frame of a stream that does not end it, and is short enough to contain only padding.
    pub(super) fn may_be_padding(&self) -> bool {
        let is_padded = self.kind == DATA && self.has(PADDED) && !self.has(END_STREAM);
        is_padded && (1..=PADDING_BYTES_MAX).contains(&self.length) && self.stream != [0; 4]
    }

    pub(super) fn frame_bytes(&self) -> usize {
        HEAD_BYTES + self.length
    }

    /// The location of the headers in a whole HEADERS `frame`, between its priority and its padding. Empty if those do
    /// not fit.
    pub(super) fn fragment(&self, frame: &[u8]) -> Range<usize> {
        let padding = if self.has(PADDED) { frame.get(HEAD_BYTES).copied().unwrap_or(0) } else { 0 };
        let begin = HEAD_BYTES + usize::from(self.has(PADDED)) + if self.has(PRIORITY) { 5 } else { 0 };
        let end = self.frame_bytes().saturating_sub(usize::from(padding));
        begin.min(end)..end
    }
}
