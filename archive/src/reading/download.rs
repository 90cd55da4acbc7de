//! Downloads and checks all that a restore needs, before its directory is touched.
//!
//! The temporary files have no name, so not even a kill leaves decrypted data behind.

use std::fs::{File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use storage::SnapshotFile;
use storage::fs::{File as _, FileSystem, RealFs};
use tempfile::TempDir;

use super::chain::Chain;
use super::choice::{Moment, RestoreRequest, Route};
use super::packed::{PackedFile, PackedWriter};
use super::prefetch::PieceDownloads;
use crate::bucket::{Bucket, LinePart};
use crate::catalog::{Catalog, LineObjects, StoredObject};
use crate::error::ArchiveError;
use crate::format::envelope;
use crate::format::incremental::Piece;
use crate::format::keys::Identities;
use crate::format::name::ObjectName;
use crate::format::point::Point;
use crate::format::timeline::LineId;

const BUFFER_BYTES: usize = 256 << 10;

/// How far a long call has come.
#[derive(Clone, Copy, Debug)]
pub enum Progress<'a> {
    /// The download of a full and its pieces begins.
    Begins {
        /// The full.
        full: &'a ObjectName,
        /// The size of the full and the pieces.
        bytes: u64,
    },
    /// So many bytes more have arrived.
    Downloaded(u64),
    /// One more version is imported.
    Imported,
}

/// The means to read a backup.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    /// The bucket.
    pub bucket: &'a Bucket,
    /// The private keys.
    pub identities: &'a Identities,
    /// An existing directory for temporary files.
    pub scratch: &'a Path,
}

/// A checked full, and the changes from there to a moment.
#[derive(Debug)]
pub struct Download {
    /// The line.
    pub line: LineId,
    /// What the user should know: damage that was passed by, or an earlier end than was asked for.
    pub notes: Vec<String>,
    /// True if the line goes on after the last moment that was asked for.
    pub has_later: bool,
    pub(super) snapshot: SnapshotFile,
    pub(super) chain: Chain,
    /// The joined pieces, one after the other, and the length of each.
    spool: PackedFile,
    spooled_lens: Vec<usize>,
}

/// The objects that a restore will read.
#[derive(Debug)]
pub struct RestorePlan {
    choice: RestoreRequest,
    line: LineObjects,
    /// The size of the full and its pieces. The temporary files take about as much.
    pub bytes: u64,
    /// The size of the full.
    pub full_bytes: u64,
}

impl RestorePlan {
    /// Chooses the line, and lists the part of it that has the moment. Errors: `Refused` if the backup lacks the moment;
    /// `Bucket`.
    pub fn of(bucket: &Bucket, catalog: &Catalog, choice: &RestoreRequest) -> Result<RestorePlan, ArchiveError> {
        let outline = choice.choose_line(catalog)?;
        let line =
            if catalog.is_complete { outline.clone() } else { bucket.objects_of(outline, choice.part_of(outline))? };

        let route = choice.route(catalog, &line)?;
        let full = *route.fulls.first().expect("a route has a full");
        let bytes = route.bytes_from(&full);
        Ok(RestorePlan { choice: *choice, line, bytes, full_bytes: full.bytes })
    }
}

/// A download whose pieces are still being joined.
struct Joining<'a> {
    notes: Vec<String>,
    snapshot: SnapshotFile,
    chain: Chain,
    spool: PackedWriter,
    spooled_lens: Vec<usize>,
    is_wanted: &'a dyn Fn(&[u8]) -> bool,
}

impl Joining<'_> {
    fn spool(&mut self, mut piece: Piece) -> io::Result<()> {
        piece.changes.retain(|change| (self.is_wanted)(&change.key));
        let start = self.spool.len();
        piece.encode(&mut self.spool)?;
        self.spooled_lens.push(usize::try_from(self.spool.len() - start).map_err(io::Error::other)?);
        Ok(())
    }
}

impl Download {
    /// The last revision, and a time at which the store had reached it.
    pub fn end(&self) -> Point {
        self.chain.end
    }

