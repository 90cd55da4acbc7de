//! Files that were segments, kept to become segments again.
//!
//! Overwriting used blocks changes no file system metadata, so a sync waits only for the disk. Writing new blocks, even
//! allocated ones, forces a journal commit, which waits for other pending writes such as a flush of the database file.

use std::io;
use std::path::{Path, PathBuf};

use crate::fs::{FileSystem, OpenMode};
use crate::model::error::Error;
use crate::model::types::{Digest, Position, WalId};
use crate::wal::local::refusal::is_refusal;
use crate::wal::local::sectors::{Layout, Use};
use crate::wal::local::segment::{self, Header, HeaderSector, NoSegment, Segment, error_at, unless_missing};

/// A former segment file. Its frames are obsolete, and its blocks stay allocated.
#[derive(Clone, Debug)]
pub(super) struct Spare {
    path: PathBuf,
    pub(super) len: u64,
    /// The file's next use number.
    next: Use,
    /// How far its blocks were written.
    written: u64,
}

/// Turns the oldest segment into a spare file. Returns `None` and does nothing if it cannot be reused. The caller must
/// sync the directory before writing to the file.
pub(super) fn retire(fs: &dyn FileSystem, dir: &Path, segment: &Segment) -> io::Result<Option<Spare>> {
    let Some(next) = segment.header.layout.current_use.next() else { return Ok(None) };
    let path = dir.join(segment::spare_name(segment.header.first));
    // A copy in two passes has the file under both names, and the WAL knows the spare one already.
    if fs.metadata(&path)?.is_some() {
        return Ok(None);
    }

    fs.rename(&segment.path, &path)?;
    Ok(Some(Spare { path, len: segment.header.len, next, written: segment.written }))
}

/// Turns a spare file into a segment. The header is durable before the rename, so a crash leaves a spare file or an
/// empty segment. `None` if somebody has deleted or truncated the file.
pub(super) fn take(
    fs: &dyn FileSystem,
    dir: &Path,
    spare: Spare,
    (wal, first, digest): (WalId, Position, Digest),
) -> Result<Option<Segment>, NoSegment> {
    let Spare { path, len, next, written } = spare;
    let file = unless_missing(fs.open(&path, OpenMode::ReadWrite).map(Some));
    let file = match file {
        Ok(Some(file)) => file,
        Ok(None) => return Ok(None),
        Err(error) if is_refusal(&error) => return Err(segment::refused(&path, &error)),
        Err(error) => return Err(NoSegment::Failed(error_at("opening", &path, &error))),
    };
    if file.len_at(&path).is_ok_and(|found| found != Some(len)) {
        return Spare { path, len, next, written }.remove(fs).map(|()| None).map_err(NoSegment::Failed);
    }

    let header = Header::new(wal, first, digest, len, Layout::suiting(fs.sector_bytes(dir), next));
    let segment = Segment { header, path, file, written };
    segment.write_header().map_err(NoSegment::Failed)?;
    segment.take_name(fs, dir).map(Some)
}

/// Finds the valid spare files of at least `len_min` bytes that an earlier process left. Removes all other spare files.
pub(super) fn find(fs: &dyn FileSystem, dir: &Path, wal: WalId, len_min: u64) -> Result<Vec<Spare>, Error> {
    let mut spares = Vec::new();
    for name in fs.list(dir).map_err(|error| error_at("listing", dir, &error))? {
        if !segment::is_spare_name(&name) {
            continue;
        }
        let path = dir.join(name);
        match known(fs, &path, wal)? {
            Some(spare) if spare.len >= len_min => spares.push(spare),
            _ => fs.remove(&path).map_err(|error| error_at("removing", &path, &error))?,
        }
    }
    Ok(spares)
}

fn known(fs: &dyn FileSystem, path: &Path, wal: WalId) -> Result<Option<Spare>, Error> {
    let file = fs.open(path, OpenMode::Read).map_err(|error| error_at("opening", path, &error))?;
    let len = file.len().map_err(|error| error_at("measuring", path, &error))?;
    let Some(HeaderSector::Valid(header)) = segment::read_header(fs, &*file, path)? else { return Ok(None) };
    let next = header.layout.current_use.next().filter(|_| header.wal == wal && header.len == len);
    Ok(next.map(|next| Spare { path: path.to_owned(), len, next, written: len }))
}

impl Spare {
    /// As `remove`. False if the system refuses that; the file then joins `spares`.
    pub(super) fn remove_or_keep(self, fs: &dyn FileSystem, spares: &mut Vec<Spare>) -> Result<bool, Error> {
        match unless_missing(fs.remove(&self.path)) {
            Err(error) if is_refusal(&error) => {
                spares.push(self);
                Ok(false)
            }
            removed => removed.map(|()| true).map_err(|error| error_at("removing", &self.path, &error)),
        }
    }

    /// Deletes the file to free its blocks.
    pub(super) fn remove(self, fs: &dyn FileSystem) -> Result<(), Error> {
        unless_missing(fs.remove(&self.path)).map_err(|error| error_at("removing", &self.path, &error))
    }
}
