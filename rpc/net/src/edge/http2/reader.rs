//! Follows the frames of a connection's input, and repairs, merges and counts them in the library's own read buffer.
//!
//! Only the head of a frame, a short padded frame or a block of headers is buffered, if a read cuts it off. All other
//! bytes pass as they arrive.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

use super::authority::HeaderTable;
use super::frame_head::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, FLAGS_AT, FrameHead, HEAD_BYTES, HEADERS, PAYLOAD_BYTES_MAX, PREFACE,
};
use super::small_frames::{FrameMerger, may_be_small};
use super::writer::FrameWriter;

/// A block of headers is buffered until it is whole, or has this many bytes or frames.
const PENDING_BYTES_MAX: usize = 2 * PAYLOAD_BYTES_MAX;
const PENDING_FRAMES_MAX: usize = 64;

/// Reads a connection for the HTTP library.
#[derive(Default)]
pub(in crate::edge) struct FrameReader {
    /// The output of the same connection.
    pub(in crate::edge) writer: FrameWriter,
    position: Position,
    table: HeaderTable,
    counts: FrameCounts,
    /// The library has got a part of a block of headers.
    is_within_block: bool,
    /// Input that waits for the rest of its head or block.
    pending: Vec<u8>,
    /// Output that was made of buffered input, from `taken` on.
    ready: Vec<u8>,
    taken: usize,
}

/// What the reader has passed on.
#[derive(Clone, Copy, Default)]
pub(in crate::edge) struct FrameCounts {
    /// The payload of the DATA frames that began since the last `take_counts`.
    pub(in crate::edge) body_bytes: usize,
    /// How many of those frames may be small, after merging.
    pub(in crate::edge) small_frames: usize,
    /// The blocks of headers that began since then. Each opens a stream, unless it contains trailers.
    pub(in crate::edge) header_blocks: usize,
    /// The bytes of a block of headers that was too long to be buffered, and is not whole yet.
    pub(in crate::edge) unfinished_head_bytes: usize,
}

/// What the next byte of the input belongs to.
#[derive(Clone, Copy)]
enum Position {
    Preface { read: usize },
    Http1,
    Head,
    Frame { left: usize, ends_block: bool },
}

impl Default for Position {
    fn default() -> Position {
        Position::Preface { read: 0 }
    }
}

impl FrameReader {
    /// True once the whole preface has come.
    pub(in crate::edge) fn is_http2(&self) -> bool {
        matches!(self.position, Position::Head | Position::Frame { .. })
    }

    /// True if the library has got every frame that was counted.
    pub(in crate::edge) fn is_caught_up(&self) -> bool {
        self.taken == self.ready.len()
    }

    pub(in crate::edge) fn take_counts(&mut self) -> FrameCounts {
        let later = FrameCounts { body_bytes: 0, small_frames: 0, header_blocks: 0, ..self.counts };
        std::mem::replace(&mut self.counts, later)
    }

    pub(in crate::edge) fn poll_read<S: AsyncRead + Unpin>(
        &mut self,
        stream: &mut S,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        while buffer.filled().len() == before && buffer.remaining() > 0 {
            if self.table.is_lost() {
                return Poll::Ready(Err(io::Error::other("unreadable headers after an empty :authority")));
            }
            if !self.is_caught_up() {
                let rest = self.ready.split_at(self.taken).1;
                let chunk = rest.get(..buffer.remaining()).unwrap_or(rest);
                buffer.put_slice(chunk);
                self.taken += chunk.len();
                break;
            }
            self.taken = 0;
            self.ready = Vec::new();

            ready!(Pin::new(&mut *stream).poll_read(context, buffer))?;
            let read = buffer.filled_mut().split_at_mut(before).1;
            match (read.is_empty(), self.pending.is_empty()) {
                (true, true) => break,
                // The library sees that the input ends within a frame.
                (true, false) => self.ready = std::mem::take(&mut self.pending),
                (false, true) => {
                    let passed = self.pass(read);
                    buffer.set_filled(before + passed);
                }
                (false, false) => {
                    let mut bytes = std::mem::take(&mut self.pending);
                    bytes.extend_from_slice(read);
                    buffer.set_filled(before);
                    let passed = self.pass(&mut bytes);
                    bytes.truncate(passed);
                    self.ready = bytes;
                }
            }
        }
        Poll::Ready(Ok(()))
    }