    pub(super) fn each_piece(
        &self,
        mut take: impl FnMut(Piece) -> Result<(), ArchiveError>,
    ) -> Result<(), ArchiveError> {
        let failure = |error| ArchiveError::local("reading a temporary file", &error);
        let mut offset = 0;
        for len in &self.spooled_lens {
            let mut bytes = vec![0; *len];
            self.spool.read_at(offset, &mut bytes).map_err(failure)?;
            offset += *len as u64;
            take(Piece::decode_selection(bytes.into()).map_err(|why| failure(io::Error::other(why)))?)?;
        }
        Ok(())
    }
}

impl Reader<'_> {
    /// Keeps the later changes of those keys only that `is_wanted` accepts.
    /// Errors: `Refused` if `scratch` lacks space; `Damaged`, `WrongIdentity`, `Bucket`, `Storage`.
    pub fn download_planned(
        &self,
        catalog: &Catalog,
        plan: &RestorePlan,
        is_wanted: &dyn Fn(&[u8]) -> bool,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Download, ArchiveError> {
        let choice = &plan.choice;
        let route = choice.route(catalog, &plan.line)?;
        self.check_space(plan.full_bytes)?;
        let (mut joining, passed_by) = self.first_sound_full(&route, is_wanted, progress)?;

        let mut damage = self.join_pieces(&mut joining, &route, progress)?;
        if damage.is_some() && joining.chain.end < route.span.first {
            // The fallback lies before a hole, so the full after the hole is the cause.
            damage = passed_by.or(damage);
        }
        if damage.is_none() && route.is_open_ended {
            damage = self.judge_stray_pieces(&mut joining, &route)?;
        }
        match damage {
            Some(error) if !choice.until_damage => return Err(error),
            Some(error) => joining.notes.push(format!("{error}; the state is that of {}", joining.chain.end)),
            None if choice.later.is_none() => self.note_later_users(&mut joining, catalog, route.line.id),
            None => {}
        }

        let Joining { notes, snapshot, chain, spool, spooled_lens, .. } = joining;
        let spool = spool.finish().map_err(|error| self.scratch_failure(&error))?;
        let has_later = route.goal != Moment::Newest;
        Ok(Download { line: route.line.id, notes, has_later, snapshot, chain, spool, spooled_lens })
    }

    fn check_space(&self, bytes: u64) -> Result<(), ArchiveError> {
        match RealFs.volume(self.scratch).map_err(|error| self.scratch_failure(&error))?.free {
            free if free < bytes => Err(ArchiveError::Refused(format!(
                "the full snapshot needs {bytes} bytes of temporary space, and {} has {free} bytes free; \
                 set TMPDIR to a larger volume",
                self.scratch.display()
            ))),
            _ => Ok(()),
        }
    }

    /// Also returns the error of the best full, if another one stands in for it.
    fn first_sound_full<'a>(
        &self,
        route: &Route<'_>,
        is_wanted: &'a dyn Fn(&[u8]) -> bool,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<(Joining<'a>, Option<ArchiveError>), ArchiveError> {
        let mut notes = route.notes.clone();
        let mut first_error = None;
        for full in &route.fulls {
            progress(Progress::Begins { full: &full.name, bytes: route.bytes_from(full) });
            match self.full(&full.name, progress) {
                Ok(snapshot) => {
                    let chain = Chain::of_full(&full.name, &snapshot);
                    let spool = PackedWriter::new(self.temporary_file()?);
                    return Ok((
                        Joining { notes, snapshot, chain, spool, spooled_lens: Vec::new(), is_wanted },
                        first_error,
                    ));
                }
                Err(error) if error.concerns_one_object() || matches!(error, ArchiveError::Bucket(_)) => {
                    notes.push(format!("{error}; an earlier full stands in for it"));
                    first_error.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        Err(first_error.expect("a route has a full"))
    }

    /// Downloads a full, and checks all of it.
    pub(super) fn full(
        &self,
        name: &ObjectName,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<SnapshotFile, ArchiveError> {
        let (counted, arrived) = std::sync::mpsc::channel();
        let input = Box::new(CountedInput { input: self.bucket.get(name)?, counted });
        let mut contents = envelope::open(name, input, self.identities)?;
        let mut file = PackedWriter::new(self.temporary_file()?);
        let mut buffer = vec![0; BUFFER_BYTES];
        while let len @ 1.. = contents.read(&mut buffer).map_err(|error| ArchiveError::of_reading(name, error))? {
            file.write_all(buffer.split_at(len).0).map_err(|error| self.scratch_failure(&error))?;
            progress(Progress::Downloaded(arrived.try_iter().sum()));
        }
        let file = file.finish().map_err(|error| self.scratch_failure(&error))?;
        let snapshot = SnapshotFile::of_file(Arc::new(file)).map_err(|error| match error {
            storage::Error::Corrupt { reason, .. } => ArchiveError::damaged(name, reason),
            other => other.into(),
        })?;
        if snapshot.info().revision != name.end.revision {
            return Err(ArchiveError::damaged(name, format!("it has revision {}", snapshot.info().revision)));
        }
        Ok(snapshot)
    }

    /// Returns the damage that keeps the chain from the goal, if there is any.
    fn join_pieces(
        &self,
        joining: &mut Joining<'_>,
        route: &Route<'_>,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Option<ArchiveError>, ArchiveError> {
        let mut failed: Option<(ObjectName, ArchiveError)> = None;
        route.check_one_past(joining.chain.end)?;
        for (StoredObject { name, bytes }, piece) in self.pieces(route.pieces_after(joining.chain.end)) {
            progress(Progress::Downloaded(bytes));
            if !name.continues(joining.chain.end) {
                continue;
            }
            let is_fork = piece.as_ref().is_ok_and(|piece| !joining.chain.has_past_of(piece));
            match piece.and_then(|mut piece| joining.chain.join(&name, &mut piece, route.goal).map(|()| piece)) {
                Ok(piece) => {
                    joining.spool(piece).map_err(|error| self.scratch_failure(&error))?;
                    if !route.goal.includes(name.end) || route.goal == Moment::Revision(name.end.revision) {
                        return Ok(None);
                    }
                    // Pieces of two writers may overlap.
                    failed.take_if(|(failed, _)| failed.end.revision <= name.end.revision);
                }
                // After a fork, the pieces that were joined may be of either store, so none of them can be trusted.
                Err(error) if is_fork || !error.concerns_one_object() => return Err(error),
                Err(error) if name.has_no_revisions() => return Ok(Some(error)),
                Err(error) => drop(failed.get_or_insert((name, error))),
            }
        }

        let chain = &joining.chain;
        let is_reached = route.goal == Moment::Revision(chain.end.revision)
            || chain.end.revision >= route.span.last.revision
            || route.goal == Moment::Time(chain.end.time_ms);
        Ok((!is_reached).then(|| failed.map_or_else(|| route.gap_after(chain.end), |(_, error)| error)))
    }

    /// Tells a piece that was lost from one whose upload the server's end has cut off.
    fn judge_stray_pieces(
        &self,
        joining: &mut Joining<'_>,
        route: &Route<'_>,
    ) -> Result<Option<ArchiveError>, ArchiveError> {
        let Some((_, newest)) = self.pieces(route.line.stray_pieces().next_back()).next() else { return Ok(None) };
        let end = joining.chain.end;
        match newest {
            Ok(piece) if piece.confirmed <= end.revision => {
                joining.notes.push(format!("the uploads after {end} did not all finish"));
                Ok(None)
            }
            Err(error) if !error.concerns_one_object() => Err(error),
            _ => Ok(Some(route.gap_after(end))),
        }
    }

    fn note_later_users(&self, joining: &mut Joining<'_>, catalog: &Catalog, line: LineId) {
        let Some(outline) = catalog.line(line) else { return };
        // An outline lacks the piece that leads to its newest full.
        let last_fulls = LinePart { first: outline.fulls().nth_back(1).copied(), last: None };
        let ends_in_full =
            outline.objects.last().is_some_and(|last| last.name.is_full() && last.name.end > joining.chain.end);
        let listed = ends_in_full.then(|| self.bucket.objects_of(outline, last_fulls).ok()).flatten();

        let newest = listed.as_ref().unwrap_or(outline).pieces().next_back();
        let later = newest.filter(|piece| piece.name.end > joining.chain.end);
        let tables = self.pieces(later).next().and_then(|(_, piece)| piece.ok()?.tables);
        if tables.is_some_and(|tables| tables.compare_access(&joining.chain.access).is_gt()) {
            joining.notes.push("users or roles changed after this moment; the earlier ones are restored".to_owned());
        }
    }

    pub(super) fn pieces<'o>(&self, pieces: impl IntoIterator<Item = &'o StoredObject>) -> PieceDownloads<'_> {
        PieceDownloads::new(self.bucket, self.identities, pieces.into_iter().copied().collect())
    }

    /// A directory in `scratch` that only this user can enter. Errors: `Refused`.
    pub fn temporary_directory(&self) -> Result<TempDir, ArchiveError> {
        let mut builder = tempfile::Builder::new();
        builder.prefix("sternpost-").permissions(Permissions::from_mode(0o700));
        builder.tempdir_in(self.scratch).map_err(|error| self.scratch_failure(&error))
    }

    fn temporary_file(&self) -> Result<File, ArchiveError> {
        tempfile::tempfile_in(self.scratch).map_err(|error| self.scratch_failure(&error))
    }

    fn scratch_failure(&self, error: &io::Error) -> ArchiveError {
        ArchiveError::Refused(format!("cannot write a temporary file in {}: {error}", self.scratch.display()))
    }
}

impl Route<'_> {
    /// The size of a full and of the pieces from there to the goal.
    fn bytes_from(&self, full: &StoredObject) -> u64 {
        self.pieces_after(full.name.end).iter().fold(full.bytes, |sum, piece| sum.saturating_add(piece.bytes))
    }

    /// Errors: `Damaged` if the names show two tags for a revision from `start` to the goal.
    fn check_one_past(&self, start: Point) -> Result<(), ArchiveError> {
        let names: Vec<_> = self.line.objects.iter().map(|object| object.name).collect();
        for of_one_revision in names.chunk_by(|one, next| one.end.revision == next.end.revision) {
            let Some((first, others)) = of_one_revision.split_first() else { continue };
            let is_read = first.end.revision >= start.revision && self.goal.includes(first.end);
            if let Some(other) = others.iter().find(|other| is_read && other.tag != first.tag) {
                let object = format!("{other}, unlike {first},");
                return Err(ArchiveError::forked(object, first.end.revision));
            }
        }
        Ok(())
    }

    /// The pieces from a point to the goal. Of those that end after the goal, the first few may have a part of it.
    fn pieces_after(&self, point: Point) -> Vec<&StoredObject> {
        let mut pieces: Vec<_> =
            self.line.pieces().filter(|piece| point < piece.name.end && piece.name.end <= self.span.last).collect();
        if let Moment::Revision(goal) = self.goal {
            pieces.retain(|piece| piece.name.first_revision() <= goal);
        }
        if let Some(first_beyond) = pieces.iter().find(|piece| !self.goal.includes(piece.name.end)) {
            let last = first_beyond.name.end;
            pieces.retain(|piece| piece.name.end <= last || piece.name.first_revision() <= last.revision);
        }
        pieces
    }

    fn gap_after(&self, end: Point) -> ArchiveError {
        let later = self.line.objects.iter().map(|object| object.name).filter(|name| name.end.revision > end.revision);
        let last_missing =
            later.map(|name| if name.is_full() { name.end.revision.0 } else { name.first_revision().0 - 1 });
        let from = end.revision.next();
        let to = last_missing.min().unwrap_or(0).max(from.0);
        ArchiveError::damaged(
            format!("the line {}", self.line.id),
            format!("the piece with the revisions {from} to {to} is missing"),
        )
    }
}

/// Reports the bytes that pass it.
struct CountedInput {
    input: Box<dyn Read + Send>,
    counted: std::sync::mpsc::Sender<u64>,
}

impl Read for CountedInput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.input.read(buffer).inspect(|len| _ = self.counted.send(*len as u64))
    }
}
