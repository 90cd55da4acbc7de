//! What the directory of a WAL tells without the WAL being opened.

use std::io;
use std::path::Path;

use crate::fs::{FileSystem, OpenMode};
use crate::model::types::{Position, WalId};
use crate::wal::local::segment::{self, HeaderSector, Naming, unless_missing};
use crate::wal::local::{LocalWal, recover};

impl LocalWal {
    /// The format of new segments.
    pub(crate) const FORMAT: u16 = segment::FORMAT;

    /// The format of the newest segment in `dir`; `None` if its header cannot be read.
    pub(crate) fn stored_format(fs: &dyn FileSystem, dir: &Path) -> Option<u16> {
        let (_, newest) = recover::list(fs, dir).ok()?.pop()?;
        match header_of(fs, &newest)? {
            HeaderSector::Valid(header) => Some(header.format()),
            HeaderSector::Newer(format) => Some(format),
            HeaderSector::Blank | HeaderSector::Corrupt(_) => None,
        }
    }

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
    #[doc(hidden)]
    pub fn owns_file(name: &str) -> bool {
        segment::begins_with_position(name)
    }

    /// Renames the segments of a closed log durably, and overwrites none. `dir` may be missing.
    pub(crate) fn rename_segments(fs: &dyn FileSystem, dir: &Path, naming: Naming) -> io::Result<()> {
        let names = unless_missing(fs.list(dir))?;
        let mut has_renamed = false;
        for name in &names {
            let Some(Ok(first)) = segment::parse_name(name) else { continue };
            if !names.contains(&naming.name(first)) {
                fs.rename(&dir.join(name), &dir.join(naming.name(first)))?;
                has_renamed = true;
            }
        }
        // An earlier try may have died before its sync, and 0.5.0 would overlook a name that a power cut brings back.
        if has_renamed || naming == Naming::Former { unless_missing(fs.sync_dir(dir)) } else { Ok(()) }
    }
}

fn header_of(fs: &dyn FileSystem, path: &Path) -> Option<HeaderSector> {
    let file = fs.open(path, OpenMode::Read).ok()?;
    segment::read_header(fs, file.as_ref(), path).ok()?
}
