//! Decides between `N.seg` and `N.val`, which only a mixture of two copies of a directory has.
//!
//! A segment becomes a value file after its last frame, so the value file is right, and the segment is an older copy of
//! it. That is checked frame by frame, because the copy of the value file may have been interrupted. Without its value
//! file, such a segment ends before values that the database file points to.
//!
//! A copy in two passes without `rsync --delete` makes such a mixture:
//!
//! - It has every file of the later moment, and leftovers of the earlier one. A single node warns, and removes the
//!   leftovers. A member treats missing frames in its WAL as corruption.
//! - It has `N.seg` beside `N.val`. The start keeps `N.val` if that has every frame of `N.seg`, and is refused
//!   otherwise.
//! - It has an older `N.seg`, but not its later version. The start is refused if large values are missing, and warns
//!   otherwise.
//! - An older copy was laid over a newer directory. The start is refused, unless the WAL continues the database file
//!   with no frame missing.

use std::path::{Path, PathBuf};

use crate::fs::FileSystem;
use crate::model::error::Error;
use crate::model::types::{Digest, Position, WalId};
use crate::wal::local::LocalWal;
use crate::wal::local::read_buffer::ReadBuffer;
use crate::wal::local::recover::{FoundFile, open_segment};
use crate::wal::local::sectors;
use crate::wal::local::segment::{FRAMES_AT, Segment, error_at};
use crate::wal::local::tail::{Tail, classify};
use crate::wal::local::value_files::RETIRED;

/// True if a value file has the segment's number and all of its frames. Errors: `Corrupt` if it lacks some; `Io`.
pub(super) fn is_superseded(fs: &dyn FileSystem, path: &Path, first: Position, wal: WalId) -> Result<bool, Error> {
    let Some(twin) = twin_of(fs, path)? else { return Ok(false) };
    let FoundFile::Segment(values) = open_segment(fs, &twin, first, wal)? else {
        return Err(mixture(&twin, "it has no header"));
    };
    if ReadBuffer::of(&values)?.len < values.header.len {
        return Err(mixture(&twin, "it is cut short"));
    }

    if intact_frames(fs, &twin, first, wal)?.starts_with(&intact_frames(fs, path, first, wal)?) {
        return Ok(true);
    }
    Err(mixture(&twin, &format!("it lacks frames that {} has", path.display())))
}

/// Checks the segments that a start keeps. Errors: `Corrupt`, `Io`.
pub(super) fn check(fs: &dyn FileSystem, segments: &[Segment]) -> Result<(), Error> {
    let Some((newest, older)) = segments.split_last() else { return Ok(()) };
    for segment in older {
        is_superseded(fs, &segment.path, segment.header.first, segment.header.wal)?;
    }

    match twin_of(fs, &newest.path)? {
        Some(twin) => Err(mixture(&twin, "the segments that followed it are missing")),
        None => Ok(()),
    }
}

impl LocalWal {
    /// Refuses an older copy of a segment whose later version is missing. `last_value` has the offset of the last value
    /// in a segment that the database file points to. Errors: `Corrupt`, `Io`.
    pub(crate) fn check_reach(&self, last_value: impl Fn(Position) -> Option<u64>) -> Result<(), Error> {
        let Some((_, older)) = self.segments.split_last() else { return Ok(()) };
        for segment in older {
            if let Some(value) = last_value(segment.header.first)
                && end_of_writing(segment)?.is_some_and(|end| end <= sectors::stretch_of_data(value, 0).0)
            {
                let reason = format!(
                    "it ends before values that the database file points to; unless the disk has lost them, {MIXED_COPIES}"
                );
                return Err(Error::corrupt(segment.path.display().to_string(), reason));
            }
        }
        Ok(())
    }
}

/// The offset behind the last frame, if the segment looks like one that is still being written. `None` for a corrupt
/// one.
fn end_of_writing(segment: &Segment) -> Result<Option<u64>, Error> {
    let mut buffer = ReadBuffer::of(segment)?;
    let mut position = segment.header.first;
    let mut offset = FRAMES_AT;

    while let Ok(frame) = buffer.frame(offset)? {
        position = position.next();
        offset = frame.next;
    }

    let tail = classify(&mut buffer, offset, segment.header.wal, position)?;
    let is_corrupt = buffer.len < segment.header.len || matches!(tail, Tail::Corrupt { .. });
    Ok((!is_corrupt).then_some(offset))
}

fn twin_of(fs: &dyn FileSystem, segment: &Path) -> Result<Option<PathBuf>, Error> {
    let twin = segment.with_extension(RETIRED);
    let found = fs.metadata(&twin).map_err(|error| error_at("looking for", &twin, &error))?;
    Ok(found.is_some().then_some(twin))
}

/// The digest of each frame before the first corruption.
fn intact_frames(fs: &dyn FileSystem, path: &Path, first: Position, wal: WalId) -> Result<Vec<Digest>, Error> {
    let FoundFile::Segment(segment) = open_segment(fs, path, first, wal)? else { return Ok(Vec::new()) };
    let mut buffer = ReadBuffer::of(&segment)?;
    let mut digests = Vec::new();
    let mut offset = FRAMES_AT;

    while let Ok(frame) = buffer.frame(offset)? {
        digests.push(segment.header.digest.chain(&frame.bytes));
        offset = frame.next;
    }
    Ok(digests)
}

fn mixture(file: &Path, finding: &str) -> Error {
    Error::corrupt(file.display().to_string(), format!("{finding}; {MIXED_COPIES}"))
}

pub(crate) const MIXED_COPIES: &str =
    "the directory seems to mix two copies: copy it again into an empty directory, or with `rsync --checksum --delete`";
