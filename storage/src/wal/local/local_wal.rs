//! A single node's WAL: opens it, starts new segments, reads frames back and trims. `append.rs` writes the frames.

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::fs::{Aligned, FileSystem};
use crate::model::env::Clock;
use crate::model::error::Error;
use crate::model::meters::WalMeters;
use crate::model::types::{Digest, Position, Revision, WalId};
use crate::wal::frame::{FrameBuffer, LARGE_FRAME_LEN_MAX, MAX_FRAME_LEN};
use crate::wal::local::frame_reader::FrameReader;
use crate::wal::local::growth::SegmentGrowth;
use crate::wal::local::open_files::OpenFiles;
use crate::wal::local::read_buffer::ReadBuffer;
use crate::wal::local::recover::{Recovery, file_location};
use crate::wal::local::refusal::{RefusedOperation, is_refusal};
use crate::wal::local::sectors::{Layout, Use};
use crate::wal::local::segment::{FRAMES_AT, Header, NoSegment, Segment, error_at, unless_missing};
use crate::wal::local::skip_corruption::{Begin, Behind, Held};
use crate::wal::local::spares::Spare;
use crate::wal::local::value_files::ValueFiles;
use crate::wal::local::{recover, segment, skip_corruption, spares};
use crate::wal::{AppendError, FramePlace, StoredFrame, Wal};

/// The WAL keeps files for reuse while its total size is at most this many normal segments. That suits
/// `KEPT_FOR_MEMTABLE_BYTES` of changes in memory.
const KEPT: u64 = 24;
const KEPT_FOR_MEMTABLE_BYTES: usize = 64 << 20;

/// How often the making of a segment is tried again after a repair.
const REPAIRS_MAX: usize = 3;

/// A WAL in segment files. One frame is in flight at a time: `append` returns after its fsync.
///
/// An error in an operation that has started is fatal: the state of the disk is unknown, and a second fsync would prove
/// nothing. Every later call returns that error. The next start recovers from the files.
#[derive(Debug)]
pub struct LocalWal {
    pub(super) fs: Arc<dyn FileSystem>,
    pub(super) dir: PathBuf,
    pub(super) id: WalId,
    pub(super) segment_bytes: u64,
    /// `None` if the size of segments is fixed.
    pub(super) growth: Option<SegmentGrowth>,
    /// Oldest first; the last one is written to. Never empty.
    pub(super) segments: Vec<Segment>,
    /// Where the next frame goes in the last segment.
    pub(super) offset: u64,
    /// Old segment files kept for reuse.
    pub(super) spares: Vec<Spare>,
    /// True if files are reused on this file system.
    keeps_spares: bool,
    /// Files are kept for reuse while the WAL's total size is at most this many normal segments.
    pub(super) kept_segments: u64,
    /// A segment that begins before this position is not reused.
    pub(super) erased_below: Position,
    /// A segment that begins before this position may have lost frames, and only waits for its removal.
    pub(super) abandoned_below: Position,
    /// The disk's physical sector size.
    sector_bytes: u64,
    pub(super) end: Position,
    /// The start of the usable WAL, if earlier frames are corrupt.
    begin: Option<Begin>,
    /// The position and offset after the last frame read, so that sequential reads need no search.
    cursor: Option<(Position, u64)>,
    failure: Option<Error>,
    /// The buffer for the sectors of the next append.
    pub(super) sectors: Aligned,
    recovery: Recovery,
    bytes_read: u64,
    pub(super) timed: Option<(Arc<dyn Clock>, Arc<WalMeters>)>,
    /// The segments that the database file points into.
    pub(super) values: Option<Arc<ValueFiles>>,
    pub(super) files: Arc<OpenFiles>,
    pub(super) last_appended: Option<FramePlace>,
}

