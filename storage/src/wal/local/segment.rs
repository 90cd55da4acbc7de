//! A segment file: its name, its header and its creation.
//!
//! ```text
//! offset  size  segment
//!      0     1  tag, never zero
//!      1     7  magic "SPSEGMT"
//!      8     2  format, little-endian as every number here
//!     10     2  how many sectors the offset of a frame is a multiple of, 1 or 8; zero in format 2, which means 1
//!     12     4  which use of the file this is, from 1
//!     16     8  WAL id
//!     24     8  position of the first frame
//!     32    16  digest before that frame
//!     48     8  length of the file
//!     56     4  CRC-32 of bytes 0 to 56
//!     60        zeros
//!   4096        frames, then zeros or sectors from earlier uses of the file, up to the end
//! ```
//!
//! The header has 4096 bytes to itself, so that no later write touches a disk sector of that size with the header in
//! it.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::fs::{Aligned, File, FileSystem, OpenMode};
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::types::{Digest, Position, WalId};
use crate::wal::local::refusal::{RefusedOperation, WalRefusal, is_refusal};
use crate::wal::local::sectors::{BLOCK, BLOCK_BYTES, Layout, SECTOR, SECTOR_BYTES, TAG_HEADER, Unit, Use, is_zero};

/// A write that reaches allocated but unwritten blocks is extended with zeros to the next multiple of this.
///
/// The first write to an allocated block makes the file system commit its journal at the next sync.
/// Zeroing in steps makes only one append of many pay for that, but writes each byte twice. Frames bypass the page
/// cache, which would write whole 4 KiB pages.
///
/// Zeroing the whole segment first is faster for large frames, but doubles the bytes and stalls segment creation.
pub(super) const AHEAD: u64 = 64 * 1024;

/// Where the first frame lies.
pub(super) const FRAMES_AT: u64 = BLOCK_BYTES;
/// The newest segment format that this release reads.
pub(super) const FORMAT: u16 = 3;
/// The oldest format that a release wrote. Only its header differs from format 3 with a unit of one sector.
const UNSPACED_FORMAT: u16 = 2;
const MAGIC: [u8; 7] = *b"SPSEGMT";
/// That of a spare file, which will become a segment.
pub(super) const SPARE_EXTENSION: &str = "new";
const DIGITS: usize = 16;

/// The names of a directory's files. The WAL reads both kinds, and writes only the current one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Naming {
    /// Those before the upgrade (`upgrade/mod.rs`).
    Former,
    Current,
}

impl Naming {
    pub(super) const ALL: [Naming; 2] = [Naming::Current, Naming::Former];

    fn extension(self) -> &'static str {
        match self {
            Naming::Former => "log",
            Naming::Current => "seg",
        }
    }

    /// The name of a segment.
    pub(super) fn name(self, first: Position) -> String {
        format!("{:0DIGITS$}.{}", first.0, self.extension())
    }

    /// That of a segment's file.
    pub(super) fn of(path: &Path) -> Naming {
        let is_former = path.extension().is_some_and(|extension| extension == Naming::Former.extension());
        if is_former { Naming::Former } else { Naming::Current }
    }
}

/// The header of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) wal: WalId,
    pub(super) first: Position,
    /// The chain's value before the first frame.
    pub(super) digest: Digest,
    /// The length that the file was given, so that a file cut short is noticed.
    pub(super) len: u64,
    /// Kept so that `encode` gives the stored bytes: a start must not rewrite a header that is intact.
    pub(super) format: u16,
    pub(super) layout: Layout,
}

/// A segment in use.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) header: Header,
    pub(super) path: PathBuf,
    pub(super) file: Arc<dyn File>,
    /// The end of the written blocks; later blocks may be only allocated.
    pub(super) written: u64,
}

/// The result of decoding the first sector of a segment file.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum HeaderSector {
    Valid(Header),
    /// Not written yet.
    Blank,
    /// Written by a newer version.
    Newer(u16),
    Corrupt(String),
}

