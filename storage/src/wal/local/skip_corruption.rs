//! Opens a WAL past corruption in frames that the database file already contains.
//!
//! Frames up to the position of the database file are no longer needed, but all later frames are. The offset of the
//! first needed frame must be certain, or acknowledged data could be mistaken for the end of the WAL. The offset comes
//! from the intact header of either that frame or the one before it. Client data can never be mistaken for a frame's
//! first sector.

use std::path::{Path, PathBuf};

use crate::fs::{FileSystem, OpenMode};
use crate::model::error::Error;
use crate::model::types::{Digest, Position, WalId};
use crate::wal::local::read_buffer::ReadBuffer;
use crate::wal::local::recover::{FoundFile, RecoveryPlan, WalWalk, file_location, list, open_segment};
use crate::wal::local::sectors::{Layout, SECTOR, SECTOR_BYTES, SectorKind, Use};
use crate::wal::local::segment::{self, FRAMES_AT, Header, HeaderSector, Segment, error_at};
use crate::wal::local::tail::Tail;
use crate::wal::local::twins;

/// The position up to which the database file contains the WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// The last frame that is in the database file.
    pub position: Position,
    /// The chain's value after that frame.
    pub digest: Digest,
}

/// The start of the usable part of a WAL with corrupt older frames.
#[derive(Clone, Copy, Debug)]
pub(super) struct Begin {
    pub(super) first: Position,
    pub(super) digest: Digest,
    /// The segment and offset at which frame `first` is expected. The frame may instead start the next segment.
    pub(super) segment: Position,
    pub(super) offset: u64,
}

/// The part of the WAL after the position of the database file.
pub(super) struct Behind {
    /// The recovery plan for the intact frames.
    pub(super) plan: RecoveryPlan,
    pub(super) begin: Begin,
    /// The corruption after those frames, if any.
    pub(super) stop: Option<Error>,
}

/// Inspects the WAL after `held`; changes nothing. `damage` is the error from inspecting the whole WAL. Errors:
/// `Corrupt` if the WAL starts too late to continue `held`; `Io`, `WalMismatch`.
pub(super) fn inspect(fs: &dyn FileSystem, dir: &Path, wal: WalId, held: Held, damage: Error) -> Result<Behind, Error> {
    let names = list(fs, dir)?;
    let next = held.position.next();
    let Some(older) = names.partition_point(|(first, _)| *first <= next).checked_sub(1) else { return Err(damage) };
    let mut segments = Vec::new();
    let mut superseded = Vec::new();
    for (first, path) in names.iter().take(older) {
        // `twins::check` meets an error again, and a salvage can go on.
        if twins::is_superseded(fs, path, *first, wal) == Ok(true) {
            superseded.push(path.clone());
        } else {
            segments.push(old_segment(fs, path, *first, wal)?);
        }
    }

    let (needed, unfinished, unreadable) = needed(fs, wal, names.get(older..).unwrap_or_default())?;
    let mut walk = WalWalk::new(wal, next, held.digest);
    let mut begin = Begin { first: next, digest: held.digest, segment: next, offset: FRAMES_AT };
    let mut tail = Tail::Clean;
    let mut stop = None;
    let nexts = needed.iter().skip(1).map(Some).chain([None]);
    for (number, (segment, after)) in needed.iter().zip(nexts).enumerate() {
        let walked = match number {
            0 => from_footing(&mut walk, &mut begin, segment, after),
            _ => walk.segment(segment, after),
        };
        match walked {
            Ok(found) => tail = found,
            Err(error @ Error::Corrupt { .. }) => {
                stop = Some(error);
                break;
            }
            Err(error) => return Err(error),
        }
    }
    let cut = if let Tail::Torn(range) = tail { Some(range) } else { None };
    stop = stop.or(unreadable);
    if let (Some(path), None) = (&unfinished, &stop) {
        stop = walk.unfinished(fs, path, cut.is_some()).err();
    }
    segments.extend(needed);
    stop = stop.or_else(|| twins::check(fs, &segments).err());
    let mut plan = walk.plan(segments, cut, unfinished);
    plan.recovery.damage.push(match damage {
        Error::Corrupt { place, .. }
            if superseded.iter().any(|path| place.starts_with(&path.display().to_string())) =>
        {
            Error::corrupt(
                place,
                "it is an older copy of a value file; a start removes it, so try that before any restore",
            )
        }
        damage => damage,
    });
    plan.remove.extend(superseded);
    Ok(Behind { plan, begin, stop })
}