impl LocalWal {
    /// Opens a WAL: verifies every frame, then cuts a torn tail. `segment_bytes` is the length of segments to come.
    ///
    /// Errors: `Corrupt` and `WalMismatch` (another WAL's files, or a newer version's), with nothing changed; `Io`.
    pub fn open(fs: Arc<dyn FileSystem>, dir: &Path, id: WalId, segment_bytes: u64) -> Result<LocalWal, Error> {
        let plan = recover::inspect(&*fs, dir, id)?;
        let spares = plan.carry_out(&*fs, dir, id, spare_bytes(&*fs, dir, segment_bytes))?;
        let parts = (plan.segments, plan.offset, plan.end, plan.recovery);
        Ok(LocalWal::assemble(fs, dir, id, segment_bytes, parts, spares))
    }

    /// Opens a WAL that `open` found corrupt, provided that all frames after `held` are intact. Earlier frames are
    /// abandoned, and `recovery` reports the corruption. Errors: `Corrupt` if a needed frame is corrupt, with nothing
    /// changed; `Io`.
    pub fn open_behind(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        id: WalId,
        segment_bytes: u64,
        (held, corruption): (Held, Error),
    ) -> Result<LocalWal, Error> {
        let Behind { plan, begin, stop } = skip_corruption::inspect(&*fs, dir, id, held, corruption)?;
        stop.map_or(Ok(()), Err)?;
        let spares = plan.carry_out(&*fs, dir, id, spare_bytes(&*fs, dir, segment_bytes))?;
        let parts = (plan.segments, plan.offset, plan.end, plan.recovery);
        Ok(LocalWal { begin: Some(begin), ..LocalWal::assemble(fs, dir, id, segment_bytes, parts, spares) })
    }

    /// Opens a WAL for inspection. Verifies every frame and changes nothing; `recovery` only reports a torn tail.
    /// Errors: as `open`.
    pub(crate) fn open_read_only(fs: Arc<dyn FileSystem>, dir: &Path, id: WalId) -> Result<LocalWal, Error> {
        let plan = recover::inspect(&*fs, dir, id)?;
        let parts = (plan.segments, plan.offset, plan.end, plan.recovery);
        Ok(LocalWal::assemble(fs, dir, id, FRAMES_AT, parts, Vec::new()))
    }

    /// Like `open_read_only`, for the frames after `held` up to the next corruption, which is also returned. Errors:
    /// `Corrupt` if the WAL starts too late to continue `held`; `Io`.
    pub(crate) fn open_read_only_behind(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        id: WalId,
        (held, corruption): (Held, Error),
    ) -> Result<(LocalWal, Option<Error>), Error> {
        let Behind { plan, begin, stop } = skip_corruption::inspect(&*fs, dir, id, held, corruption)?;
        let parts = (plan.segments, plan.offset, plan.end, plan.recovery);
        Ok((LocalWal { begin: Some(begin), ..LocalWal::assemble(fs, dir, id, FRAMES_AT, parts, Vec::new()) }, stop))
    }

    /// Hides all frames from this position on.
    pub(crate) fn end_before(&mut self, position: Position) {
        self.end = self.end.min(position);
    }

    fn assemble(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        id: WalId,
        segment_bytes: u64,
        (mut segments, offset, end, recovery): (Vec<Segment>, u64, Position, Recovery),
        spares: Vec<Spare>,
    ) -> LocalWal {
        // The blocks after the last frame may never have been written.
        segments.iter_mut().rev().take(1).for_each(|active| active.written = offset);
        LocalWal {
            keeps_spares: fs.writes_in_place(dir),
            kept_segments: KEPT,
            sector_bytes: fs.sector_bytes(dir),
            erased_below: Position(0),
            abandoned_below: Position(0),
            spares,
            fs,
            dir: dir.to_owned(),
            id,
            segment_bytes: rounded(segment_bytes),
            growth: None,
            segments,
            offset,
            end,
            begin: None,
            cursor: None,
            failure: None,
            sectors: Aligned::default(),
            bytes_read: recovery.bytes_read,
            recovery,
            timed: None,
            values: None,
            files: Arc::default(),
            last_appended: None,
        }
    }

