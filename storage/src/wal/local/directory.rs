//! What the directory of a WAL tells without the WAL being opened.

use std::path::Path;

use crate::fs::{FileSystem, OpenMode};
use crate::model::types::{Position, WalId};
use crate::wal::local::segment::{self, HeaderSector, Naming};
use crate::wal::local::{LocalWal, recover};

impl LocalWal {
    /// The first position of the newest segment in `dir`.
    pub(crate) fn newest_stored(fs: &dyn FileSystem, dir: &Path) -> Option<Position> {
        recover::list(fs, dir).ok()?.pop().map(|(first, _)| first)
    }

    /// The id in the newest valid header in `dir`.
    pub(crate) fn stored_id(fs: &dyn FileSystem, dir: &Path) -> Option<WalId> {
        recover::list(fs, dir).ok()?.into_iter().rev().find_map(|(_, path)| match header_of(fs, &path)? {
            HeaderSector::Valid(header) => Some(header.wal),
            HeaderSector::Newer(_) | HeaderSector::Blank | HeaderSector::Corrupt(_) => None,
        })
    }

    /// True for a name that looks like a segment's, and that a start would refuse.
    pub(crate) fn refuses_file(name: &str) -> bool {
        segment::parse_name(name).is_some_and(|parsed| parsed.is_err())
    }

    /// True for the name of a segment, a spare or a value file.
    pub fn owns_file(name: &str) -> bool {
        segment::begins_with_position(name)
    }

    /// The current name of the segment that has this name of either kind; `None` for another file.
    pub(crate) fn current_name_of(name: &str) -> Option<String> {
        let first = segment::parse_name(name)?.ok()?;
        Some(Naming::Current.name(first))
    }
}

fn header_of(fs: &dyn FileSystem, path: &Path) -> Option<HeaderSector> {
    let file = fs.open(path, OpenMode::Read).ok()?;
    segment::read_header(fs, file.as_ref(), path).ok()?
}
