//! Repairs a running WAL whose files somebody has deleted, replaced or truncated.
//!
//! A file that has only lost its name is still open, so it is copied back. A file that has lost frames *cuts* the WAL:
//! appends answer `Full` until the owner has saved what it needs from memory, and lets the WAL begin anew.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::fs::{File, FileSystem, OpenMode};
use crate::model::error::Error;
use crate::model::types::{Digest, Position};
use crate::wal::local::local_wal::{LocalWal, rounded};
use crate::wal::local::open_files::SETTLE_INTERVAL;
use crate::wal::local::read_buffer::ReadBuffer;
use crate::wal::local::segment::{self, FRAMES_AT, HeaderSector, NoSegment, Segment, unless_missing};
use crate::wal::{AppendError, Wal};

const COPY_BYTES: u64 = 1 << 20;

impl LocalWal {
    /// True if the next append will check the files. An idle owner should append a frame then.
    pub fn is_suspect(&self) -> bool {
        self.files.is_suspect()
    }

    /// True while appends answer `Full` because a segment has lost frames.
    pub fn is_cut(&self) -> bool {
        self.files.is_cut()
    }

    /// Continues a cut WAL in a new segment, with space for a frame of `len` bytes. False if that is not possible now.
    /// The caller gives up all earlier frames, and trims them once it has appended what replaces them.
    pub fn begin_anew(&mut self, len: usize, digest: Digest) -> Result<bool, Error> {
        assert!(self.is_cut(), "only a cut log begins anew");
        self.check_directory()?;

        let len = self.segment_bytes.max(rounded(FRAMES_AT + self.frame_bytes(len) as u64));
        // Whoever truncated the segment may have truncated the spare files too.
        let cleared = self.spares.drain(..).try_for_each(|spare| spare.remove(&*self.fs));
        let begun = cleared.map_err(NoSegment::Failed).and_then(|()| self.begin_segment(len, digest));
        if let Err(none) = begun {
            self.check_directory()?;
            let why = if let NoSegment::Failed(error) = none { error } else { Error::NoSpace };
            self.files.report(format!("the WAL cannot begin anew, so writes are refused: {why}"));
            return Ok(false);
        }

        self.abandoned_below = self.end;
        self.erased_below = self.end;
        self.publish();
        self.files.set_cut(false);
        Ok(true)
    }

    /// Errors: `Io` if the data directory is lost, which ends the WAL.
    pub(super) fn check_directory(&mut self) -> Result<(), Error> {
        self.files.check_directory().or_else(|loss| self.fail(loss))
    }

    /// Repairs the WAL if another thread has asked for that.
    pub(super) fn repair_if_suspect(&mut self) -> Result<(), AppendError> {
        if let Some(loss) = self.files.loss() {
            return self.fail(loss).map_err(AppendError::Final);
        }
        if self.files.is_suspect() {
            self.repair().map_err(AppendError::Final)?;
        }
        self.refuse_if_cut()
    }

    pub(super) fn refuse_if_cut(&self) -> Result<(), AppendError> {
        if self.is_cut() { Err(AppendError::Full) } else { Ok(()) }
    }

    /// Copies back each segment that has lost its name, and cuts the WAL if one has lost frames. Returns true if a file
    /// was not in place. Errors, final: `Io` if the directory is lost, or if no keyspace can stand in for the file.
    pub(super) fn repair(&mut self) -> Result<bool, Error> {
        // The thread that raises a suspicion has waited already.
        if !self.files.is_suspect() && !self.files.are_in_place() {
            std::thread::sleep(SETTLE_INTERVAL);
        }
        self.files.clear_suspicion();
        self.check_directory()?;

        let mut was_displaced = false;
        for number in self.first_reliable()..self.segments.len() {
            let Some(segment) = self.segments.get(number).cloned() else { break };
            let next = self.segments.get(number + 1).map(|next| next.header.first);
            let is_in_place = segment.is_in_place();
            was_displaced |= !is_in_place;
            if is_in_place && (next.is_some() || !self.files.is_bound()) {
                continue;
            }
            if !self.files.is_bound() {
                let doing = format!("writing to {}", segment.path.display());
                return self.fail(Error::other_io(doing, "it was deleted, replaced or truncated"));
            }

            if !self.has_frames(&segment, next.unwrap_or(self.end)) {
                self.cut(&segment, "was truncated or overwritten");
            } else if !is_in_place {
                self.put_back(number, &segment);
            }
        }

        // A deletion of the whole directory may have been under way.
        if was_displaced {
            self.publish();
            self.check_directory()?;
        }
        Ok(was_displaced)
    }