/// Why there is no new segment.
#[derive(Debug)]
pub(super) enum NoSegment {
    /// Nothing was changed.
    Refused(WalRefusal),
    Failed(Error),
}

/// The position in a segment's name; `None` for another file, an error for a name that only looks like one.
pub(super) fn parse_name(name: &str) -> Option<Result<Position, String>> {
    // A name like `etcd.log` is the operator's file, not a misnamed segment.
    if !name.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }

    let (digits, extension) = name.rsplit_once('.')?;
    let naming = Naming::ALL.into_iter().find(|naming| naming.extension() == extension)?;
    let position = digits.parse::<u64>().map(Position).ok().filter(|position| naming.name(*position) == name);
    Some(position.ok_or_else(|| format!("{name} is not the name of a segment")))
}

/// The name of a spare file, from the first position of its previous or next segment.
pub(super) fn spare_name(first: Position) -> String {
    format!("{:0DIGITS$}.{SPARE_EXTENSION}", first.0)
}

/// True for the name of a spare file.
pub(super) fn is_spare_name(name: &str) -> bool {
    let position = name.split_once('.').and_then(|(digits, _)| digits.parse().ok());
    position.is_some_and(|position| spare_name(Position(position)) == name)
}

/// True for a position as the names of segments have it, with any suffix.
pub(super) fn begins_with_position(name: &str) -> bool {
    let digits = name.split_once('.').map_or("", |(digits, _)| digits);
    digits.len() >= DIGITS && digits.bytes().all(|digit| digit.is_ascii_digit())
}

/// Reads and decodes a file's first sector; `None` if the file is shorter.
pub(super) fn read_header(fs: &dyn FileSystem, file: &dyn File, path: &Path) -> Result<Option<HeaderSector>, Error> {
    let mut sector = [0; SECTOR];
    match file.read_at(0, &mut sector) {
        Ok(()) => Ok(Some(Header::decode(&sector))),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
        // An interrupted write can leave a physical sector unreadable.
        Err(error) if fs.sector_bytes(path) > SECTOR_BYTES => {
            Ok(Some(HeaderSector::Corrupt(format!("it cannot be read: {error}"))))
        }
        Err(error) => Err(error_at("reading", path, &error)),
    }
}

impl Header {
    /// `sector_bytes` is the disk's physical sector size.
    pub(super) fn of_new_file(wal: WalId, first: Position, digest: Digest, len: u64, sector_bytes: u64) -> Header {
        Header::new(wal, first, digest, len, Layout::suiting(sector_bytes, Use::FIRST))
    }

    pub(super) fn new(wal: WalId, first: Position, digest: Digest, len: u64, layout: Layout) -> Header {
        Header { wal, first, digest, len, format: FORMAT, layout }
    }

    pub(super) fn encode(&self) -> [u8; SECTOR] {
        let mut bytes = Vec::with_capacity(SECTOR);
        bytes.push(TAG_HEADER);
        bytes.extend_from_slice(&MAGIC);
        let spacing = if self.format == UNSPACED_FORMAT { 0 } else { self.layout.unit.sectors() };
        bytes.extend_from_slice(&self.format.to_le_bytes());
        bytes.extend_from_slice(&spacing.to_le_bytes());
        bytes.extend_from_slice(&self.layout.current_use.number().to_le_bytes());
        bytes.extend_from_slice(&self.wal.0.to_le_bytes());
        bytes.extend_from_slice(&self.first.0.to_le_bytes());
        bytes.extend_from_slice(&self.digest.0);
        bytes.extend_from_slice(&self.len.to_le_bytes());
        let crc = crc32fast::hash(&bytes);
        bytes.extend_from_slice(&crc.to_le_bytes());
        bytes.resize(SECTOR, 0);
        *bytes.first_chunk().expect("it was given that length")
    }

