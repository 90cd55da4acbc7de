//! Recovery: `inspect` checks a WAL without changing it, and `RecoveryPlan::carry_out` repairs its end.
//!
//! A crash can leave these files, none of which contains an acknowledged frame:
//!
//! - A new segment with zeros or a partial header. It is removed.
//! - An empty segment, and the longer `.new` file that was to replace it. That file is reused or removed.
//! - A reused segment with its new header, before its rename. It is reused.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::fs::{Aligned, FileSystem, OpenMode};
use crate::model::error::Error;
use crate::model::types::{Digest, Position, WalId};
use crate::wal::local::read_buffer::ReadBuffer;
use crate::wal::local::sectors::{SECTOR, SECTOR_BYTES, is_zero};
use crate::wal::local::segment::{FORMAT, FRAMES_AT, Header, HeaderSector, Naming, Segment, error_at};
use crate::wal::local::spares::Spare;
use crate::wal::local::tail::{Tail, classify};
use crate::wal::local::{segment, spares, twins};

/// The state of the walk over all frames.
pub(super) struct WalWalk {
    pub(super) wal: WalId,
    position: Position,
    pub(super) offset: u64,
    digest: Digest,
    frames: u64,
    bytes_read: u64,
    last: Option<(u64, Vec<u8>)>,
}

/// Reads and checks the whole WAL; changes nothing.
pub(super) fn inspect(fs: &dyn FileSystem, dir: &Path, wal: WalId) -> Result<RecoveryPlan, Error> {
    let (segments, unfinished) = find(fs, dir, wal)?;
    let first = segments.first().ok_or_else(|| Error::corrupt(dir.display().to_string(), "no segment of a log"))?;
    let mut walk = WalWalk::new(wal, first.header.first, first.header.digest);
    let nexts = segments.iter().skip(1).map(Some).chain([None]);
    let mut tail = Tail::Clean;
    for (segment, next) in segments.iter().zip(nexts) {
        tail = walk.segment(segment, next)?;
    }
    let cut = match tail {
        Tail::Torn(range) => Some(range),
        _ => None,
    };
    if let Some(path) = &unfinished {
        walk.unfinished(fs, path, cut.is_some())?;
    }
    twins::check(fs, &segments)?;
    Ok(walk.plan(segments, cut, unfinished))
}

/// The segments with a header, and the newest file if its header was not written, or not whole.
fn find(fs: &dyn FileSystem, dir: &Path, wal: WalId) -> Result<(Vec<Segment>, Option<PathBuf>), Error> {
    let mut files = list(fs, dir)?.into_iter().peekable();
    let mut segments = Vec::new();
    while let Some((first, path)) = files.next() {
        let newest = files.peek().is_none();
        match open_segment(fs, &path, first, wal)? {
            FoundFile::Segment(segment) => segments.push(segment),
            // A torn header can be recognised only if earlier segments determine its intended bytes.
            FoundFile::Corrupt(_) | FoundFile::Blank if newest && !segments.is_empty() => {
                return Ok((segments, Some(path)));
            }
            FoundFile::Blank if newest => return Ok((segments, Some(path))),
            FoundFile::Blank => {
                return Err(Error::corrupt(file_location(&path, 0), "no header, but a newer segment follows"));
            }
            FoundFile::Corrupt(reason) => return Err(Error::corrupt(file_location(&path, 0), reason)),
        }
    }
    Ok((segments, None))
}

/// The directory's segment files in order, each with the position in its name. Other files are left alone.
pub(super) fn list(fs: &dyn FileSystem, dir: &Path) -> Result<Vec<(Position, PathBuf)>, Error> {
    let names = fs.list(dir).map_err(|error| match error.kind() {
        ErrorKind::NotFound => Error::corrupt(dir.display().to_string(), "the directory of the log is missing"),
        _ => error_at("listing", dir, &error),
    })?;
    let file = |name: &String| Some(segment::parse_name(name)?.map(|first| (first, dir.join(name))));
    let parsed = names.iter().filter_map(file).collect::<Result<Vec<_>, _>>();
    let mut files = parsed.map_err(|reason| Error::corrupt(dir.display().to_string(), reason))?;
    files.sort_unstable();

    // Only a mixture of two copies has both names, and either file may be the older one.
    if let Some([(_, one), (_, other)]) = files.windows(2).find(|pair| matches!(pair, [one, other] if one.0 == other.0))
    {
        return Err(Error::corrupt(one.display().to_string(), format!("{} is the same segment", other.display())));
    }
    Ok(files)
}