    /// Turns the next input into output, in place, and returns the length of the output.
    fn pass(&mut self, bytes: &mut [u8]) -> usize {
        let mut merger = FrameMerger::new(bytes);
        while let Some(next) = self.advance(&mut merger) {
            self.position = next;
        }

        self.pending.extend_from_slice(merger.unread());
        self.counts.small_frames += merger.small_frames;
        if self.table.is_lost() { 0 } else { merger.written }
    }

    /// Passes the bytes of the current position, and returns the next. `None` if that needs more input.
    fn advance(&mut self, merger: &mut FrameMerger<'_>) -> Option<Position> {
        let arrived = merger.unread().len();
        match self.position {
            _ if arrived == 0 => None,
            Position::Preface { read } if merger.unread().first() != PREFACE.get(read) => Some(Position::Http1),
            Position::Preface { read } => {
                merger.keep(1);
                Some(if read + 1 < PREFACE.len() { Position::Preface { read: read + 1 } } else { Position::Head })
            }
            Position::Http1 => {
                merger.keep(arrived);
                None
            }
            Position::Head => self.begin_frame(merger),
            Position::Frame { left, ends_block } if arrived < left => {
                merger.keep(arrived);
                Some(Position::Frame { left: left - arrived, ends_block })
            }
            Position::Frame { left, ends_block } => {
                merger.keep(left);
                if ends_block {
                    self.is_within_block = false;
                    self.counts.unfinished_head_bytes = 0;
                }
                Some(Position::Head)
            }
        }
    }

    /// Inspects the next frame. A block of headers passes like one frame.
    fn begin_frame(&mut self, merger: &mut FrameMerger<'_>) -> Option<Position> {
        let mut head = FrameHead::parse(merger.unread())?;
        // Within a block of headers the frame is an error, which the library must see.
        if !self.is_within_block && self.discards(merger.unread(), head)? {
            merger.skip(head.frame_bytes());
            return Some(Position::Head);
        }

        if may_be_small(&head) && self.writer.has_reset(head.stream) {
            head.flags |= END_STREAM;
            *merger.unread().get_mut(FLAGS_AT)? = head.flags;
        }

        let mut left = head.frame_bytes();
        match head.kind {
            HEADERS if head.length <= PAYLOAD_BYTES_MAX => {
                left = self.repair_block(merger.unread(), head)?;
                self.counts.header_blocks += 1;
            }
            CONTINUATION => self.counts.unfinished_head_bytes += head.length,
            DATA => self.counts.body_bytes += head.length,
            _ => {}
        }

        if merger.merge(head) {
            left -= HEAD_BYTES;
        }
        Some(Position::Frame { left, ends_block: head.kind == CONTINUATION && head.has(END_HEADERS) })
    }

    /// True if the frame at the start of `bytes` is a DATA frame without data. `None` until enough of it has arrived.
    fn discards(&mut self, bytes: &[u8], head: FrameHead) -> Option<bool> {
        if !head.may_be_padding() {
            return Some(head.is_empty_data());
        }

        let (padding_bytes, rest) = bytes.get(HEAD_BYTES..head.frame_bytes())?.split_first()?;
        Some(usize::from(*padding_bytes) == rest.len() && self.writer.refund(head))
    }

    /// Repairs the block at the start of `bytes`, and returns the length of its frames. `None` until they have arrived.
    fn repair_block(&mut self, bytes: &mut [u8], first: FrameHead) -> Option<usize> {
        let mut end = first.frame_bytes();
        let fragment = first.fragment(bytes.get(..end)?);
        if first.has(END_HEADERS) {
            self.table.repair(bytes.get_mut(fragment)?);
            return Some(end);
        }

        let mut fragments = vec![fragment];
        let mut is_whole = false;
        while !is_whole && end - HEAD_BYTES < PENDING_BYTES_MAX && fragments.len() < PENDING_FRAMES_MAX {
            let next = FrameHead::parse(bytes.get(end..)?)?;
            if next.kind != CONTINUATION || next.length > PAYLOAD_BYTES_MAX {
                break;
            }
            fragments.push(end + HEAD_BYTES..end + next.frame_bytes());
            end += next.frame_bytes();
            is_whole = next.has(END_HEADERS);
        }

        self.table.repair_fragments(bytes.get_mut(..end)?, &fragments);
        if !is_whole {
            self.table.forget();
            self.is_within_block = true;
            self.counts.unfinished_head_bytes = end - HEAD_BYTES;
        }
        Some(end)
    }
}
