//! Notes where large values lie in the log, so that a flush can leave them there.

use std::io::{self, Write};
use std::ops::Range;

use crate::api::change::ChangeKind;
use crate::apply::command::Command;
use crate::log::frame::FrameBuffer;
use crate::recent::PartData;
use crate::recent::cost::{CUT_MIN_BYTES, PAGE_BYTES};
use crate::recent::rows::LogSpot;

/// A value is large from this share of a segment on, 4 KiB. Smaller ones share pages, and are read faster from those.
const VALUE_SHARE: usize = 1024;
/// A frame needs this share of a segment, 64 KiB. The log cannot reuse a file that keeps values, and in a new file each
/// sync also writes 12 KiB of the file system's journal. Smaller frames would get slower, and save few bytes.
const FRAME_SHARE: usize = 64;

/// The long byte strings of one frame.
#[derive(Debug)]
pub(crate) struct ValueSpotter {
    value_min: usize,
    frame_min: usize,
    spans: Vec<Range<usize>>,
}

impl ValueSpotter {
    pub(crate) fn new(segment_bytes: u64) -> ValueSpotter {
        let segment = usize::try_from(segment_bytes).unwrap_or(usize::MAX).min(PAGE_BYTES * VALUE_SHARE);
        let value_min = small!((segment / VALUE_SHARE).max(CUT_MIN_BYTES), crate::recent::cost::INLINE_MAX_BYTES + 1);
        ValueSpotter { value_min, frame_min: segment / FRAME_SHARE, spans: Vec::new() }
    }

    /// Writes the commands into an empty frame.
    pub(super) fn fill<'c>(&mut self, frame: &mut FrameBuffer, commands: impl Iterator<Item = &'c Command>) {
        self.spans.clear();
        for command in commands {
            frame.push(command.kind(), |bytes| command.write(&mut SpanWriter { bytes, spotter: self }));
        }
    }

    /// True if the frame has values that may stay in it.
    pub(super) fn has_values(&self, frame: &FrameBuffer) -> bool {
        !self.spans.is_empty() && frame.len() >= self.frame_min
    }

    /// Finds the values of the part's changes, from `first` on, in the frame that begins at `start`. It compares their
    /// bytes, so it needs to know nothing about commands and their outcomes.
    pub(super) fn find(&self, frame: &[u8], start: LogSpot, part: &PartData, first: usize) -> Vec<(usize, LogSpot)> {
        let mut found = Vec::new();
        let mut spans = self.spans.iter();
        for (number, change) in part.changes.iter().enumerate().skip(first) {
            let mut rest = spans.clone();
            if let ChangeKind::Put { value, .. } = &change.kind
                && value.len() >= self.value_min
                && let Some(span) = rest.find(|span| frame.get(span.start..span.end) == Some(value))
            {
                found.push((number, LogSpot { offset: start.offset + span.start as u64, ..start }));
                spans = rest;
            }
        }
        found
    }
}

/// The encoder hands each byte string over in one write.
struct SpanWriter<'a> {
    bytes: &'a mut Vec<u8>,
    spotter: &'a mut ValueSpotter,
}

impl Write for SpanWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.len() >= self.spotter.value_min {
            self.spotter.spans.push(self.bytes.len()..self.bytes.len() + bytes.len());
        }
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
