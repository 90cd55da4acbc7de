//! Merges adjacent small DATA frames of a stream, so that flow control alone limits a burst of tiny messages.
//!
//! The HTTP/2 library closes a connection when it holds too many small frames, long before the stream's window is used up. Clients send
//! one frame for each lease renewal. A merged frame has the same payload, so both sides count the same window.
//! Frames that arrive apart cannot be merged; `unread_bodies.rs` handles those.

/// The library limits the number of unread DATA frames with a payload below this size.
pub(super) const SMALL_BYTES: usize = 256;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEAD_BYTES: usize = 9;
/// The largest frame that the library accepts.
const PAYLOAD_BYTES_MAX: usize = 16_384;
const DATA: u8 = 0;
const END_STREAM: u8 = 0x1;
const PADDED: u8 = 0x8;

/// Follows the frames of a connection's input.
#[derive(Debug, Default)]
pub(super) struct FrameMerger {
    preface_bytes: usize,
    is_http1: bool,
    /// The start of a frame's head that the previous read has cut off.
    head: Vec<u8>,
    /// The bytes that the current frame still lacks.
    payload_left: usize,
}

/// The result of one read.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct MergedRead {
    /// The new length of the read.
    pub(super) bytes: usize,
    /// The DATA frames that began in it and may be small.
    pub(super) small_frames: usize,
}

#[derive(Clone, Copy)]
struct FrameHead {
    length: usize,
    kind: u8,
    flags: u8,
    stream: [u8; 4],
}

impl FrameHead {
    fn parse(bytes: &[u8]) -> Option<FrameHead> {
        let [a, b, c, kind, flags, stream @ ..] = *bytes.first_chunk::<HEAD_BYTES>()?;
        Some(FrameHead { length: usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c), kind, flags, stream })
    }

    /// Padding hides the size of the payload. The library does not count a stream's last frame.
    fn may_be_small(&self) -> bool {
        self.kind == DATA
            && self.flags & END_STREAM == 0
            && ((1..SMALL_BYTES).contains(&self.length) || self.flags & PADDED != 0)
    }

    /// True if the payload of `next` may be appended to this frame.
    fn can_absorb(&self, next: &FrameHead) -> bool {
        [self, next].iter().all(|frame| frame.kind == DATA && frame.flags == 0)
            && self.stream == next.stream
            && next.length < SMALL_BYTES
            && self.length + next.length <= PAYLOAD_BYTES_MAX
    }
}

impl FrameMerger {
    /// Merges the frames of the next read in place. No byte is held back, and a read never becomes empty.
    pub(super) fn merge(&mut self, bytes: &mut [u8]) -> MergedRead {
        let mut read = self.pass_preface(bytes);
        if self.is_http1 {
            return MergedRead { bytes: bytes.len(), small_frames: 0 };
        }

        let mut written = read;
        let mut small_frames = 0;
        // The latest frame and its position, if its head lies in this read.
        let mut latest: Option<(usize, FrameHead)> = None;
        while let Some(rest) = bytes.get(read..).filter(|rest| !rest.is_empty()) {
            let step = if self.payload_left > 0 {
                let step = self.payload_left.min(rest.len());
                self.payload_left -= step;
                step
            } else if let Some(next) = FrameHead::parse(rest).filter(|_| self.head.is_empty()) {
                self.payload_left = next.length;
                // The library would hold the earlier messages back until a partial frame is complete.
                let is_whole = rest.len() >= HEAD_BYTES + next.length;
                if let Some((at, frame)) = latest.as_mut().filter(|(_, frame)| is_whole && frame.can_absorb(&next)) {
                    small_frames -= usize::from(frame.may_be_small());
                    frame.length += next.length;
                    small_frames += usize::from(frame.may_be_small());
                    write_length(bytes, *at, frame.length);
                    read += HEAD_BYTES;
                    continue;
                }
                small_frames += usize::from(next.may_be_small());
                latest = Some((written, next));
                HEAD_BYTES
            } else {
                let step = (HEAD_BYTES - self.head.len()).min(rest.len());
                self.head.extend(rest.iter().take(step));
                if let Some(next) = FrameHead::parse(&self.head) {
                    self.head.clear();
                    self.payload_left = next.length;
                    small_frames += usize::from(next.may_be_small());
                }
                step
            };

            if written < read {
                bytes.copy_within(read..read + step, written);
            }
            read += step;
            written += step;
        }
        MergedRead { bytes: written, small_frames }
    }

    /// Returns how many of `bytes` belong to the preface.
    fn pass_preface(&mut self, bytes: &[u8]) -> usize {
        let expected = PREFACE.get(self.preface_bytes..).unwrap_or_default();
        self.is_http1 |= expected.iter().zip(bytes).any(|(expected, found)| expected != found);

        let passed = expected.len().min(bytes.len());
        self.preface_bytes += passed;
        passed
    }
}