/// True if a segment file contains at most a header: a valid one, or part of `intended`.
pub(super) fn is_without_frames(fs: &dyn FileSystem, path: &Path, intended: Header) -> Result<bool, Error> {
    let file = fs.open(path, OpenMode::Read).map_err(|error| error_at("opening", path, &error))?;
    let mut buffer = ReadBuffer::new(file, path, intended.layout)?;
    let intended = Header { len: buffer.len, ..intended };
    let complete =
        buffer.get(0, SECTOR)?.is_some_and(|sector| matches!(Header::decode(sector), HeaderSector::Valid(_)));
    let written = if complete { buffer.first_written(SECTOR_BYTES)? } else { buffer.written_beside(&intended)? };
    Ok(written.is_none())
}

/// A segment file, classified by its header.
pub(super) enum FoundFile {
    Segment(Segment),
    Blank,
    Corrupt(String),
}

/// The segment at `path`.
pub(super) fn open_segment(fs: &dyn FileSystem, path: &Path, first: Position, wal: WalId) -> Result<FoundFile, Error> {
    let file = fs.open(path, OpenMode::ReadWrite).map_err(|error| error_at("opening", path, &error))?;
    let header = match segment::read_header(fs, &*file, path)? {
        None | Some(HeaderSector::Blank) => return Ok(FoundFile::Blank),
        Some(HeaderSector::Valid(header)) => header,
        Some(HeaderSector::Newer(format)) => {
            let obstacle = format!("it has format {format}, this version reads up to {FORMAT}");
            return Err(Error::NewerFormat { doing: format!("open {}", path.display()), obstacle });
        }
        Some(HeaderSector::Corrupt(reason)) => return Ok(FoundFile::Corrupt(reason)),
    };
    if header.wal != wal {
        let reason = format!("{} belongs to log {}, expected {wal}", path.display(), header.wal);
        return Err(Error::WalMismatch { position: first, reason });
    }
    if header.first != first {
        return Err(Error::corrupt(file_location(path, 0), format!("the header says position {}", header.first)));
    }
    Ok(FoundFile::Segment(Segment::found(header, path.to_owned(), file)))
}

impl WalWalk {
    /// Starts a walk at `position`; `digest` is the chain's value before that frame.
    pub(super) fn new(wal: WalId, position: Position, digest: Digest) -> WalWalk {
        WalWalk { wal, position, offset: FRAMES_AT, digest, frames: 0, bytes_read: 0, last: None }
    }

    /// Checks a segment from its first frame on.
    pub(super) fn segment(&mut self, segment: &Segment, next: Option<&Segment>) -> Result<Tail, Error> {
        self.offset = FRAMES_AT;
        let mut buffer = WalWalk::whole(segment)?;
        let padding = buffer.get(0, usize::try_from(FRAMES_AT).unwrap_or(0))?.and_then(|space| space.get(512..));
        if padding.is_some_and(|padding| !is_zero(padding)) {
            return Err(Error::corrupt(file_location(&segment.path, 0), "what follows the header is not zero"));
        }
        self.rest(segment, next, buffer)
    }

    /// Opens a segment for reading, and checks that the file was not truncated.
    pub(super) fn whole(segment: &Segment) -> Result<ReadBuffer, Error> {
        let buffer = ReadBuffer::of(segment)?;
        if buffer.len < segment.header.len {
            let reason = format!("{} bytes are left of {}", buffer.len, segment.header.len);
            return Err(Error::corrupt(file_location(&segment.path, buffer.len), reason));
        }
        Ok(buffer)
    }

