//! Records where large values lie in the WAL, so that a flush can leave them there, in a value file.

use crate::engine::commit::Committer;
use crate::memtable::MemtableData;
use crate::memtable::cost::{CUT_MIN_BYTES, PAGE_BYTES};
use crate::model::change::ChangeKind;
use crate::model::types::Revision;
use crate::mvcc::apply::Outcome;
use crate::mvcc::apply::command::{ByteCounter, Command, Output};
use crate::mvcc::apply::value_span::ValueSpan;
use crate::wal::FramePlace;
use crate::wal::frame::{CRC_LEN, FrameBuffer, HEADER_LEN, RECORD_HEAD_LEN};

/// A value is large from this share of a segment on, 4 KiB. Smaller ones share pages, and are read faster from those.
const VALUE_SHARE: usize = 1024;
/// One write to the WAL needs this share of a segment, 64 KiB. The WAL cannot reuse a value file, and in a new file
/// each sync also writes 12 KiB of the file system's journal. Smaller writes would get slower, and save few bytes.
const WRITE_SHARE: usize = 64;

/// The sizes from which a value may stay in the WAL, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ValueLimits {
    value_min: usize,
    write_min: usize,
}

/// The large values of one frame, each with the index of its command.
#[derive(Default)]
pub(super) struct FrameValues(Vec<(usize, ValueSpan)>);

/// A large value that has become a version of its key.
pub(super) struct StoredValue {
    span: ValueSpan,
    revision: Revision,
}

impl ValueLimits {
    pub(crate) fn new(segment_bytes: u64) -> ValueLimits {
        let segment = usize::try_from(segment_bytes).unwrap_or(usize::MAX).min(PAGE_BYTES * VALUE_SHARE);
        let value_min = small!((segment / VALUE_SHARE).max(CUT_MIN_BYTES), crate::memtable::cost::INLINE_MAX_BYTES + 1);
        ValueLimits { value_min, write_min: segment / WRITE_SHARE }
    }

    /// The location of a frame, if its values may stay there.
    pub(super) fn lasting(self, location: Option<FramePlace>) -> Option<FramePlace> {
        location.filter(|location| location.write_len >= self.write_min)
    }

    /// Writes the commands into an empty frame. Returns the values that may stay in it.
    pub(super) fn fill<'c>(self, frame: &mut FrameBuffer, commands: impl Iterator<Item = &'c Command>) -> FrameValues {
        let mut values = Vec::new();
        for (number, command) in commands.enumerate() {
            frame.push(command.kind(), |bytes| {
                values.extend(command.write(bytes, self.value_min).into_iter().map(|span| (number, span)));
            });
        }
        FrameValues(values)
    }

    /// The same for the decoded commands of a frame of `len` bytes, which any member may have written.
    pub(super) fn find(self, commands: &[Command], len: usize) -> FrameValues {
        let mut values = Vec::new();
        let mut frame = ByteCounter(HEADER_LEN);
        for (number, command) in commands.iter().enumerate() {
            frame.0 += RECORD_HEAD_LEN;
            values.extend(command.write(&mut frame, self.value_min).into_iter().map(|span| (number, span)));
        }
        // This encoding is the shortest that decodes to these commands. In a longer one, the values lie elsewhere.
        if frame.written() + CRC_LEN != len {
            values.clear();
        }
        FrameValues(values)
    }
}

impl FrameValues {
    /// The values of the puts that were executed, in the order of their changes.
    pub(super) fn stored(self, outcomes: &[Outcome]) -> Vec<StoredValue> {
        let stored = |(number, span): (usize, ValueSpan)| {
            let revision = span.stored_at(outcomes.get(number)?.as_ref().ok()?)?;
            Some(StoredValue { span, revision })
        };
        self.0.into_iter().filter_map(stored).collect()
    }
}

impl StoredValue {
    /// The index of its change in the memtable. A request puts a key once at most.
    fn change_number(&self, memtable: &MemtableData) -> Option<usize> {
        let mut versions = memtable.keys.get(self.span.key.bytes())?.iter().rev();
        let change = versions.find(|change| change.at.main == self.revision && !change.is_tombstone())?;
        debug_assert!(matches!(&change.kind, ChangeKind::Put { value, .. } if value.len() == self.span.bytes.len()));
        memtable.changes.binary_search_by_key(&change.at, |change| change.at).ok()
    }
}

impl Committer {
    /// Records in the active memtable where the large values of the last applied frame lie, if the frame's location is
    /// known.
    pub(super) fn record_locations(&self, frame: Option<FramePlace>, values: &[StoredValue]) {
        let Some(frame) = frame.filter(|_| !values.is_empty()) else { return };
        let active = self.shared.published().sources.active.clone();
        let mut memtable = active.write();
        for value in values {
            let Some(number) = value.change_number(&memtable) else { continue };
            memtable.value_locations.push((number, frame.inner(value.span.bytes.start).start));
        }
        memtable.segment_lens.insert(frame.start.segment, frame.segment_len);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::path::Path;
    use std::sync::Arc;

    use super::*;
    use crate::fs::{FileSystem, SimFs};
    use crate::model::types::{Digest, WalId};
    use crate::wal::frame::FrameHeader;
    use crate::wal::{LocalWal, ValueFiles, Wal};

    #[test]
    fn a_small_frame_keeps_its_values_if_it_is_part_of_a_large_write() {
        let fs: Arc<dyn FileSystem> = Arc::new(SimFs::new());
        let files = ValueFiles::beside(&fs, Path::new("/base.redb"));
        let mut wal = LocalWal::create(fs, Path::new("/raft"), WalId(1), 4 << 20).unwrap().keeping(&files);

        let kept = [1, 4].map(|inner_frames| {
            let mut write = FrameBuffer::new(&FrameHeader::of_term(0));
            (0..inner_frames).for_each(|_| write.push(1, |bytes| bytes.extend(vec![7; 20_000])));
            wal.append(&mut write, Digest::default()).unwrap();

            let first = wal.last_appended().unwrap().inner(HEADER_LEN + RECORD_HEAD_LEN);
            ValueLimits::new(4 << 20).lasting(Some(first)).is_some()
        });
        assert_eq!(kept, [false, true]);
    }
}