    /// True if `sector` could result from writing only some bytes of this header over zeros.
    pub(super) fn may_have_left(&self, sector: &[u8]) -> bool {
        sector.iter().zip(&self.encode()).all(|(found, written)| *found == 0 || found == written)
    }

    pub(super) fn decode(sector: &[u8]) -> HeaderSector {
        if is_zero(sector) {
            return HeaderSector::Blank;
        }
        decode(sector).unwrap_or_else(|error| HeaderSector::Corrupt(error.to_string()))
    }
}

fn decode(sector: &[u8]) -> Result<HeaderSector, Error> {
    let corrupt = |reason: &str| Ok(HeaderSector::Corrupt(reason.to_owned()));
    let mut rest = Fields::new("a segment's header", sector);
    let covered = rest.take(56)?;
    let crc = rest.le_u32()?;
    let padding = rest.rest();
    let mut rest = Fields::new("a segment's header", covered);
    let tag = rest.u8()?;
    let magic: [u8; 7] = rest.array()?;
    if tag != TAG_HEADER || magic != MAGIC {
        return corrupt("no segment begins here");
    }
    if crc32fast::hash(covered) != crc {
        return corrupt("the header's checksum is wrong");
    }
    let format = rest.le_u16()?;
    if format > FORMAT {
        return Ok(HeaderSector::Newer(format));
    }
    let unit = match (format, rest.le_u16()?) {
        (UNSPACED_FORMAT, 0) => Some(Unit::Sector),
        (FORMAT, spacing) => Unit::of_sectors(spacing),
        _ => None,
    };
    let (Some(unit), Some(current_use), true) = (unit, Use::new(rest.le_u32()?), is_zero(padding)) else {
        return corrupt("the header has an invalid field or padding");
    };
    let layout = Layout { current_use, unit };
    let wal = WalId(rest.le_u64()?);
    let first = Position(rest.le_u64()?);
    Ok(HeaderSector::Valid(Header { wal, first, digest: Digest(rest.array()?), len: rest.le_u64()?, format, layout }))
}

/// Creates and allocates a segment, and makes its header and name durable. A crash leaves either a valid empty segment,
/// or a file with zeros and at most a partial header, which the next start removes.
pub(super) fn create(fs: &dyn FileSystem, dir: &Path, header: Header) -> Result<Segment, NoSegment> {
    make(fs, dir, header, dir.join(Naming::Current.name(header.first)))
}

/// Replaces an empty segment with one of another length. The new file is built under a temporary name, so no header is
/// overwritten and a crash leaves either the old segment or the new one.
pub(super) fn replace(fs: &dyn FileSystem, dir: &Path, header: Header) -> Result<Segment, NoSegment> {
    let path = dir.join(spare_name(header.first));
    let error = |error| failed("replacing", &path, &error);
    if fs.metadata(&path).map_err(error)?.is_some() {
        fs.remove(&path).map_err(error)?;
    }
    let made = make(fs, dir, header, path.clone())?;
    made.take_name(fs, dir)
}

fn make(fs: &dyn FileSystem, dir: &Path, header: Header, path: PathBuf) -> Result<Segment, NoSegment> {
    let file = match fs.open(&path, OpenMode::CreateNew) {
        Ok(file) => file,
        Err(error) if is_refusal(&error) => return Err(refused(&path, &error)),
        Err(error) => return Err(failed("creating", &path, &error)),
    };
    match file.allocate(0, header.len) {
        Ok(()) => {}
        Err(error) if is_refusal(&error) => return give_up(fs, dir, &path).and(Err(refused(&path, &error))),
        Err(error) => return Err(failed("allocating", &path, &error)),
    }
    let segment = Segment { header, path, file, written: FRAMES_AT };
    segment.finish().map_err(NoSegment::Failed)?;
    failpoint!(SegmentName, |error| Err(NoSegment::Failed(error)));
    fs.sync_dir(dir).map_err(|error| failed("fsync of", dir, &error))?;
    Ok(segment)
}

