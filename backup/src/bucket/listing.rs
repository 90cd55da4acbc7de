//! Lists the timelines of a prefix, and as few of their incrementals as the caller needs.

use std::collections::BTreeMap;
use std::io::Read;
use std::ops::ControlFlow;

use storage::Revision;

use super::directory::BucketDirectory;
use super::{Bucket, ObjectSize};
use crate::catalog::{Catalog, StoredObject, TimelineObjects};
use crate::error::BackupError;
use crate::format::FORMAT;
use crate::format::name::{self, ObjectName};
use crate::format::timeline::{TimelineDescription, TimelineId, TimelineParent};
use crate::ownership::Ownership;

/// The most objects that one listing keeps in memory. A store that is never idle writes 3.5 million a year.
const LISTED_MAX: usize = 12_000_000;
const DESCRIPTION_BYTES_MAX: u64 = 64 << 10;

/// A part of a timeline. Each bound is a full snapshot and is inclusive; `None` leaves that side open.
#[derive(Clone, Copy, Debug, Default)]
pub struct TimelinePart {
    /// The oldest object.
    pub first: Option<StoredObject>,
    /// The newest object.
    pub last: Option<StoredObject>,
}

impl TimelinePart {
    pub(crate) fn contains(&self, object: &StoredObject) -> bool {
        self.first.is_none_or(|first| first.name <= object.name)
            && self.last.is_none_or(|last| object.name <= last.name)
    }
}

impl Bucket {
    /// Lists an outline: the claims, all full snapshots, and the incrementals after the newest full snapshot of each
    /// timeline. Errors: `Bucket`.
    pub fn outline(&self) -> Result<Catalog, BackupError> {
        self.check_mounted()?;
        let mut catalog = Catalog::default();
        for id in self.folders(&name::root())?.iter().filter_map(|folder| folder.parse::<TimelineId>().ok()) {
            let mut objects = self.full_snapshots_of(id, &mut catalog.written_ms)?;
            let tail = TimelinePart {
                first: objects.iter().rfind(|full_snapshot| full_snapshot.bytes > 0).copied(),
                last: None,
            };
            self.each_incremental(id, tail, LISTED_MAX, &mut |incremental, written_ms| {
                catalog.written_ms = catalog.written_ms.max(written_ms);
                objects.push(incremental);
                Ok(ControlFlow::Continue(()))
            })?;
            catalog.timelines.insert(id, TimelineObjects::sorted(id, objects));
        }

        // Listed last, because a store writes its claim before its first object.
        catalog.claims = self.claims()?;
        let mut parents = BTreeMap::new();
        for id in catalog.timelines.keys().filter(|_| catalog.timelines.len() > 1) {
            let Some(description) = self.description_of(*id)? else { continue };
            parents.extend(description.parent.map(|parent| (*id, parent)));
            catalog.keeps_ms.extend(description.keep_ms.map(|keep_ms| (*id, keep_ms)));
        }
        catalog.ownership = Ownership::of(&catalog, parents);
        Ok(catalog)
    }

    /// As [`Bucket::outline`], for a reader. A missing directory and a backup of a later release must not pass for empty.
    /// Errors: `Bucket`, `Refused`.
    pub fn outline_for_reading(&self) -> Result<Catalog, BackupError> {
        self.directory.as_ref().map_or(Ok(()), BucketDirectory::check_exists)?;
        let formats = self.folders("")?.into_iter().filter_map(|name| name.strip_prefix('v')?.parse::<u32>().ok());
        match formats.max() {
            Some(format) if format > FORMAT => Err(BackupError::Refused(format!(
                "{self} has a backup of format {format}, and this release reads format {FORMAT}: use a later release"
            ))),
            _ => self.outline(),
        }
    }

