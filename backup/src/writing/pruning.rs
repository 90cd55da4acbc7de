//! Chooses the objects that no restore needs any more, and removes them.

use std::ops::ControlFlow;

use crate::bucket::{Bucket, TimelinePart};
use crate::catalog::{Catalog, StoredObject, TimelineObjects};
use crate::error::BackupError;
use crate::format::name;
use crate::format::timeline::{TimelineId, TimelineKey};
use crate::reading::choice::RestoreRequest;

/// An unfinished file that nobody has written to for so long is abandoned.
const ABANDONED_MS: u64 = 3_600_000;
/// The objects of one call to the bucket. If it refuses all of them, later ones are locked too.
const BATCH_OBJECTS: usize = 256;

/// What to keep. Every moment from `before_ms` on can still be restored afterwards.
#[derive(Clone, Copy, Debug)]
pub struct Pruning {
    before_ms: u64,
    /// This timeline keeps `full_snapshots_min` full snapshots and their incrementals, however old they are.
    main_timeline: TimelineId,
    full_snapshots_min: usize,
    others: OtherTimelines,
}

/// The other timelines that are pruned.
#[derive(Clone, Copy, Debug)]
enum OtherTimelines {
    All,
    /// This parent of the main timeline and its ancestors, once the main timeline has superseded them.
    Ancestors {
        parent: Option<TimelineId>,
        now_ms: u64,
        keep_ms: u64,
    },
}

/// What was removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PruningReport {
    /// Full snapshots and incrementals.
    pub objects: usize,
    /// Their size.
    pub bytes: u64,
}

/// What was removed, and why not all was.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PruningOutcome {
    /// What was removed.
    pub report: PruningReport,
    /// The bucket's first refusal to delete an object.
    pub refusal: Option<BackupError>,
}

impl Pruning {
    /// The rule of a server. The bucket's clock must agree that an object is old, and two full snapshots of the
    /// server's own timeline stay.
    ///
    /// An ancestor is pruned once the own timeline covers both `keep_ms` and the ancestor's retention, and no other
    /// store contests the prefix. No other timeline is touched.
    pub fn of_owner(catalog: &Catalog, timeline: &TimelineKey, now_ms: u64, keep_ms: u64) -> Pruning {
        let parent = timeline.parent.map(|parent| parent.timeline);
        let timeline = timeline.id;
        let now_ms = now_ms.min(catalog.written_ms);
        let parent = parent.filter(|_| catalog.ownership.owners().eq([timeline]));
        let others = OtherTimelines::Ancestors { parent, now_ms, keep_ms };
        Pruning { before_ms: now_ms.saturating_sub(keep_ms), main_timeline: timeline, full_snapshots_min: 2, others }
    }

    /// The rule of an operator. The newest full snapshot of `timeline` stays; the default is the timeline that a
    /// restore would choose. Errors: `Refused` if there is no such timeline.
    pub fn before(catalog: &Catalog, timeline: Option<TimelineId>, before_ms: u64) -> Result<Pruning, BackupError> {
        let main_timeline = RestoreRequest { timeline, ..RestoreRequest::default() }.choose_timeline(catalog)?.id;
        Ok(Pruning { before_ms, main_timeline, full_snapshots_min: 1, others: OtherTimelines::All })
    }

    fn other_timelines(&self, catalog: &Catalog) -> Vec<TimelineId> {
        let OtherTimelines::Ancestors { parent, now_ms, keep_ms } = self.others else {
            return catalog.timelines().map(|timeline| timeline.id).filter(|id| *id != self.main_timeline).collect();
        };
        let is_superseded = |ancestor: &TimelineId| {
            let keep_ms = catalog.keeps_ms.get(ancestor).map_or(keep_ms, |own| keep_ms.max(*own));
            let own = catalog.timeline(self.main_timeline);
            own.is_some_and(|own| own.part_since(now_ms.saturating_sub(keep_ms)).first.is_some())
        };

        let ancestors = parent.into_iter().flat_map(|id| [id].into_iter().chain(catalog.ownership.ancestors(id)));
        let mut others: Vec<_> = ancestors.filter(is_superseded).collect();
        // The oldest first, because a timeline names its parent.
        others.reverse();
        others
    }

    /// The objects to remove from a complete catalog, full snapshots first.
    pub fn needless(&self, catalog: &Catalog) -> Vec<StoredObject> {
        let cuts = self.cuts(catalog).into_iter();
        let before_cuts =
            cuts.flat_map(|(timeline, kept)| timeline.objects.iter().filter(move |object| is_before(object, kept)));
        let mut needless: Vec<_> = before_cuts.copied().collect();
        needless.sort_by_key(|object| !object.name.is_full());
        needless
    }

