//! Downloads and checks all that a restore needs, before its directory is touched.
//!
//! The temporary files have no name, so not even a kill leaves decrypted data behind.

use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use storage::SnapshotFile;
use storage::fs::{File as _, FileSystem, RealFs};

use super::chain::Chain;
use super::choice::{Moment, RestoreRequest, Route};
use super::packed::{PackedFile, PackedWriter, Packing};
use super::prefetch::IncrementalDownloads;
use crate::bucket::{Bucket, TimelinePart};
use crate::catalog::{Catalog, StoredObject, TimelineObjects};
use crate::error::BackupError;
use crate::format::envelope;
use crate::format::incremental::Incremental;
use crate::format::keys::Identities;
use crate::format::name::ObjectName;
use crate::format::point::Point;
use crate::format::timeline::TimelineId;

const BUFFER_BYTES: usize = 256 << 10;
/// The next step if `scratch` does not do.
const SCRATCH_ADVICE: &str = "name another volume with TMPDIR, or with --temp-dir of `backup restore`";

/// How far a long call has come.
#[derive(Clone, Copy, Debug)]
pub enum Progress<'a> {
    /// The download of a full snapshot and its incrementals begins.
    Begins {
        /// The full snapshot.
        full: &'a ObjectName,
        /// The size of the full snapshot and the incrementals.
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

/// A checked full snapshot, and the changes from there to a moment.
#[derive(Debug)]
pub struct Download {
    /// The timeline.
    pub timeline: TimelineId,
    /// What the user should know: corruption that the restore has bypassed, or an earlier end than was asked for.
    pub notes: Vec<String>,
    /// True if the timeline continues after the last moment that was asked for.
    pub has_later: bool,
    pub(super) snapshot: SnapshotFile,
    pub(super) chain: Chain,
    /// The joined incrementals, one after the other, and the length of each.
    spool: PackedFile,
    spooled_lens: Vec<usize>,
}

/// The objects that a restore will read.
#[derive(Debug)]
pub struct RestorePlan {
    choice: RestoreRequest,
    timeline: TimelineObjects,
    /// The size of the full snapshot and its incrementals. The temporary files take about as much, or more if space is ample.
    pub bytes: u64,
    /// The size of the full snapshot.
    pub full_bytes: u64,
}

impl RestorePlan {
    /// Chooses the timeline, and lists the part of it that has the moment. Errors: `Refused` if the backup lacks the
    /// moment; `Bucket`.
    pub fn of(bucket: &Bucket, catalog: &Catalog, choice: &RestoreRequest) -> Result<RestorePlan, BackupError> {
        let outline = choice.choose_timeline(catalog)?;
        let timeline =
            if catalog.is_complete { outline.clone() } else { bucket.objects_of(outline, choice.part_of(outline))? };

        let route = choice.route(catalog, &timeline)?;
        let full_snapshot = *route.full_snapshots.first().expect("a route has a full");
        let bytes = route.bytes_from(&full_snapshot);
        Ok(RestorePlan { choice: *choice, timeline, bytes, full_bytes: full_snapshot.bytes })
    }
}

/// A download whose incrementals are still being joined.
struct Joining<'a> {
    notes: Vec<String>,
    snapshot: SnapshotFile,
    chain: Chain,
    spool: PackedWriter,
    spooled_lens: Vec<usize>,
    is_wanted: &'a dyn Fn(&[u8]) -> bool,
}

impl Joining<'_> {
    fn spool(&mut self, mut incremental: Incremental) -> io::Result<()> {
        incremental.changes.retain(|change| (self.is_wanted)(&change.key));
        let start = self.spool.len();
        incremental.encode(&mut self.spool)?;
        self.spooled_lens.push(usize::try_from(self.spool.len() - start).map_err(io::Error::other)?);
        Ok(())
    }
}

impl Download {
    /// The last revision, and a time at which the store had reached it.
    pub fn end(&self) -> Point {
        self.chain.end
    }

    pub(super) fn each_incremental(
        &self,
        mut take: impl FnMut(Incremental) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let failure = |error| BackupError::local("reading a temporary file", &error);
        let mut offset = 0;
        for len in &self.spooled_lens {
            let mut bytes = vec![0; *len];
            self.spool.read_at(offset, &mut bytes).map_err(failure)?;
            offset += *len as u64;
            take(Incremental::decode_selection(bytes.into()).map_err(|why| failure(io::Error::other(why)))?)?;
        }
        Ok(())
    }
}