    /// False if no object of a timeline, and no later timeline, has a revision above this one. It takes three short
    /// listings, however long the timeline is. Errors: `Bucket`.
    pub fn may_be_ahead_of(&self, timeline: TimelineId, revision: Revision) -> Result<bool, BackupError> {
        let is_later = |folder: &String| folder.parse::<TimelineId>().is_ok_and(|other| other > timeline);
        if self.folders(&name::root())?.iter().any(is_later)
            || self.fulls(timeline)?.iter().any(|full_snapshot| full_snapshot.name.end.revision > revision)
        {
            return Ok(true);
        }

        let mut is_ahead = false;
        let after = name::before_incrementals_to(timeline, revision.next());
        self.list_folder(&name::incrementals_folder(timeline), Some(after), LISTED_MAX, &mut |listed| {
            is_ahead |= ObjectName::parse(listed.path).is_some_and(|name| name.end.revision > revision);
            Ok(if is_ahead { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(is_ahead)
    }

    /// All objects of a part of a timeline, given its outline. Errors: `Bucket`.
    pub fn objects_of(&self, outline: &TimelineObjects, part: TimelinePart) -> Result<TimelineObjects, BackupError> {
        let mut objects = Vec::new();
        self.each_incremental(outline.id, part, LISTED_MAX, &mut |incremental, _| {
            objects.push(incremental);
            Ok(ControlFlow::Continue(()))
        })?;

        // The listing above may lack the incrementals of a new full snapshot, or of one that was pruned meanwhile. That
        // would look like a hole, so only the full snapshots that both listings show are taken.
        let remaining = self.fulls(outline.id)?;
        objects.extend(
            outline
                .fulls()
                .filter(|full_snapshot| part.contains(full_snapshot) && remaining.binary_search(full_snapshot).is_ok()),
        );
        Ok(TimelineObjects::sorted(outline.id, objects))
    }

    /// Adds to an outline all objects that a restore of `since_ms` or later may need. Errors: `Bucket`.
    pub fn complete(&self, mut catalog: Catalog, since_ms: u64) -> Result<Catalog, BackupError> {
        for timeline in catalog.timelines.values_mut() {
            *timeline = self.objects_of(timeline, timeline.part_since(since_ms))?;
        }
        catalog.is_complete = true;
        Ok(catalog)
    }

    /// The cluster that wrote a timeline, and its parent; `None` if `line.json` is missing, corrupt or may not be read.
    /// Errors: `Bucket`.
    pub fn origin_of(&self, timeline: TimelineId) -> Result<Option<(String, Option<TimelineParent>)>, BackupError> {
        Ok(self.description_of(timeline)?.map(|description| (description.cluster, description.parent)))
    }

    fn description_of(&self, timeline: TimelineId) -> Result<Option<TimelineDescription>, BackupError> {
        let path = name::description_path(timeline);
        let ObjectSize::Bytes(_) = self.with_retries(|| self.storage.size(&path))? else { return Ok(None) };
        let Some(input) = self.download(path)? else { return Ok(None) };

        let mut bytes = Vec::new();
        let read = input.take(DESCRIPTION_BYTES_MAX).read_to_end(&mut bytes);
        read.map_err(|error| BackupError::of_reading(name::description_path(timeline), error))?;
        Ok(serde_json::from_slice(&bytes).ok())
    }

    /// The full snapshots of a timeline, oldest first. Errors: `Bucket`.
    pub fn fulls(&self, timeline: TimelineId) -> Result<Vec<StoredObject>, BackupError> {
        self.full_snapshots_of(timeline, &mut 0)
    }

    /// Raises `written_ms` to the time of the last upload.
    fn full_snapshots_of(&self, timeline: TimelineId, written_ms: &mut u64) -> Result<Vec<StoredObject>, BackupError> {
        let mut full_snapshots = Vec::new();
        self.list_folder(&name::full_snapshots_folder(timeline), None, LISTED_MAX, &mut |listed| {
            if let Some(name) = ObjectName::parse(listed.path) {
                full_snapshots.push(StoredObject { name, bytes: listed.bytes });
                *written_ms = listed.written_ms.max(*written_ms);
            }
            Ok(ControlFlow::Continue(()))
        })?;

        full_snapshots.sort_unstable();
        Ok(full_snapshots)
    }

    /// Visits the incrementals of a part, each with the time of its upload.
    pub(crate) fn each_incremental(
        &self,
        timeline: TimelineId,
        part: TimelinePart,
        listed_max: usize,
        visit: &mut dyn FnMut(StoredObject, u64) -> Result<ControlFlow<()>, BackupError>,
    ) -> Result<(), BackupError> {
        let after = part.first.map(|first| name::before_incrementals_to(timeline, first.name.end.revision));
        self.list_folder(&name::incrementals_folder(timeline), after, listed_max, &mut |listed| {
            let Some(name) = ObjectName::parse(listed.path) else { return Ok(ControlFlow::Continue(())) };
            let incremental = StoredObject { name, bytes: listed.bytes };
            if part.contains(&incremental) {
                return visit(incremental, listed.written_ms);
            }

            let is_beyond = part.last.is_some_and(|last| name.end.revision > last.name.end.revision);
            Ok(if is_beyond && self.lists_in_order { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })
    }
}