    /// Measures every append from now on.
    pub(crate) fn timed(self, clock: Arc<dyn Clock>, meters: Arc<WalMeters>) -> LocalWal {
        LocalWal { timed: Some((clock, meters)), ..self }
    }

    /// Keeps enough files for reuse, if the frames that are still needed may take `needed_bytes`. With fewer, most
    /// segments would be new files, which cost more writes.
    pub(crate) fn reusing_for(self, needed_bytes: usize) -> LocalWal {
        let kept_segments = KEPT.saturating_mul(needed_bytes as u64) / KEPT_FOR_MEMTABLE_BYTES as u64;
        LocalWal { kept_segments: kept_segments.max(KEPT), ..self }
    }

    /// Keeps pinned segments from now on, and tells where each frame lies.
    pub(crate) fn keeping(self, values: &Arc<ValueFiles>) -> LocalWal {
        let wal = LocalWal { values: Some(Arc::clone(values)), files: Arc::clone(values.open_files()), ..self };
        wal.publish();
        wal
    }

    /// The first position of the newest segment.
    pub(crate) fn newest_segment(&self) -> Position {
        self.segments.last().map_or(self.end, |newest| newest.header.first)
    }

    /// The findings and repairs of `open`.
    pub fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    /// The bytes read so far, including those read by `open`.
    pub fn bytes_read(&self) -> u64 {
        self.bytes_read
    }

    pub(super) fn usable(&self) -> Result<(), Error> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    pub(super) fn fail<T>(&mut self, error: Error) -> Result<T, Error> {
        self.failure = Some(error.clone());
        Err(error)
    }

    pub(super) fn active(&mut self) -> &mut Segment {
        self.segments.last_mut().expect("a log has one segment at least")
    }

    /// True if the oldest segment is to be used again.
    fn keeps_oldest(&self) -> bool {
        let fits = |oldest: &Segment| self.size_bytes() <= self.kept_bytes(oldest.header.len);
        self.keeps_spares && !self.has_erased_segments() && self.segments.first().is_some_and(fits)
    }

    fn has_erased_segments(&self) -> bool {
        self.segments.first().is_some_and(|oldest| oldest.header.first < self.erased_below)
    }
}

impl Wal for LocalWal {
    fn id(&self) -> WalId {
        self.id
    }

    fn first(&self) -> Position {
        let first = self.segments.first().map_or(self.end, |segment| segment.header.first);
        self.begin.map_or(first, |begin| begin.first.max(first))
    }

    fn digest_near(&self, position: Position) -> Option<(Position, Digest)> {
        let segments = self.segments.iter().map(|segment| (segment.header.first, segment.header.digest));
        // The frames before `begin` are corrupt.
        let begin = self.begin.map(|begin| (begin.first, begin.digest));
        let known: Vec<_> = begin.into_iter().chain(segments.filter(|known| known.0 >= self.first())).collect();
        let near = known.iter().filter(|known| known.0 <= position).max_by_key(|known| known.0);
        near.or(known.first()).copied()
    }

    fn end(&self) -> Position {
        self.end
    }

    fn append(&mut self, frame: &mut FrameBuffer, digest: Digest) -> Result<Position, AppendError> {
        self.append_within(frame, digest, MAX_FRAME_LEN)
    }

    fn append_large(&mut self, frame: &mut FrameBuffer, digest: Digest) -> Result<Position, AppendError> {
        let appended = self.append_within(frame, digest, LARGE_FRAME_LEN_MAX);
        // The buffer has grown to the size of the frame.
        self.sectors = Aligned::default();
        appended
    }

    fn last_appended(&self) -> Option<FramePlace> {
        self.last_appended
    }

    fn read(&mut self, from: Position, max_bytes: usize) -> Result<Vec<StoredFrame>, Error> {
        self.usable()?;
        self.read_frames(from, max_bytes)
    }

