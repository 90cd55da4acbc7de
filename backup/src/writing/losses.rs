//! Compares the listings of a timeline, and finds the moments that the bucket has lost in between.

use storage::Revision;

use crate::catalog::{Hole, StoredObject, TimelineObjects};
use crate::format::name::ObjectName;
use crate::format::point::Point;

/// Moments that could be restored, and no longer can.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// An object is missing, and others before it remain.
    Hole(Hole),
    /// All objects before this point are gone, as after an operator's pruning or by a rule of the bucket.
    Before(Point),
}

/// What a writer knows of the holes, the beginning and the newest objects of its timeline.
#[derive(Debug, Default)]
pub struct LossWatch {
    first: Option<Point>,
    /// The first listing began here, so holes up to this point are not reported.
    known_from: Point,
    holes: Vec<Hole>,
    /// The full snapshots that follow holes which the writer has already reported. Each stays here until a listing
    /// shows it.
    span_starts: Vec<Point>,
    /// The newest full snapshot and the objects after it. A listing must show the settled ones, and may still lack the
    /// fresh ones.
    settled_uploads: Vec<StoredObject>,
    fresh_uploads: Vec<StoredObject>,
}

impl LossWatch {
    /// Takes the holes that a timeline has now as known.
    pub fn of(timeline: &TimelineObjects) -> LossWatch {
        let newest_full_snapshot = timeline.fulls().next_back();
        LossWatch {
            first: timeline.spans().first().map(|span| span.first),
            known_from: timeline.fulls().next().map(|full_snapshot| full_snapshot.name.end).unwrap_or_default(),
            holes: timeline.holes(),
            settled_uploads: timeline
                .objects
                .iter()
                .filter(|object| Some(*object) >= newest_full_snapshot)
                .copied()
                .collect(),
            ..LossWatch::default()
        }
    }

    /// Records an object that the bucket has accepted.
    pub fn note_upload(&mut self, object: StoredObject) {
        if object.name.is_full() {
            self.forget_uploads_before(object.name);
        }
        self.fresh_uploads.push(object);
    }

    /// Returns an object that the newest state needs, but that is missing or has another size. It returns no object
    /// twice. The listing must have all that was uploaded before the previous call.
    pub fn lost_upload(&mut self, timeline: &TimelineObjects) -> Option<ObjectName> {
        if let Some(full_snapshot) = timeline.fulls().next_back() {
            self.forget_uploads_before(full_snapshot.name);
        }
        let is_listed = |object: &StoredObject| timeline.objects.binary_search(object).is_ok();
        let lost = self.settled_uploads.iter().find(|object| !is_listed(object)).map(|object| object.name);
        self.settled_uploads.retain(is_listed);
        self.settled_uploads.append(&mut self.fresh_uploads);
        lost
    }

    fn forget_uploads_before(&mut self, full_snapshot: ObjectName) {
        self.settled_uploads.retain(|object| object.name >= full_snapshot);
        self.fresh_uploads.retain(|object| object.name >= full_snapshot);
    }

    /// Records a full snapshot that begins a span: no incremental leads to it.
    pub fn note_span_start(&mut self, full_snapshot: Point) {
        self.first.get_or_insert(full_snapshot);
        self.span_starts.push(full_snapshot);
    }

    /// Returns each loss once. The listing must be complete up to `settled`. Changes from `stored` on can be written
    /// again, so their loss does not count. The writer's pruning keeps every moment from `kept_ms` on.
    pub fn compare(
        &mut self,
        timeline: &TimelineObjects,
        settled: Revision,
        stored: Revision,
        kept_ms: u64,
    ) -> Vec<Loss> {
        let Some(first) = timeline.spans().first().map(|span| span.first) else { return Vec::new() };
        let mut losses = Vec::new();
        if let Some(before) = self.first.replace(first).filter(|before| *before < first && first.time_ms > kept_ms) {
            let has_remains = timeline.objects.first().is_some_and(|oldest| oldest.name.end < first);
            losses.push(if has_remains { Loss::Hole(Hole { before, after: first }) } else { Loss::Before(first) });
        }
        let listed = timeline.holes();
        self.holes.retain(|known| listed.contains(known));
        for hole in listed {
            let is_final = hole.after.revision <= settled && hole.before.revision < stored;
            if !is_final || self.holes.contains(&hole) {
                continue;
            }
            self.holes.push(hole);
            let is_expected = hole.after <= self.known_from || hole.after.time_ms <= kept_ms;
            if !is_expected && !self.span_starts.contains(&hole.after) {
                losses.push(Loss::Hole(hole));
            }
        }
        self.span_starts.retain(|start| *start > first && self.holes.iter().all(|hole| hole.after != *start));
        losses
    }
}