    /// Checks a segment from the current offset on.
    pub(super) fn rest(
        &mut self,
        segment: &Segment,
        next: Option<&Segment>,
        mut buffer: ReadBuffer,
    ) -> Result<Tail, Error> {
        self.last = None;
        let bad = self.frames_of(segment, &mut buffer)?;
        let tail = match next {
            Some(next) => self.handed_over(segment, next, &mut buffer, bad).map(|()| Tail::Clean),
            None => self.ended(segment, &mut buffer),
        };
        self.bytes_read += buffer.bytes_read;
        tail
    }

    /// Walks over the good frames and says why there is no further one.
    fn frames_of(&mut self, segment: &Segment, buffer: &mut ReadBuffer) -> Result<String, Error> {
        loop {
            let found = match buffer.frame(self.offset)? {
                Ok(found) => found,
                Err(reason) => return Ok(reason),
            };
            if found.head.wal != self.wal || found.head.position != self.position {
                let wal = found.head.wal;
                let position = found.head.position;
                let reason = format!("frame {position} of log {wal}, expected {} of {}", self.position, self.wal);
                return Err(Error::corrupt(file_location(&segment.path, self.offset), reason));
            }
            self.digest = self.digest.chain(&found.bytes);
            self.frames += 1;
            self.position = self.position.next();
            self.last = Some((self.offset, found.bytes));
            self.offset = found.next;
        }
    }

    /// Checks that the next segment continues exactly where this one ends.
    fn handed_over(&self, from: &Segment, to: &Segment, buffer: &mut ReadBuffer, bad: String) -> Result<(), Error> {
        let corrupt = |reason| Err(Error::corrupt(file_location(&from.path, self.offset), reason));
        if buffer.first_written(self.offset)?.is_some() {
            return corrupt(bad);
        }
        if self.position != to.header.first {
            return corrupt(format!(
                "it ends before position {}, the next begins at {}",
                self.position, to.header.first
            ));
        }
        if self.digest != to.header.digest {
            let reason = format!("digest {:?}, the segments before it give {:?}", to.header.digest, self.digest);
            return Err(Error::corrupt(file_location(&to.path, 0), reason));
        }
        Ok(())
    }

    fn ended(&self, segment: &Segment, buffer: &mut ReadBuffer) -> Result<Tail, Error> {
        match classify(buffer, self.offset, self.wal, self.position)? {
            Tail::Corrupt { offset, reason } => Err(Error::corrupt(file_location(&segment.path, offset), reason)),
            tail => Ok(tail),
        }
    }

    /// Checks an unfinished segment: it must contain only zeros and part of its header, and be named after the next
    /// position.
    pub(super) fn unfinished(&mut self, fs: &dyn FileSystem, path: &Path, torn: bool) -> Result<(), Error> {
        let corrupt = |offset, reason: &str| Err(Error::corrupt(file_location(path, offset), reason));
        let file = fs.open(path, OpenMode::Read).map_err(|error| error_at("opening", path, &error))?;
        let len = file.len().map_err(|error| error_at("measuring", path, &error))?;
        if len % SECTOR_BYTES != 0 {
            return corrupt(len, "the file ends within a sector, which no segment ever does");
        }
        let header = Header::of_new_file(self.wal, self.position, self.digest, len, fs.sector_bytes(path));
        let mut buffer = ReadBuffer::new(file, path, header.layout)?;
        let written = buffer.written_beside(&header)?;
        self.bytes_read += buffer.bytes_read;
        if let Some(offset) = written {
            return corrupt(offset, "the segment has no header, but something was written to it");
        }
        if torn || path.file_name() != Some(Naming::of(path).name(self.position).as_ref()) {
            return corrupt(0, &format!("the segment has no header, and the ones before it end at {}", self.position));
        }
        Ok(())
    }