    fn trim(&mut self, below: Position) -> Result<bool, Error> {
        self.usable()?;
        let goes = |segments: &[Segment]| matches!(segments, [_, second, ..] if second.header.first <= below);
        let Some(oldest) = self.segments.first().filter(|_| goes(&self.segments)) else { return Ok(false) };
        if let Err(loss) = self.files.check_directory() {
            return self.fail(loss);
        }
        match self.values.as_ref().map_or(Ok(false), |values| values.retire(oldest)) {
            Ok(false) => {}
            Ok(true) => {
                self.segments.remove(0);
                self.publish();
                return Ok(goes(&self.segments));
            }
            Err(error) if is_refusal(&error) && oldest.is_in_place() => return Ok(false),
            Err(error) => {
                let error = error_at("renaming", &oldest.path, &error);
                return self.fail(error);
            }
        }
        let kept = if self.keeps_oldest() { spares::retire(&*self.fs, &self.dir, oldest) } else { Ok(None) };
        let gone = kept.and_then(|kept| match kept {
            Some(spare) => Ok(Some(spare)),
            None => self.fs.remove(&oldest.path).map(|()| None),
        });
        failpoint!(TrimSync, |error| self.fail(error));
        // Sync the directory each time: if a crash kept an older segment but not a newer one, the WAL would lack
        // frames.
        match unless_missing(gone.and_then(|spare| self.fs.sync_dir(&self.dir).map(|()| spare))) {
            Ok(spare) => self.spares.extend(spare),
            Err(error) if is_refusal(&error) && oldest.is_in_place() => return Ok(false),
            Err(error) => {
                let error = error_at("removing", &oldest.path, &error);
                return self.fail(error);
            }
        }
        self.segments.remove(0);
        self.publish();
        Ok(goes(&self.segments))
    }

    fn release(&mut self, below: Position, digest: Digest) -> Result<bool, Error> {
        self.usable()?;
        self.check_directory()?;
        if self.is_cut() && below >= self.end {
            return self.begin_anew(0, digest);
        }

        // Long files go first. A long segment that is no longer needed gives way to a short one, if there is space.
        let active = self.active().header;
        let can_shorten = below >= self.end && active.first != self.end && active.len > self.segment_bytes;
        self.spares.sort_by_key(|spare| spare.len);
        if let Some(spare) = self.spares.pop_if(|longest| longest.len > self.segment_bytes || !can_shorten) {
            self.files.set_grown_len(self.grown_len());
            return spare.remove_or_keep(&*self.fs, &mut self.spares).or_else(|error| self.fail(error));
        }
        if !can_shorten {
            return Ok(false);
        }
        match self.begin_segment(self.segment_bytes, digest) {
            Err(NoSegment::Failed(error)) => self.fail(error),
            Err(NoSegment::Refused(_)) => Ok(false),
            Ok(()) => Ok(true),
        }
    }

    fn erase(&mut self, below: Position, digest: Digest) -> Result<bool, Error> {
        self.usable()?;
        if self.erased_below < below {
            self.check_directory()?;
            // A reused file has old frames behind its new ones, so the WAL goes on in a file that was never used.
            while let Some(spare) = self.spares.pop() {
                if !spare.remove_or_keep(&*self.fs, &mut self.spares).or_else(|error| self.fail(error))? {
                    return Err(Error::NoSpace);
                }
            }
            match self.begin_segment(self.segment_bytes, digest) {
                Err(NoSegment::Failed(error)) => return self.fail(error),
                Err(NoSegment::Refused(_)) => return Err(Error::NoSpace),
                Ok(()) => self.erased_below = self.end,
            }
        }
        Ok(!self.has_erased_segments())
    }

    fn retry_refused(&mut self, digest: Digest) -> Result<(), Error> {
        if !self.files.take_retry() || self.files.refusal().is_none() || self.is_cut() {
            return Ok(());
        }

        self.usable()?;
        match self.begin_segment(self.segment_bytes, digest) {
            Err(NoSegment::Failed(error)) => self.fail(error),
            Ok(()) | Err(NoSegment::Refused(_)) => Ok(()),
        }
    }

    fn size_bytes(&self) -> u64 {
        let segments = self.segments.iter().map(|segment| segment.header.len);
        segments.chain(self.spares.iter().map(|spare| spare.len)).sum()
    }

