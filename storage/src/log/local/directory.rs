//! What the directory of a log tells without the log being opened.

use std::path::Path;

use crate::api::types::{LogId, Position};
use crate::fs::{FileSystem, OpenMode};
use crate::log::local::segment::{self, HeaderSector};
use crate::log::local::{LocalLog, recover};

impl LocalLog {
    /// The format of new segments.
    pub(crate) const FORMAT: u16 = segment::FORMAT;

    /// The format of the newest segment in `dir`; `None` if its header cannot be read.
    pub(crate) fn stored_format(fs: &dyn FileSystem, dir: &Path) -> Option<u16> {
        let newest = *recover::list(fs, dir).ok()?.last()?;
        match header_of(fs, dir, newest)? {
            HeaderSector::Valid(header) => Some(header.format()),
            HeaderSector::Newer(format) => Some(format),
            HeaderSector::Blank | HeaderSector::Damaged(_) => None,
        }
    }

    /// True if a newer release wrote one of the segments in `dir`.
    pub(crate) fn has_newer_format(fs: &dyn FileSystem, dir: &Path) -> bool {
        let is_newer = |first| matches!(header_of(fs, dir, first), Some(HeaderSector::Newer(_)));
        recover::list(fs, dir).is_ok_and(|firsts| firsts.into_iter().any(is_newer))
    }

    /// The id in the newest valid header in `dir`.
    pub(crate) fn stored_id(fs: &dyn FileSystem, dir: &Path) -> Option<LogId> {
        recover::list(fs, dir).ok()?.into_iter().rev().find_map(|first| match header_of(fs, dir, first)? {
            HeaderSector::Valid(header) => Some(header.log),
            HeaderSector::Newer(_) | HeaderSector::Blank | HeaderSector::Damaged(_) => None,
        })
    }

    /// True for a name that looks like a segment's, and that a start would refuse.
    pub(crate) fn refuses_file(name: &str) -> bool {
        segment::parse_name(name).is_some_and(|parsed| parsed.is_err())
    }

    /// True for the name of a segment, a spare or a value file.
    pub(crate) fn owns_file(name: &str) -> bool {
        segment::begins_with_position(name)
    }
}

fn header_of(fs: &dyn FileSystem, dir: &Path, first: Position) -> Option<HeaderSector> {
    let path = dir.join(segment::name(first));
    let file = fs.open(&path, OpenMode::Read).ok()?;
    segment::read_header(fs, file.as_ref(), &path).ok()?
}