/// Returns the segments with frames that the database file lacks, the newest file if it has no header yet, and the
/// error of a segment that cannot be opened.
#[expect(clippy::type_complexity, reason = "three things that one walk over names finds")]
fn needed(
    fs: &dyn FileSystem,
    wal: WalId,
    names: &[(Position, PathBuf)],
) -> Result<(Vec<Segment>, Option<PathBuf>, Option<Error>), Error> {
    let mut segments = Vec::new();
    for file in names {
        let (first, path) = file.clone();
        match open_segment(fs, &path, first, wal) {
            Ok(FoundFile::Segment(segment)) => segments.push(segment),
            Ok(_) if Some(file) == names.last() && !segments.is_empty() => return Ok((segments, Some(path), None)),
            Ok(FoundFile::Blank) => {
                return Ok((segments, None, Some(Error::corrupt(file_location(&path, 0), "no header"))));
            }
            Ok(FoundFile::Corrupt(reason)) => {
                return Ok((segments, None, Some(Error::corrupt(file_location(&path, 0), reason))));
            }
            Err(error @ Error::Corrupt { .. }) => return Ok((segments, None, Some(error))),
            Err(error) => return Err(error),
        }
    }
    Ok((segments, None, None))
}

fn from_footing(
    walk: &mut WalWalk,
    begin: &mut Begin,
    segment: &Segment,
    after: Option<&Segment>,
) -> Result<Tail, Error> {
    let mut buffer = WalWalk::whole(segment)?;
    begin.segment = segment.header.first;
    begin.offset = footing(&mut buffer, segment, walk.wal, begin.first)?;
    walk.offset = begin.offset;
    walk.rest(segment, after, buffer)
}

/// Opens a segment that contains no needed frame, so that a later trim removes it.
fn old_segment(fs: &dyn FileSystem, path: &Path, first: Position, wal: WalId) -> Result<Segment, Error> {
    let file = fs.open(path, OpenMode::ReadWrite).map_err(|error| error_at("opening", path, &error))?;
    let len = file.len().map_err(|error| error_at("measuring", path, &error))?;
    let header = match segment::read_header(fs, &*file, path)? {
        Some(HeaderSector::Valid(header)) if header.wal == wal && header.first == first => header,
        // The use number of its sectors is unknown, so the file must never be reused.
        _ => Header::new(wal, first, Digest::default(), len, Layout::suiting(SECTOR_BYTES, Use::LAST)),
    };
    Ok(Segment::found(header, path.to_owned(), file))
}

/// Where the frame at `wanted` begins, or is to begin.
///
/// Examines every sector, even inside frames of known length: a misplaced header gives a wrong end, and the wanted
/// frame may start before that end.
fn footing(buffer: &mut ReadBuffer, segment: &Segment, wal: WalId, wanted: Position) -> Result<u64, Error> {
    let layout = segment.header.layout;
    let mut at = FRAMES_AT;
    // The position and offset of the next frame, according to the last intact header.
    let mut next = (segment.header.first, FRAMES_AT);
    while next != (wanted, at) {
        let Some(sector) = buffer.get(at, SECTOR)? else {
            let reason = format!("no intact frame says where position {wanted} begins, which is not in base");
            return Err(Error::corrupt(file_location(&segment.path, next.1), reason));
        };
        if layout.kind(sector) == SectorKind::First
            && let Ok(head) = buffer.head(at)?
            && head.wal == wal
            && head.position >= next.0
        {
            if head.position >= wanted {
                // If this is a later frame, the walk from here reports the missing frames.
                return Ok(at);
            }
            // The header gives the length even if the content is corrupt.
            next = (head.position.next(), at + layout.stretch(head.len) as u64);
        }
        at += SECTOR_BYTES;
    }
    Ok(at)
}