    fn frame_bytes(&self, len: usize) -> usize {
        self.layout().stretch(len)
    }
}

/// The minimum length of a reusable file: one segment. No file qualifies unless the file system writes in place.
fn spare_bytes(fs: &dyn FileSystem, dir: &Path, segment_bytes: u64) -> u64 {
    if fs.writes_in_place(dir) { rounded(segment_bytes) } else { u64::MAX }
}

/// A whole number of pages with space for one sector of a frame at least.
pub(super) fn rounded(bytes: u64) -> u64 {
    bytes.max(2 * FRAMES_AT).next_multiple_of(FRAMES_AT)
}

impl LocalWal {
    /// Makes a WAL that begins at position 1. Errors: `NoSpace`; `Io`, also if there is a WAL with frames already.
    pub fn create(fs: Arc<dyn FileSystem>, dir: &Path, id: WalId, segment_bytes: u64) -> Result<LocalWal, Error> {
        LocalWal::create_at(fs, dir, id, segment_bytes, Position(1), Digest::default())
    }

    /// Creates a WAL that starts at `first` and continues the chain from `digest`, as after a restore. Errors: as
    /// `create`.
    pub fn create_at(
        fs: Arc<dyn FileSystem>,
        dir: &Path,
        id: WalId,
        segment_bytes: u64,
        first: Position,
        digest: Digest,
    ) -> Result<LocalWal, Error> {
        fs.create_dir(dir).map_err(|error| error_at("creating", dir, &error))?;
        let header = Header::of_new_file(id, first, digest, rounded(segment_bytes), fs.sector_bytes(dir));
        remove_leftover(&*fs, dir, header)?;
        let segment = segment::create(&*fs, dir, header).map_err(|none| match none {
            NoSegment::Refused(refusal) if refusal.lacks_space() => Error::NoSpace,
            NoSegment::Refused(refusal) => Error::other_io("creating a log", refusal.to_string()),
            NoSegment::Failed(error) => error,
        })?;
        let recovery = Recovery { digest, ..Recovery::default() };
        let parts = (vec![segment], FRAMES_AT, first, recovery);
        Ok(LocalWal::assemble(fs, dir, id, segment_bytes, parts, Vec::new()))
    }

    /// Ensures that frames of `len` bytes in all need no new file. `digest` is as for `append`.
    pub fn make_room(&mut self, len: usize, digest: Digest) -> Result<(), AppendError> {
        self.usable().map_err(AppendError::Final)?;
        self.roll_if_full(len, digest)
    }

    /// Ensures that a frame of `len` bytes fits into the last segment. Writes nothing of the frame.
    pub(super) fn roll_if_full(&mut self, len: usize, digest: Digest) -> Result<(), AppendError> {
        // Retry a refused segment even if this frame would fit. Otherwise the refusal would last as long as frames are
        // small.
        let retries = self.files.is_suspect() && self.files.refusal().is_some_and(|it| it.is_of_new_segment());
        self.repair_if_suspect()?;
        self.remove_outgrown_spares().or_else(|error| self.fail(error)).map_err(AppendError::Final)?;

        let active = self.active().header;
        let layout = self.layout();
        let fits = self.offset + active.layout.stretch(len) as u64 <= active.len;
        // A large frame must be the first of its segment: only there does recovery accept such a long torn tail.
        let fits = fits && (len <= MAX_FRAME_LEN || (self.offset == FRAMES_AT && active.layout.serves_as(layout)));
        let need = layout.stretch(len) as u64;
        // Switch to a short segment only for a small frame. `make_room` may have reserved the long one for a large
        // frame.
        let shortens = need <= self.segment_bytes / 2 && self.is_outgrown(active.len);
        if fits && active.layout.serves_as(layout) && !shortens && !retries {
            return Ok(());
        }

        let least = self.segment_bytes.max(rounded(FRAMES_AT + need));
        failpoint!(Segment, |error| self.fail(error).map_err(AppendError::Final));
        let mut made = self.next_len(need, least).and_then(|long| match self.begin_segment(long, digest) {
            Err(NoSegment::Refused(_)) if long > least => self.begin_segment(least, digest),
            made => made,
        });
        // The remaining spare files are too short; delete them to free space.
        while matches!(&made, Err(NoSegment::Refused(refusal)) if refusal.lacks_space())
            && let Some(spare) = self.spares.pop()
        {
            made = spare.remove(&*self.fs).map_err(NoSegment::Failed).and_then(|()| self.begin_segment(least, digest));
        }
        if shortens && made.is_err() {
            self.keep_long_files();
        }
        match made {
            Err(NoSegment::Failed(error)) => self.fail(error).map_err(AppendError::Final),
            // On a full disk, a frame that fits stays in the current segment despite its unsuitable layout or length.
            Err(NoSegment::Refused(refusal)) if !fits => {
                self.files.record_refusal(refusal);
                Err(AppendError::Full)
            }
            _ => self.refuse_if_cut(),
        }
    }