    /// Each timeline that loses objects, with the oldest full snapshot that it keeps; `None` if it keeps nothing.
    fn cuts<'a>(&self, catalog: &'a Catalog) -> Vec<(&'a TimelineObjects, Option<StoredObject>)> {
        let Some(main) =
            catalog.timeline(self.main_timeline).filter(|main| main.fulls().count() >= self.full_snapshots_min)
        else {
            return Vec::new();
        };
        let is_old = |object: &&StoredObject| object.name.end.time_ms <= self.before_ms;

        let mut cuts = Vec::new();
        for timeline in self.other_timelines(catalog).into_iter().filter_map(|id| catalog.timeline(id)) {
            // A timeline without objects may be that of a store whose first full snapshot is under way.
            let is_starting = timeline.objects.is_empty() && timeline.id > main.id;
            if !is_starting && timeline.objects.iter().all(|object| is_old(&object)) {
                cuts.push((timeline, None));
            } else {
                cuts.extend(timeline.fulls().rfind(is_old).map(|kept| (timeline, Some(*kept))));
            }
        }
        cuts.extend(main.fulls().rev().skip(self.full_snapshots_min - 1).find(is_old).map(|kept| (main, Some(*kept))));
        cuts
    }

    /// Removes the needless objects that are not locked. An outline is enough. Errors: `Bucket`.
    pub fn carry_out_past_locks(
        &self,
        bucket: &Bucket,
        catalog: &Catalog,
        now_ms: u64,
    ) -> Result<PruningOutcome, BackupError> {
        let mut removal = Removal { bucket, report: PruningReport::default(), refusal: None };
        for (timeline, kept) in self.cuts(catalog) {
            removal.cut(timeline, kept)?;
        }

        // A failure is ignored: the next pruning tries again, and locked claims are harmless.
        let claims = catalog.claims.prunable_paths();
        drop(bucket.delete(claims.get(..BATCH_OBJECTS).unwrap_or(&claims)));
        bucket.remove_leftovers(now_ms.saturating_sub(ABANDONED_MS));
        Ok(PruningOutcome { report: removal.report, refusal: removal.refusal })
    }
}

fn is_before(object: &StoredObject, kept: Option<StoredObject>) -> bool {
    kept.is_none_or(|kept| object.name < kept.name)
}

struct Removal<'a> {
    bucket: &'a Bucket,
    report: PruningReport,
    refusal: Option<BackupError>,
}

impl Removal<'_> {
    /// Removes the full snapshots first, so that an interruption leaves no full snapshot without its incrementals.
    fn cut(&mut self, timeline: &TimelineObjects, kept: Option<StoredObject>) -> Result<(), BackupError> {
        let full_snapshots: Vec<_> =
            timeline.fulls().filter(|full_snapshot| is_before(full_snapshot, kept)).copied().collect();
        let mut gone = 0;
        for (nth, batch) in full_snapshots.chunks(BATCH_OBJECTS).enumerate() {
            let Some(last) = self.delete(batch) else { break };
            gone = nth * BATCH_OBJECTS + last + 1;
        }

        // Locked full snapshots keep their incrementals. The exception is one that stays locked although a later one
        // was deleted.
        let part = TimelinePart { first: None, last: full_snapshots.get(gone).copied().or(kept) };
        let mut batch = Vec::new();
        self.bucket.each_incremental(timeline.id, part, usize::MAX, &mut |incremental, _| {
            batch.push(incremental);
            let is_refused = batch.len() == BATCH_OBJECTS && self.delete(&std::mem::take(&mut batch)).is_none();
            Ok(if is_refused { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        self.delete(&batch);

        if kept.is_none() && self.refusal.is_none() {
            self.refusal = self.bucket.delete(&[name::description_path(timeline.id)]).into_iter().find_map(Result::err);
        }
        Ok(())
    }

    /// Returns the index of the last object that was deleted.
    fn delete(&mut self, objects: &[StoredObject]) -> Option<usize> {
        let paths: Vec<_> = objects.iter().map(|object| object.name.path()).collect();
        let mut last = None;
        for (index, (object, outcome)) in objects.iter().zip(self.bucket.delete(&paths)).enumerate() {
            match outcome {
                Ok(()) => {
                    self.report.objects += 1;
                    self.report.bytes += object.bytes;
                    last = Some(index);
                }
                Err(error) => _ = self.refusal.get_or_insert(error),
            }
        }
        last
    }
}