    pub(super) fn plan(self, segments: Vec<Segment>, cut: Option<Range<u64>>, remove: Option<PathBuf>) -> RecoveryPlan {
        let name = remove.as_ref().and_then(|path| path.file_name()).map(|name| name.to_string_lossy().into_owned());
        let recovery = Recovery {
            frames: self.frames,
            bytes_read: self.bytes_read,
            digest: self.digest,
            cut: cut.as_ref().map(|range| (self.position, range.end - range.start)),
            removed: name,
            damage: Vec::new(),
        };
        let remove = Vec::from_iter(remove);
        RecoveryPlan { segments, end: self.position, offset: self.offset, recovery, cut, remove, last: self.last }
    }
}

/// The findings and repairs made while opening a WAL.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The good frames.
    pub frames: u64,
    /// The bytes read.
    pub bytes_read: u64,
    /// The chain's value after the last good frame.
    pub digest: Digest,
    /// The position of a torn frame that was cut, and the bytes it had touched.
    pub cut: Option<(Position, u64)>,
    /// The name of an unfinished segment that was removed.
    pub removed: Option<String>,
    /// Corruption in front of the first frame that is needed.
    pub damage: Vec<Error>,
}

/// A WAL that passed inspection, and the repairs needed before it is used.
#[derive(Debug)]
pub(super) struct RecoveryPlan {
    /// Oldest first, one at least.
    pub(super) segments: Vec<Segment>,
    pub(super) end: Position,
    /// Where the next frame goes in the last segment.
    pub(super) offset: u64,
    pub(super) recovery: Recovery,
    pub(super) cut: Option<Range<u64>>,
    /// An unfinished segment, and older copies of value files.
    pub(super) remove: Vec<PathBuf>,
    /// The last frame's location and bytes, unless the last segment has none.
    pub(super) last: Option<(u64, Vec<u8>)>,
}

impl RecoveryPlan {
    /// Cuts a torn frame, removes an unfinished segment and makes the inspected WAL durable. Returns the spare files of
    /// at least `spare_bytes`. Every step is safe to repeat after a crash.
    ///
    /// If a sync of the previous process failed, the last frame may exist only in the page cache, marked clean. No
    /// other frame can be in that state. So the last frame is written again, unless a direct read finds it on the disk.
    /// In that case it may have been acknowledged, and writing it again would expose it to a power cut.
    pub(super) fn carry_out(
        &self,
        fs: &dyn FileSystem,
        dir: &Path,
        wal: WalId,
        spare_bytes: u64,
    ) -> Result<Vec<Spare>, Error> {
        for path in &self.remove {
            fs.remove(path).map_err(|error| error_at("removing", path, &error))?;
        }
        let spares = spares::find(fs, dir, wal, spare_bytes)?;
        fs.sync_dir(dir).map_err(|error| error_at("fsync of", dir, &error))?;
        let Some(active) = self.segments.last() else { return Ok(spares) };
        failpoint!(CutTail, Err);
        if let Some(range) = &self.cut {
            let mut zeros = Aligned::default();
            let len = usize::try_from(range.end - range.start).unwrap_or(0);
            zeros.fill(len, |zeros| zeros.resize(zeros.len() + len, 0));
            let cut = active.file.write_direct(range.start, &zeros);
            cut.map_err(|error| error_at("cutting a torn frame from", &active.path, &error))?;
        }
        let Some((offset, frame)) = &self.last else { return active.confirm_header().map(|()| spares) };
        let mut sectors = Aligned::default();
        let layout = active.header.layout;
        sectors.fill(layout.stretch(frame.len()), |sectors| layout.spread(frame, sectors));
        let filled = sectors.get(..layout.filled(frame.len())).unwrap_or_default();
        let is_there = active.file.is_on_disk(*offset, filled);
        let written = if is_there { Ok(()) } else { active.file.write_direct(*offset, &sectors) };
        let written = written.and_then(|()| active.file.sync());
        written.map_err(|error| error_at("rewriting the last frame of", &active.path, &error))?;
        Ok(spares)
    }
}

pub(super) fn file_location(path: &Path, offset: u64) -> String {
    format!("{} at offset {offset}", path.display())
}