    /// The layout of a new segment.
    fn layout(&self) -> Layout {
        Layout::suiting(self.sector_bytes, Use::FIRST)
    }

    /// Starts a new active segment, and records that before it gets a frame.
    pub(super) fn begin_segment(&mut self, len: u64, digest: Digest) -> Result<(), NoSegment> {
        self.check_directory().map_err(NoSegment::Failed)?;
        let mut made = self.make_segment(len, digest);
        // Somebody may be deleting the folder.
        for _ in 0..REPAIRS_MAX {
            if !matches!(made, Err(NoSegment::Failed(_))) || !self.repair().map_err(NoSegment::Failed)? {
                break;
            }
            made = self.make_segment(len, digest);
        }
        made?;

        self.files.record_success(RefusedOperation::NewSegment);
        self.publish();
        self.files.record_end(Revision::default()).map_err(NoSegment::Failed)
    }

    /// Reuses a spare file of at least `len` bytes if there is one.
    fn make_segment(&mut self, len: u64, digest: Digest) -> Result<(), NoSegment> {
        let fits = self.spares.iter().enumerate().filter(|(_, spare)| spare.len >= len);
        let spare = fits.min_by_key(|(_, spare)| spare.len).map(|(number, _)| number);
        let spare = spare.map(|number| self.spares.swap_remove(number));
        let wal = self.id;
        let first = self.end;
        let fs = &*self.fs;
        let header = Header::of_new_file(wal, first, digest, len, self.sector_bytes);
        // An active segment without frames has the new segment's name, so it is replaced.
        let in_place = self.segments.last().is_some_and(|active| active.header.first == first);
        let reused = spare.clone().map_or(Ok(None), |spare| spares::take(fs, &self.dir, spare, (wal, first, digest)));
        if matches!(reused, Err(NoSegment::Refused(_))) {
            self.spares.extend(spare);
        }
        let segment = match reused? {
            Some(segment) => segment,
            None if in_place => segment::replace(fs, &self.dir, header)?,
            None => segment::create(fs, &self.dir, header)?,
        };
        if in_place {
            *self.active() = segment;
        } else {
            self.active().file.close_direct();
            self.segments.push(segment);
            self.offset = FRAMES_AT;
        }
        Ok(())
    }
}

/// Removes the leftover of an interrupted creation: a single empty segment with this name. Refuses any other segment.
fn remove_leftover(fs: &dyn FileSystem, dir: &Path, header: Header) -> Result<(), Error> {
    let first = header.first;
    let found = recover::list(fs, dir)?;
    let Some((oldest, path)) = found.first().cloned() else { return Ok(()) };
    if found.len() > 1 || oldest != first || !recover::is_without_frames(fs, &path, header)? {
        let reason = format!("it holds a log already, with segments from position {oldest}");
        return Err(Error::other_io(format!("creating a log in {}", dir.display()), reason));
    }
    let gone = fs.remove(&path).and_then(|()| fs.sync_dir(dir));
    gone.map_err(|error| error_at("removing", &path, &error))
}