fn write_length(bytes: &mut [u8], head_at: usize, length: usize) {
    let [.., a, b, c] = length.to_be_bytes();
    bytes.get_mut(head_at..head_at + 3).expect("the head lies in this read").copy_from_slice(&[a, b, c]);
}

#[cfg(test)]
mod tests {
    use kit::{Rng, seed, size};

    use super::*;

    fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
        let [.., a, b, c] = payload.len().to_be_bytes();
        [&[a, b, c, kind, flags, 0, 0, 0, stream], payload].concat()
    }

    /// The output for `input` in reads of the given sizes, and the count of its small frames.
    fn merged(input: &[u8], mut read_bytes: impl FnMut() -> usize) -> (Vec<u8>, usize) {
        let mut merger = FrameMerger::default();
        let mut output = Vec::new();
        let mut small_frames = 0;

        let mut rest = input;
        while !rest.is_empty() {
            let (read, later) = rest.split_at(read_bytes().min(rest.len()));
            let mut read = read.to_vec();
            let result = merger.merge(&mut read);
            assert!(result.bytes > 0, "an empty read would end the connection");

            output.extend(read.iter().take(result.bytes));
            small_frames += result.small_frames;
            rest = later;
        }
        (output, small_frames)
    }

    /// The frames behind the preface. The last payload may be cut off.
    fn frames(bytes: &[u8]) -> Vec<(FrameHead, &[u8])> {
        let mut found = Vec::new();
        let mut rest = bytes.get(PREFACE.len()..).unwrap_or_default();
        while let Some(head) = FrameHead::parse(rest) {
            let (frame, later) = rest.split_at((HEAD_BYTES + head.length).min(rest.len()));
            found.push((head, frame.split_at(HEAD_BYTES).1));
            rest = later;
        }
        found
    }

    /// The kind, flags and stream of a frame.
    type FrameKey = (u8, u8, [u8; 4]);

    /// Kind, flags, stream and payload of each frame, without the borders between a stream's plain DATA frames.
    fn meaning(bytes: &[u8]) -> Vec<(FrameKey, Vec<u8>)> {
        let mut found: Vec<(_, Vec<u8>)> = Vec::new();
        for (head, payload) in frames(bytes) {
            let key = (head.kind, head.flags, head.stream);
            match found.last_mut() {
                Some((last, bytes)) if *last == key && (head.kind, head.flags) == (DATA, 0) => bytes.extend(payload),
                _ => found.push((key, payload.to_vec())),
            }
        }
        found
    }

    #[test]
    fn a_burst_becomes_full_frames() {
        let input = [PREFACE, &frame(DATA, 0, 1, &[7; 16]).repeat(1030)].concat();
        let expected = [PREFACE, &frame(DATA, 0, 1, &[7; 16_384]), &frame(DATA, 0, 1, &[7; 96])].concat();
        assert_eq!(merged(&input, || usize::MAX), (expected, 1));
    }

    #[test]
    fn http1_passes_unchanged() {
        let input = [b"PUT * HTTP/1.1\r\n\r\nSM\r\n\r\n".to_vec(), frame(DATA, 0, 1, &[7]).repeat(3)].concat();
        assert_eq!(merged(&input, || 50), (input, 0));
    }

    #[test]
    fn any_input_keeps_its_meaning_however_it_is_cut() {
        let mut rng = Rng::new(seed());
        for _ in 0..size(2000, 20_000, 200_000) {
            let mut input = Vec::new();
            for _ in 0..rng.below(40) {
                let length = *rng.pick(&[0, 1, 15, 15, 15, 255, 256, 16_300]);
                let kind = *rng.pick(&[DATA, DATA, DATA, DATA, 1, 8]);
                let flags = *rng.pick(&[0, 0, 0, 0, 1, PADDED]);
                input.extend(frame(kind, flags, *rng.pick(&[1, 1, 1, 3]), &vec![*rng.pick(&[0, 1, 2]); length]));
            }
            for _ in 0..rng.below(3) {
                let at = rng.below(200);
                input.iter_mut().skip(at).take(1).for_each(|byte| *byte ^= 1 << rng.below(8));
            }
            let input = [PREFACE, &input].concat();

            let read_bytes_max = *rng.pick(&[12, 100, 100_000]);
            let (output, small_frames) = merged(&input, || 1 + rng.below(read_bytes_max));

            assert_eq!(meaning(&output), meaning(&input));
            assert_eq!(small_frames, frames(&output).iter().filter(|(head, _)| head.may_be_small()).count());
            let oversized = |bytes| frames(bytes).iter().filter(|(head, _)| head.length > PAYLOAD_BYTES_MAX).count();
            assert_eq!(oversized(&output), oversized(&input));
        }
    }
}