/// Removes an unfinished file. Syncs the directory, so that recovery finds at most one such file, always the newest.
fn give_up(fs: &dyn FileSystem, dir: &Path, path: &Path) -> Result<(), NoSegment> {
    let gone = fs.remove(path).and_then(|()| fs.sync_dir(dir));
    gone.map_err(|error| failed("removing", path, &error))
}

impl Segment {
    /// A segment that is there already.
    pub(super) fn found(header: Header, path: PathBuf, file: Arc<dyn File>) -> Segment {
        Segment { header, path, file, written: header.len }
    }

    /// False if the file has left its name or changed its length. True if that cannot be known.
    pub(super) fn is_in_place(&self) -> bool {
        self.file.len_at(&self.path).ok().is_none_or(|len| len == Some(self.header.len))
    }

    /// False if the header was overwritten. No start can read the frames then. True if that cannot be known.
    pub(super) fn has_header(&self) -> bool {
        let mut sector = [0; SECTOR];
        self.file.read_at(0, &mut sector).is_err() || Header::decode(&sector) == HeaderSector::Valid(self.header)
    }

    /// Renames a complete file to its segment name, replacing any file with that name.
    pub(super) fn take_name(self, fs: &dyn FileSystem, dir: &Path) -> Result<Segment, NoSegment> {
        let path = dir.join(Naming::Current.name(self.header.first));
        let named = fs.rename(&self.path, &path);
        if let Some(error) = named.as_ref().err().filter(|error| is_refusal(error)) {
            return Err(refused(&path, error));
        }
        failpoint!(SegmentName, |error| Err(NoSegment::Failed(error)));
        let named = named.and_then(|()| fs.sync_dir(dir));
        // Reopen the file: direct I/O finds it by the path that it was opened with.
        let opened = named.and_then(|()| fs.open(&path, OpenMode::ReadWrite));
        let file = opened.map_err(|error| failed("naming", &path, &error))?;
        Ok(Segment { path, file, ..self })
    }

    /// Syncs the allocation before writing the header, so a file shorter than its header says must have been truncated.
    fn finish(&self) -> Result<(), Error> {
        self.file.sync().map_err(|error| error_at("fsync of", &self.path, &error))?;
        self.write_header()
    }

    /// Makes an existing header durable; it may have been only in the page cache.
    pub(super) fn confirm_header(&self) -> Result<(), Error> {
        if !self.file.is_on_disk(0, &self.header.encode()) {
            return self.write_header();
        }
        self.file.sync().map_err(|error| error_at("fsync of", &self.path, &error))
    }

    /// Writes the header and makes it durable.
    pub(super) fn write_header(&self) -> Result<(), Error> {
        let mut block = Aligned::default();
        block.fill(BLOCK, |block| {
            block.extend_from_slice(&self.header.encode());
            block.resize(block.len() + BLOCK - SECTOR, 0);
        });
        let written = self.file.write_direct(0, &block).and_then(|()| self.file.sync());
        written.map_err(|error| error_at("writing the header of", &self.path, &error))
    }
}

/// For a step on a file or folder that somebody else may have deleted.
pub(super) fn unless_missing<T: Default>(outcome: io::Result<T>) -> io::Result<T> {
    outcome.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(T::default()) } else { Err(error) })
}

pub(super) fn error_at(doing: &str, path: &Path, error: &io::Error) -> Error {
    Error::io(format!("{doing} {}", path.display()), error)
}

pub(super) fn refused(path: &Path, error: &io::Error) -> NoSegment {
    NoSegment::Refused(WalRefusal::new(RefusedOperation::NewSegment, path, error))
}

fn failed(doing: &str, path: &Path, error: &io::Error) -> NoSegment {
    NoSegment::Failed(error_at(doing, path, error))
}
