//! Follows the frames of a connection's output, for two kinds of input that the library counts against the connection for ever.
//!
//! - A small DATA frame of a stream that the server has reset. The library discards it, and counts it unless it is the stream's
//!   last. So the writer remembers the resets, and the reader marks each such frame as the last.
//! - A DATA frame that contains only padding. The reader drops it. It has used the client's windows, so the writer reopens them
//!   with WINDOW_UPDATE frames of its own, between the library's frames.

use std::collections::{BTreeMap, HashSet, VecDeque};
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use tokio::io::AsyncWrite;

use super::frame_head::{CONTINUATION, END_HEADERS, FrameHead, HEAD_BYTES, HEADERS, RST_STREAM, WINDOW_UPDATE};
use super::reset_streams::{DEFAULT_RESETS_MAX, RETENTION};

/// An RST_STREAM frame with its error code.
const RESET_BYTES: usize = HEAD_BYTES + 4;
/// The codes of a reset that no mistake of the client has caused: NO_ERROR and CANCEL.
const BLAMELESS_CODES: [[u8; 4]; 2] = [[0, 0, 0, 0], [0, 0, 0, 8]];
/// The stream of the connection's own window.
const CONNECTION: StreamId = [0; 4];
/// The limits of the windows that wait to be reopened. Further padding reaches the library, which closes the connection.
const OWED_STREAMS_MAX: usize = 1024;
const OWED_BYTES_MAX: usize = 1 << 30;

type StreamId = [u8; 4];

/// Writes a connection for the HTTP/2 library.
#[derive(Default)]
pub(in crate::edge) struct FrameWriter {
    /// The beginning of the current frame, until it can be read.
    head: Vec<u8>,
    /// The unwritten bytes of the current frame, once its head is read.
    payload_left: usize,
    /// False before the server's first frame, and within a block of headers.
    allows_insertion: bool,
    resets: HashSet<StreamId>,
    resets_by_age: VecDeque<(Instant, StreamId)>,
    error_resets: usize,
    /// The bytes by which each window is to be reopened.
    owed: BTreeMap<StreamId, usize>,
    /// The unwritten part of our own frames.
    updates: Vec<u8>,
    has_unflushed_updates: bool,
}

impl FrameWriter {
    /// Writes the library's output.
    pub(in crate::edge) fn poll_write<S: AsyncWrite + Unpin>(
        &mut self,
        stream: &mut S,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_updates(stream, context))?;
        let written = ready!(Pin::new(stream).poll_write_vectored(context, slices))?;

        let mut unfollowed = written;
        for slice in slices {
            let taken = unfollowed.min(slice.len());
            self.follow(slice.split_at(taken).0);
            unfollowed -= taken;
        }
        Poll::Ready(Ok(written))
    }

    /// Sends the WINDOW_UPDATE frames that are due, unless the output stands within a frame of the library.
    pub(in crate::edge) fn poll_updates<S: AsyncWrite + Unpin>(
        &mut self,
        stream: &mut S,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let is_between_frames = self.allows_insertion && self.head.is_empty() && self.payload_left == 0;
        while is_between_frames && !(self.updates.is_empty() && self.owed.is_empty()) {
            if self.updates.is_empty() {
                self.updates = std::mem::take(&mut self.owed).into_iter().flat_map(window_update).collect();
            }

            let written = ready!(Pin::new(&mut *stream).poll_write(context, &self.updates))?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.updates = self.updates.split_off(written);
            self.has_unflushed_updates = true;
        }

        if self.has_unflushed_updates {
            ready!(Pin::new(stream).poll_flush(context))?;
            self.has_unflushed_updates = false;
        }
        Poll::Ready(Ok(()))
    }

    /// The streams that were reset for a protocol error since the last call.
    pub(in crate::edge) fn take_error_resets(&mut self) -> usize {
        std::mem::take(&mut self.error_resets)
    }

    pub(super) fn has_reset(&self, stream: StreamId) -> bool {
        self.resets.contains(&stream)
    }

    /// Promises to reopen the windows that `frame` has used. False if too much is owed already.
    pub(super) fn refund(&mut self, frame: FrameHead) -> bool {
        if self.owed.len() >= OWED_STREAMS_MAX || self.owed.get(&CONNECTION).is_some_and(|owed| *owed >= OWED_BYTES_MAX)
        {
            return false;
        }

        *self.owed.entry(CONNECTION).or_default() += frame.length;
        if !self.has_reset(frame.stream) {
            *self.owed.entry(frame.stream).or_default() += frame.length;
        }
        true
    }

    fn follow(&mut self, mut bytes: &[u8]) {
        loop {
            let skipped = self.payload_left.min(bytes.len());
            self.payload_left -= skipped;
            bytes = bytes.split_at(skipped).1;
            if bytes.is_empty() {
                return;
            }

            let wanted = if self.head.len() < HEAD_BYTES { HEAD_BYTES } else { RESET_BYTES };
            let (part, rest) = bytes.split_at((wanted - self.head.len()).min(bytes.len()));
            self.head.extend_from_slice(part);
            bytes = rest;

            match FrameHead::parse(&self.head) {
                Some(frame) if frame.kind != RST_STREAM => {
                    self.payload_left = frame.length;
                    self.allows_insertion = !matches!(frame.kind, HEADERS | CONTINUATION) || frame.has(END_HEADERS);
                }
                Some(frame) if self.head.len() == RESET_BYTES => {
                    self.error_resets += usize::from(!BLAMELESS_CODES.iter().any(|code| self.head.ends_with(code)));
                    self.remember_reset(frame.stream);
                }
                _ => continue,
            }
            self.head.clear();
        }
    }

    /// Forgets the resets that the library has forgotten too.
    fn remember_reset(&mut self, stream: StreamId) {
        let now = Instant::now();
        while let Some(&(sent, oldest)) = self.resets_by_age.front()
            && (now - sent > RETENTION || self.resets_by_age.len() >= DEFAULT_RESETS_MAX)
        {
            self.resets_by_age.pop_front();
            self.resets.remove(&oldest);
        }

        self.resets.insert(stream);
        self.resets_by_age.push_back((now, stream));
    }
}

fn window_update((stream, bytes): (StreamId, usize)) -> Vec<u8> {
    let increment = u32::try_from(bytes).expect("`refund` limits it");
    [&[0, 0, 4, WINDOW_UPDATE, 0][..], &stream, &increment.to_be_bytes()].concat()
}