impl LocalWal {
    /// The frames from `from` on, as `Wal::read` gives them.
    fn read_frames(&mut self, from: Position, max_bytes: usize) -> Result<Vec<StoredFrame>, Error> {
        if from < self.first() {
            let reason = format!("it was trimmed, the log begins at {}", self.first());
            return Err(Error::WalMismatch { position: from, reason });
        }
        let mut frames = Vec::new();
        let mut budget = max_bytes;
        let mut position = from;
        while position < self.end && (frames.is_empty() || budget > 0) {
            position = self.read_segment(position, &mut budget, &mut frames)?;
        }
        Ok(frames)
    }

    /// A reader of the segment that contains `position`; `None` if the WAL lacks that frame. Reads nothing. Errors:
    /// `Io`.
    pub fn reader_at(&self, position: Position) -> Result<Option<FrameReader>, Error> {
        let later = self.segments.partition_point(|segment| segment.header.first <= position);
        let end = self.segments.get(later).map_or(self.end, |next| next.header.first);
        let segment = later.checked_sub(1).and_then(|number| self.segments.get(number)).filter(|_| position < end);
        segment.map(|segment| FrameReader::of(segment, self.id, end)).transpose()
    }

    /// The segment that contains `position`, and where in it the frame lies.
    fn locate(&mut self, position: Position) -> Result<(usize, u64), Error> {
        let number = self.segments.partition_point(|segment| segment.header.first <= position).saturating_sub(1);
        if let Some((next, offset)) = self.cursor
            && next == position
        {
            return Ok((number, offset));
        }
        let first = self.segments.get(number).map_or(position, |segment| segment.header.first);
        let begin = self.begin.filter(|begin| begin.segment == first && begin.first <= position);
        let (mut at, mut offset) = begin.map_or((first, FRAMES_AT), |begin| (begin.first, begin.offset));
        let Some(mut buffer) = self.read_buffer(number)? else { return Ok((number, offset)) };
        while at < position {
            let head = buffer.head(offset)?.map_err(|reason| self.corruption(number, offset, reason))?;
            offset += buffer.layout.stretch(head.len) as u64;
            at = at.next();
        }
        self.bytes_read += buffer.bytes_read;
        Ok((number, offset))
    }

    fn read_buffer(&self, number: usize) -> Result<Option<ReadBuffer>, Error> {
        self.segments.get(number).map(ReadBuffer::of).transpose()
    }

    fn corruption(&self, number: usize, offset: u64, reason: String) -> Error {
        let path = self.segments.get(number).map_or(self.dir.as_path(), |segment| segment.path.as_path());
        Error::corrupt(file_location(path, offset), reason)
    }

    /// Reads frames of one segment into `frames`. Returns the position after the last.
    fn read_segment(
        &mut self,
        from: Position,
        budget: &mut usize,
        frames: &mut Vec<StoredFrame>,
    ) -> Result<Position, Error> {
        let (number, mut offset) = self.locate(from)?;
        let after = self.segments.get(number + 1).map_or(self.end, |next| next.header.first);
        let Some(mut buffer) = self.read_buffer(number)? else { return Ok(after) };
        let mut position = from;
        while position < after && (frames.is_empty() || *budget > 0) {
            let found = buffer.frame(offset)?.map_err(|reason| self.corruption(number, offset, reason))?;
            if found.head.position != position || found.head.wal != self.id {
                return Err(self.corruption(
                    number,
                    offset,
                    format!("frame {}, expected {position}", found.head.position),
                ));
            }
            *budget = budget.saturating_sub(found.bytes.len());
            frames.push(StoredFrame { position, bytes: Bytes::from(found.bytes) });
            offset = found.next;
            position = position.next();
        }
        self.bytes_read += buffer.bytes_read;
        let next = if position < after { offset } else { FRAMES_AT };
        self.cursor = (position < self.end).then_some((position, next));
        Ok(position)
    }
}
