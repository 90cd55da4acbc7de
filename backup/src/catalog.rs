//! What a bucket contains, from the names of its objects alone.

use std::collections::BTreeMap;
use std::fmt;

use crate::bucket::{ClaimLog, TimelinePart};
use crate::format::name::ObjectName;
use crate::format::point::Point;
use crate::format::timeline::TimelineId;
use crate::ownership::Ownership;

/// An object in a listing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredObject {
    /// Its name.
    pub name: ObjectName,
    /// Its size in the bucket.
    pub bytes: u64,
}

/// A part of a timeline of which every moment can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// Its oldest full snapshot.
    pub first: Point,
    /// Its newest object.
    pub last: Point,
}

/// A part of a timeline that cannot be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hole {
    /// The last point before the hole.
    pub before: Point,
    /// The first point after it.
    pub after: Point,
}

/// The objects of one timeline.
#[derive(Clone, Debug)]
pub struct TimelineObjects {
    /// The timeline.
    pub id: TimelineId,
    /// Full snapshots and incrementals, in the order of their names. An incremental that ends at the same point as a
    /// full snapshot comes first.
    pub objects: Vec<StoredObject>,
}

/// All timelines below a prefix.
///
/// An outline has all full snapshots, but only the incrementals after the newest one. So its spans and holes before
/// that snapshot are meaningless.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    pub(crate) timelines: BTreeMap<TimelineId, TimelineObjects>,
    /// The time of the last upload by the bucket's own clock.
    pub(crate) written_ms: u64,
    /// The retention of each timeline whose description states one. It is read only if there are several timelines.
    pub(crate) keeps_ms: BTreeMap<TimelineId, u64>,
    /// False for an outline.
    pub(crate) is_complete: bool,
    /// The claims.
    pub claims: ClaimLog,
    /// What follows from the claims and the timelines.
    pub ownership: Ownership,
}

impl Catalog {
    /// The highest id of any timeline, whether it has objects or only a claim.
    pub fn newest_id(&self) -> Option<TimelineId> {
        let claimed = self.claims.names.iter().filter_map(|name| name.claim.timeline());
        self.timelines.keys().copied().chain(claimed).max()
    }

    /// The end of the newest object of a timeline.
    pub fn end_of(&self, id: TimelineId) -> Option<Point> {
        self.timeline(id)?.newest()
    }

    /// The timelines, oldest first.
    pub fn timelines(&self) -> impl DoubleEndedIterator<Item = &TimelineObjects> {
        self.timelines.values()
    }

    /// One timeline.
    pub fn timeline(&self, id: TimelineId) -> Option<&TimelineObjects> {
        self.timelines.get(&id)
    }

    /// True if there is neither a full snapshot nor an incremental.
    pub fn is_empty(&self) -> bool {
        self.timelines().all(|timeline| timeline.objects.is_empty())
    }

    /// Leaves out the empty objects. A writer empties a truncated object if it may not delete it.
    pub fn without_empty_objects(mut self) -> Catalog {
        self.timelines.values_mut().for_each(TimelineObjects::drop_empty_objects);
        self
    }

    /// True for a timeline that has incrementals but no full snapshot. A timeline that is older than every full
    /// snapshot does not count, because an interrupted pruning leaves such remains.
    pub(crate) fn lacks_full_snapshot_of(&self, timeline: &TimelineObjects) -> bool {
        let oldest_full_snapshot_ms =
            self.timelines().flat_map(TimelineObjects::fulls).map(|full_snapshot| full_snapshot.name.end.time_ms).min();
        timeline.fulls().next().is_none()
            && timeline.newest().is_some_and(|newest| Some(newest.time_ms) > oldest_full_snapshot_ms)
    }

    #[cfg(all(test, feature = "backup"))]
    pub(crate) fn timeline_mut(&mut self, id: TimelineId) -> &mut TimelineObjects {
        self.timelines.entry(id).or_insert_with(|| TimelineObjects { id, objects: Vec::new() })
    }
}

impl TimelineObjects {
    pub(crate) fn sorted(id: TimelineId, mut objects: Vec<StoredObject>) -> TimelineObjects {
        objects.sort_unstable();
        objects.dedup_by_key(|object| object.name);
        TimelineObjects { id, objects }
    }

    /// Leaves out the objects without a byte.
    pub fn drop_empty_objects(&mut self) {
        self.objects.retain(|object| object.bytes > 0);
    }

    /// The part that a restore of this time or a later one needs.
    pub fn part_since(&self, time_ms: u64) -> TimelinePart {
        TimelinePart {
            first: self.fulls().rfind(|full_snapshot| full_snapshot.name.end.time_ms <= time_ms).copied(),
            last: None,
        }
    }

    /// The full snapshots, oldest first.
    pub fn fulls(&self) -> impl DoubleEndedIterator<Item = &StoredObject> {
        self.objects.iter().filter(|object| object.name.is_full())
    }

    /// The incrementals, oldest first.
    pub fn incrementals(&self) -> impl DoubleEndedIterator<Item = &StoredObject> {
        self.objects.iter().filter(|object| !object.name.is_full())
    }

    /// The end of the newest object, even if a gap lies before it.
    pub fn newest(&self) -> Option<Point> {
        self.objects.last().map(|object| object.name.end)
    }

    /// The spans, oldest first.
    pub fn spans(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        for StoredObject { name, .. } in &self.objects {
            match spans.last_mut() {
                Some(span) if name.continues(span.last) || name.end.revision == span.last.revision => {
                    span.last = name.end;
                }
                _ if name.is_full() => spans.push(Span { first: name.end, last: name.end }),
                _ => {}
            }
        }
        spans
    }

    /// The holes between the spans, oldest first.
    pub fn holes(&self) -> Vec<Hole> {
        let spans = self.spans();
        let pairs = spans.iter().zip(spans.iter().skip(1));
        pairs.map(|(earlier, later)| Hole { before: earlier.last, after: later.first }).collect()
    }

    /// The incrementals after the last span. Those that would connect them to it are lost, or their uploads did not
    /// finish.
    pub fn stray_incrementals(&self) -> impl DoubleEndedIterator<Item = &StoredObject> {
        let last = self.spans().pop().map(|span| span.last).unwrap_or_default();
        self.incrementals().filter(move |incremental| incremental.name.end > last)
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.first.rounded_up();
        write!(f, "from {first} to {}", Point { time_ms: self.last.time_ms.max(first.time_ms), ..self.last })
    }
}

impl fmt::Display for Hole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "between {} and {}", self.before, self.after.rounded_up())
    }
}