impl Reader<'_> {
    /// Downloads and checks the objects of a plan. Of the changes after the full snapshot, it keeps only those whose
    /// keys `is_wanted` accepts. Errors: `Refused` if `scratch` lacks space; `Damaged`, `WrongIdentity`, `Bucket`,
    /// `Storage`.
    pub fn download_planned(
        &self,
        catalog: &Catalog,
        plan: &RestorePlan,
        is_wanted: &dyn Fn(&[u8]) -> bool,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Download, BackupError> {
        self.download_rest(catalog, plan, None, is_wanted, progress)
    }

    /// Like `download_planned`, for a caller who may have downloaded and checked a full snapshot already.
    pub(super) fn download_rest(
        &self,
        catalog: &Catalog,
        plan: &RestorePlan,
        at_hand: Option<(ObjectName, SnapshotFile)>,
        is_wanted: &dyn Fn(&[u8]) -> bool,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Download, BackupError> {
        let choice = &plan.choice;
        let route = choice.route(catalog, &plan.timeline)?;
        let (mut joining, skipped_error) = self.first_intact_full_snapshot(&route, at_hand, is_wanted, progress)?;

        let mut corruption = self.join_incrementals(&mut joining, &route, progress)?;
        if corruption.is_some() && joining.chain.end < route.span.first {
            // The fallback snapshot lies before a hole, so the real cause is the failed snapshot after the hole.
            corruption = skipped_error.or(corruption);
        }
        if corruption.is_none() && route.is_open_ended {
            corruption = self.check_stray_incrementals(&mut joining, &route)?;
        }
        match corruption {
            Some(error) if !choice.until_damage => return Err(error),
            Some(error) => joining.notes.push(format!("{error}; the state is that of {}", joining.chain.end)),
            None if choice.later.is_none() => self.warn_of_later_users(&mut joining, catalog, route.timeline.id),
            None => {}
        }

        let Joining { mut notes, snapshot, chain, spool, spooled_lens, .. } = joining;
        if chain.is_undated {
            notes.push(format!("revision {} is undated, so it may be from another time", chain.end.revision));
        }
        let spool = spool.finish().map_err(|error| self.scratch_failure(&error))?;
        let has_later = route.goal != Moment::Newest;
        Ok(Download { timeline: route.timeline.id, notes, has_later, snapshot, chain, spool, spooled_lens })
    }

    fn free_bytes(&self) -> Result<u64, BackupError> {
        RealFs.volume(self.scratch).map(|volume| volume.free).map_err(|error| self.scratch_failure(&error))
    }

    /// Also returns the error of the preferred full snapshot, if an earlier one replaces it.
    fn first_intact_full_snapshot<'a>(
        &self,
        route: &Route<'_>,
        mut at_hand: Option<(ObjectName, SnapshotFile)>,
        is_wanted: &'a dyn Fn(&[u8]) -> bool,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<(Joining<'a>, Option<BackupError>), BackupError> {
        let mut notes = route.notes.clone();
        let mut first_error = None;
        for full_snapshot in &route.full_snapshots {
            let bytes = route.bytes_from(full_snapshot);
            progress(Progress::Begins { full: &full_snapshot.name, bytes });
            let downloaded = match at_hand.take().filter(|(name, _)| *name == full_snapshot.name) {
                Some((_, snapshot)) => Ok(snapshot),
                None => self.full_snapshot(full_snapshot, bytes, progress),
            };
            match downloaded {
                Ok(snapshot) => {
                    let chain = Chain::of_full_snapshot(&full_snapshot.name, &snapshot);
                    let spool = self.temporary_file(bytes)?;
                    return Ok((
                        Joining { notes, snapshot, chain, spool, spooled_lens: Vec::new(), is_wanted },
                        first_error,
                    ));
                }
                Err(error) if error.concerns_one_object() || matches!(error, BackupError::Bucket(_)) => {
                    notes.push(format!("{error}; an earlier full stands in for it"));
                    first_error.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        Err(first_error.expect("a route has a full"))
    }

    /// Downloads a full snapshot, and checks all of it. `download_bytes` includes the incrementals that will follow.
    pub(super) fn full_snapshot(
        &self,
        StoredObject { name, bytes }: &StoredObject,
        download_bytes: u64,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<SnapshotFile, BackupError> {
        let free = self.free_bytes()?;
        if free < *bytes {
            return Err(BackupError::Refused(format!(
                "the full snapshot needs {bytes} bytes of temporary space, and {} has {free} bytes free; \
                 {SCRATCH_ADVICE}",
                self.scratch.display()
            )));
        }

        let (counted, arrived) = std::sync::mpsc::channel();
        let input = Box::new(CountedInput { input: self.bucket.get(name)?, counted });
        let mut contents = envelope::open(name, input, self.identities)?;
        let mut file = self.temporary_file(download_bytes)?;
        let mut buffer = vec![0; BUFFER_BYTES];
        while let len @ 1.. = contents.read(&mut buffer).map_err(|error| BackupError::of_reading(name, error))? {
            file.write_all(buffer.split_at(len).0).map_err(|error| self.scratch_failure(&error))?;
            progress(Progress::Downloaded(arrived.try_iter().sum()));
        }
        let file = file.finish().map_err(|error| self.scratch_failure(&error))?;
        let snapshot = SnapshotFile::of_file(Arc::new(file)).map_err(|error| match error {
            storage::Error::Corrupt { reason, .. } => BackupError::corrupt(name, reason),
            other => other.into(),
        })?;
        if snapshot.info().revision != name.end.revision {
            return Err(BackupError::corrupt(name, format!("it has revision {}", snapshot.info().revision)));
        }
        Ok(snapshot)
    }

    /// Returns the corruption that keeps the chain from reaching the goal, if there is any.
    fn join_incrementals(
        &self,
        joining: &mut Joining<'_>,
        route: &Route<'_>,
        progress: &mut dyn FnMut(Progress<'_>),
    ) -> Result<Option<BackupError>, BackupError> {
        let mut failed: Option<(ObjectName, BackupError)> = None;
        route.check_no_fork(joining.chain.end)?;
        for (StoredObject { name, bytes }, incremental) in
            self.incrementals(route.incrementals_after(joining.chain.end))
        {
            progress(Progress::Downloaded(bytes));
            if !name.continues(joining.chain.end) {
                continue;
            }
            let is_fork = incremental.as_ref().is_ok_and(|incremental| !joining.chain.is_continued_by(incremental));
            match incremental.and_then(|mut incremental| {
                joining.chain.join(&name, &mut incremental, route.goal).map(|()| incremental)
            }) {
                Ok(incremental) => {
                    joining.spool(incremental).map_err(|error| self.scratch_failure(&error))?;
                    if !route.goal.includes(name.end) || route.goal == Moment::Revision(name.end.revision) {
                        return Ok(None);
                    }
                    // Incrementals of two writers may overlap.
                    failed.take_if(|(failed, _)| failed.end.revision <= name.end.revision);
                }
                // After a fork, the incrementals that were joined may be of either store, so none of them can be
                // trusted.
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

    /// Checks the gap before the stray incrementals. It is corruption if the bucket had confirmed a missing
    /// incremental. Otherwise the server ended during that upload, and the user only gets a remark.
    fn check_stray_incrementals(
        &self,
        joining: &mut Joining<'_>,
        route: &Route<'_>,
    ) -> Result<Option<BackupError>, BackupError> {
        let Some((_, newest)) = self.incrementals(route.timeline.stray_incrementals().next_back()).next() else {
            return Ok(None);
        };
        let end = joining.chain.end;
        match newest {
            Ok(incremental) if incremental.confirmed <= end.revision => {
                joining.notes.push(format!("the uploads after {end} did not all finish"));
                Ok(None)
            }
            Err(error) if !error.concerns_one_object() => Err(error),
            _ => Ok(Some(route.gap_after(end))),
        }
    }

    fn warn_of_later_users(&self, joining: &mut Joining<'_>, catalog: &Catalog, timeline: TimelineId) {
        let Some(outline) = catalog.timeline(timeline) else { return };
        // An outline lacks the incremental that leads to its newest full snapshot.
        let recent_part = TimelinePart { first: outline.fulls().nth_back(1).copied(), last: None };
        let ends_in_full_snapshot =
            outline.objects.last().is_some_and(|last| last.name.is_full() && last.name.end > joining.chain.end);
        let listed = ends_in_full_snapshot.then(|| self.bucket.objects_of(outline, recent_part).ok()).flatten();

        let newest = listed.as_ref().unwrap_or(outline).incrementals().next_back();
        let later = newest.filter(|incremental| incremental.name.end > joining.chain.end);
        let tables = self.incrementals(later).next().and_then(|(_, incremental)| incremental.ok()?.tables);
        if tables.is_some_and(|tables| tables.compare_access(&joining.chain.access).is_gt()) {
            joining.notes.push("users or roles changed after this moment; the earlier ones are restored".to_owned());
        }
    }

    pub(super) fn incrementals<'o>(
        &self,
        incrementals: impl IntoIterator<Item = &'o StoredObject>,
    ) -> IncrementalDownloads<'_> {
        IncrementalDownloads::new(self.bucket, self.identities, incrementals.into_iter().copied().collect())
    }

    /// Adds the directory and the next step to the error of a restore into a temporary store, if its disk failed.
    pub fn blame_scratch(&self, error: BackupError) -> BackupError {
        match error {
            BackupError::Storage(error @ (storage::Error::Io { .. } | storage::Error::NoSpace)) => {
                self.scratch_failure(&error)
            }
            other => other,
        }
    }

    fn temporary_file(&self, download_bytes: u64) -> Result<PackedWriter, BackupError> {
        let file = tempfile::tempfile_in(self.scratch).map_err(|error| self.scratch_failure(&error))?;
        Ok(PackedWriter::new(file, Packing::within(self.free_bytes()?, download_bytes)))
    }

    fn scratch_failure(&self, error: &dyn std::error::Error) -> BackupError {
        let scratch = self.scratch.display();
        BackupError::Refused(format!("cannot write a temporary file in {scratch}: {error}; {SCRATCH_ADVICE}"))
    }
}

impl Route<'_> {
    /// The size of a full snapshot and of the incrementals from there to the goal.
    fn bytes_from(&self, full_snapshot: &StoredObject) -> u64 {
        self.incrementals_after(full_snapshot.name.end)
            .iter()
            .fold(full_snapshot.bytes, |sum, incremental| sum.saturating_add(incremental.bytes))
    }

    /// Errors: `Damaged` if the names show two tags for a revision from `start` to the goal.
    fn check_no_fork(&self, start: Point) -> Result<(), BackupError> {
        let names: Vec<_> = self.timeline.objects.iter().map(|object| object.name).collect();
        for of_one_revision in names.chunk_by(|one, next| one.end.revision == next.end.revision) {
            let Some((first, others)) = of_one_revision.split_first() else { continue };
            let is_read = first.end.revision >= start.revision && self.goal.includes(first.end);
            if let Some(other) = others.iter().find(|other| is_read && other.tag != first.tag) {
                let object = format!("{other}, unlike {first},");
                return Err(BackupError::forked(object, first.end.revision));
            }
        }
        Ok(())
    }

    /// The incrementals from a point to the goal. That includes the first few that end after the goal, because they may
    /// contain earlier changes.
    fn incrementals_after(&self, point: Point) -> Vec<&StoredObject> {
        let mut incrementals: Vec<_> = self
            .timeline
            .incrementals()
            .filter(|incremental| point < incremental.name.end && incremental.name.end <= self.span.last)
            .collect();
        if let Moment::Revision(goal) = self.goal {
            incrementals.retain(|incremental| incremental.name.first_revision() <= goal);
        }
        if let Some(first_beyond) = incrementals.iter().find(|incremental| !self.goal.includes(incremental.name.end)) {
            let last = first_beyond.name.end;
            incrementals.retain(|incremental| {
                incremental.name.end <= last || incremental.name.first_revision() <= last.revision
            });
        }
        incrementals
    }

    fn gap_after(&self, end: Point) -> BackupError {
        let later =
            self.timeline.objects.iter().map(|object| object.name).filter(|name| name.end.revision > end.revision);
        let last_missing =
            later.map(|name| if name.is_full() { name.end.revision.0 } else { name.first_revision().0 - 1 });
        let from = end.revision.next();
        let to = last_missing.min().unwrap_or(0).max(from.0);
        BackupError::corrupt(
            format!("the line {}", self.timeline.id),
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
