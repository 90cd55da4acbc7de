//! Classifies the bytes after the last good frame as clean, a torn frame, or corruption.

use std::ops::Range;

use crate::model::error::Error;
use crate::model::types::{Position, WalId};
use crate::wal::frame::{LARGE_FRAME_LEN_MAX, MAX_FRAME_LEN};
use crate::wal::local::read_buffer::ReadBuffer;
use crate::wal::local::sectors::{BLOCK_BYTES, SECTOR, SECTOR_BYTES, SectorKind};
use crate::wal::local::segment::{AHEAD, FRAMES_AT};

/// How the newest segment ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Tail {
    /// Nothing was written after the last good frame.
    Clean,
    /// An interrupted write of a frame, with the byte range that it touched.
    Torn(Range<u64>),
    /// A power cut cannot have left this.
    Corrupt {
        /// The offset of the corruption.
        offset: u64,
        /// Why a power cut cannot explain it.
        reason: String,
    },
}

/// Classifies the bytes at `offset`, where the frame at `position` is expected but no valid frame was found.
///
/// A frame is written only after the previous one was synced. So a power cut affects one frame: each of its sectors is
/// old or new, and nothing follows it. An acknowledged frame has all its sectors, and none can be mistaken for an old
/// one. A frame is therefore torn if a sector is missing, the written sectors could belong to it, and nothing follows
/// it.
///
/// A 4096-byte physical sector may be destroyed while it is written; it then counts as missing. Corruption across all
/// 4096 bytes looks the same. Corruption of a bit, a byte or one 512-byte sector does not.
pub(super) fn classify(buffer: &mut ReadBuffer, offset: u64, wal: WalId, position: Position) -> Result<Tail, Error> {
    let layout = buffer.layout;
    let Some(sector) = buffer.get(offset, SECTOR)? else { return Ok(Tail::Clean) };
    let kind = layout.kind(sector);
    let longest = if offset == FRAMES_AT { LARGE_FRAME_LEN_MAX } else { MAX_FRAME_LEN };
    let reach = match kind {
        SectorKind::Corrupt if buffer.is_lost(offset)? => offset + layout.stretch(longest) as u64,
        SectorKind::Blank => offset + layout.stretch(longest) as u64,
        SectorKind::First => match reach(buffer, offset, wal, position)? {
            Ok(reach) => reach,
            Err(reason) => return Ok(Tail::Corrupt { offset, reason }),
        },
        SectorKind::Next | SectorKind::Corrupt => return Ok(corrupt(offset, "no frame begins here")),
    };
    scan(buffer, offset, reach)
}

/// The offset at which the frame would end. Its first sector was written and contains the whole header, so the header
/// must be valid.
fn reach(buffer: &mut ReadBuffer, offset: u64, wal: WalId, position: Position) -> Result<Result<u64, String>, Error> {
    let head = match buffer.head(offset)? {
        Ok(head) => head,
        Err(reason) => return Ok(Err(reason)),
    };
    let reach = offset + buffer.layout.filled(head.len) as u64;
    Ok(if head.wal != wal || head.position != position {
        Err(format!("a frame of log {} at position {}, expected {wal} and {position}", head.wal, head.position))
    } else if reach > buffer.len {
        Err(format!("a frame of {} bytes does not fit into the segment", head.len))
    } else {
        Ok(reach)
    })
}

fn scan(buffer: &mut ReadBuffer, offset: u64, reach: u64) -> Result<Tail, Error> {
    let layout = buffer.layout;
    let mut missing = false;
    let mut touched = offset;
    let mut at = offset;
    // The frame was written together with its padding and the zeros behind it.
    let written = reach.next_multiple_of(AHEAD);
    while let Some(sector) = buffer.get(at, SECTOR)? {
        let kind = layout.kind(sector);
        if kind == SectorKind::Corrupt && at < written && buffer.is_lost(at)? {
            missing |= at < reach;
            at += BLOCK_BYTES;
            touched = at;
            continue;
        }
        let allowed = match kind {
            SectorKind::Blank => true,
            SectorKind::First => at == offset,
            SectorKind::Next => at < reach,
            SectorKind::Corrupt => false,
        };
        if !allowed {
            return intruder(buffer, offset, at);
        }
        missing |= kind == SectorKind::Blank && at < reach;
        at += SECTOR_BYTES;
        if kind != SectorKind::Blank {
            touched = at;
        }
    }
    Ok(match (touched == offset, missing) {
        (true, _) => Tail::Clean,
        (false, true) => Tail::Torn(offset..touched.next_multiple_of(layout.unit_bytes() as u64)),
        (false, false) => {
            corrupt(offset, "every sector of the frame was written, but it does not hold what was written")
        }
    })
}

/// Describes data at `at` that a torn frame cannot explain.
fn intruder(buffer: &mut ReadBuffer, offset: u64, at: u64) -> Result<Tail, Error> {
    let found = match buffer.head(at)? {
        Ok(head) => format!("the frame at position {} follows at offset {at}", head.position),
        Err(_) => format!("what follows at offset {at} is not of the frame's"),
    };
    Ok(corrupt(offset, &format!("no good frame, but {found}")))
}

fn corrupt(offset: u64, reason: &str) -> Tail {
    Tail::Corrupt { offset, reason: reason.to_owned() }
}