    /// The number of the oldest segment that was not given up.
    fn first_reliable(&self) -> usize {
        self.segments.partition_point(|segment| segment.header.first < self.abandoned_below)
    }

    /// Shows the segments to other threads.
    pub(super) fn publish(&self) {
        self.files.publish(self.segments.get(self.first_reliable()..).unwrap_or_default(), self.end);
        self.files.set_grown_len(self.grown_len());
        self.files.set_has_outgrown_segment(self.end_of_long_segments().is_some());
    }

    /// True if the open file has its header, its length and all frames below `end`.
    fn has_frames(&self, segment: &Segment, end: Position) -> bool {
        let header = segment::read_header(&*self.fs, &*segment.file, &segment.path);
        let Ok(mut buffer) = ReadBuffer::of(segment) else { return false };
        if header != Ok(Some(HeaderSector::Valid(segment.header))) || buffer.len != segment.header.len {
            return false;
        }

        let mut offset = FRAMES_AT;
        for position in segment.header.first.0..end.0 {
            match buffer.frame(offset) {
                Ok(Ok(found)) if found.head.position.0 == position => offset = found.next,
                _ => return false,
            }
        }
        true
    }

    fn put_back(&mut self, number: usize, segment: &Segment) {
        match copy_back(&*self.fs, &*segment.file, &segment.path, segment.header.len) {
            Ok(file) => {
                self.files.report(copied_back(&segment.path));
                if let Some(slot) = self.segments.get_mut(number) {
                    *slot = Segment::found(segment.header, segment.path.clone(), file);
                }
            }
            Err(error) => self.cut(segment, &format!("was deleted, and cannot be written again ({error})")),
        }
    }

    fn cut(&self, segment: &Segment, what: &str) {
        if self.is_cut() {
            return;
        }

        // The changes in memory still point into this segment.
        self.values.iter().for_each(|values| values.close());
        self.files.set_cut(true);
        let _ = self.fs.create_dir(&self.dir);
        self.files.report(format!(
            "{} {what}; the store saves its changes from memory and begins a new WAL; \
             reads fail for large values that only this file had",
            segment.path.display()
        ));
    }
}

/// The report of a successful `copy_back`.
pub(super) fn copied_back(path: &Path) -> String {
    format!("{} was deleted, moved or replaced; the store has written it again, and no data is lost", path.display())
}

/// Gives `path` durably to a copy of an open file of `len` bytes, and opens the copy. A crash leaves the whole copy or
/// a spare file.
pub(super) fn copy_back(fs: &dyn FileSystem, file: &dyn File, path: &Path, len: u64) -> io::Result<Arc<dyn File>> {
    let dir = path.parent().unwrap_or(Path::new(""));
    let draft = path.with_extension(segment::SPARE_EXTENSION);
    fs.create_dir(dir)?;
    unless_missing(fs.remove(&draft))?;

    let write = || {
        let copy = fs.open(&draft, OpenMode::CreateNew)?;
        let mut chunk = Vec::new();
        for offset in (0..len.div_ceil(COPY_BYTES)).map(|step| step * COPY_BYTES) {
            chunk.resize(usize::try_from(COPY_BYTES.min(len - offset)).unwrap_or(0), 0);
            file.read_at(offset, &mut chunk)?;
            copy.write_at(offset, &chunk)?;
        }
        copy.sync()
    };
    // Half a copy would take the space that a flush needs.
    write().inspect_err(|_| drop(fs.remove(&draft)))?;

    fs.rename(&draft, path)?;
    fs.sync_dir(dir)?;
    fs.open(path, OpenMode::ReadWrite)
}
