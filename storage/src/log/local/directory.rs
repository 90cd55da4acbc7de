//! What the directory of a log tells without the log being opened.

use std::path::Path;

use crate::fs::{FileSystem, OpenMode};
use crate::log::local::segment::{self, HeaderSector};
use crate::log::local::{LocalLog, recover};

impl LocalLog {
    /// The format of new segments.
    pub(crate) const FORMAT: u16 = segment::FORMAT;

    /// The format of the newest segment in `dir`; `None` if its header cannot be read.
    pub(crate) fn stored_format(fs: &dyn FileSystem, dir: &Path) -> Option<u16> {
        let newest = *recover::list(fs, dir).ok()?.last()?;
        let path = dir.join(segment::name(newest));
        let file = fs.open(&path, OpenMode::Read).ok()?;
        match segment::read_header(fs, file.as_ref(), &path).ok()?? {
            HeaderSector::Valid(header) => Some(header.format()),
            HeaderSector::Newer(format) => Some(format),
            HeaderSector::Blank | HeaderSector::Damaged(_) => None,
        }
    }

    /// True for the name of a segment, a spare or a value file.
    pub(crate) fn owns_file(name: &str) -> bool {
        segment::begins_with_position(name)
    }
}
