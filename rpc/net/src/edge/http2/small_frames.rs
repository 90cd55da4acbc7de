//! Merges adjacent small DATA frames of a stream, so that flow control alone limits a burst of tiny messages.
//!
//! The HTTP/2 library closes a connection when it buffers too many small frames, long before the stream's window is
//! used up. Clients send one frame for each lease renewal. A merged frame has the same payload, so both sides count the
//! same window. Frames that arrive apart cannot be merged; `unread_bodies.rs` handles those.

use super::frame_head::{DATA, END_STREAM, FrameHead, HEAD_BYTES, PADDED, PAYLOAD_BYTES_MAX};

/// The library limits the number of unread DATA frames with a payload below this size.
pub(super) const SMALL_BYTES: usize = 256;

/// Padding hides the size of the payload. The library does not count a stream's last frame.
pub(super) fn may_be_small(frame: &FrameHead) -> bool {
    frame.kind == DATA && !frame.has(END_STREAM) && ((1..SMALL_BYTES).contains(&frame.length) || frame.has(PADDED))
}

/// True if the payload of `next` may be appended to `frame`.
fn can_absorb(frame: &FrameHead, next: &FrameHead) -> bool {
    [frame, next].iter().all(|frame| frame.kind == DATA && frame.flags == 0)
        && frame.stream == next.stream
        && next.length < SMALL_BYTES
        && frame.length + next.length <= PAYLOAD_BYTES_MAX
}

/// Merges the frames of one read in place. Bytes move only behind a merged frame.
pub(super) struct FrameMerger<'a> {
    bytes: &'a mut [u8],
    read: usize,
    /// The length of the output, which begins where the input did.
    pub(super) written: usize,
    /// The frames of the output that may be small.
    pub(super) small_frames: usize,
    /// The latest frame of the output and its position, if its head lies in this read.
    latest: Option<(usize, FrameHead)>,
}

impl<'a> FrameMerger<'a> {
    pub(super) fn new(bytes: &'a mut [u8]) -> FrameMerger<'a> {
        FrameMerger { bytes, read: 0, written: 0, small_frames: 0, latest: None }
    }

    pub(super) fn unread(&mut self) -> &mut [u8] {
        self.bytes.split_at_mut(self.read).1
    }

    /// Adds the next `length` bytes to the output.
    pub(super) fn keep(&mut self, length: usize) {
        if self.written < self.read {
            self.bytes.copy_within(self.read..self.read + length, self.written);
        }
        self.read += length;
        self.written += length;
    }

    /// Leaves the next `length` bytes out of the output.
    pub(super) fn skip(&mut self, length: usize) {
        self.read += length;
    }

    /// Call this at the head of each frame. True if the head is dropped, and the payload extends the frame before.
    pub(super) fn merge(&mut self, next: FrameHead) -> bool {
        // The library would delay the earlier messages until a partial frame is complete.
        let is_whole = self.unread().len() >= next.frame_bytes();
        let Some((at, frame)) = self.latest.as_mut().filter(|(_, frame)| is_whole && can_absorb(frame, &next)) else {
            self.small_frames += usize::from(may_be_small(&next));
            self.latest = Some((self.written, next));
            return false;
        };

        self.small_frames -= usize::from(may_be_small(frame));
        frame.length += next.length;
        self.small_frames += usize::from(may_be_small(frame));

        let [.., a, b, c] = frame.length.to_be_bytes();
        self.bytes.get_mut(*at..*at + 3).expect("the head lies in this read").copy_from_slice(&[a, b, c]);
        self.skip(HEAD_BYTES);
        true
    }
}
