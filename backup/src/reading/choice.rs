//! Finds the timeline and the span that have a moment, from the names in the bucket.

use storage::Revision;

use crate::bucket::TimelinePart;
use crate::catalog::{Catalog, Hole, Span, StoredObject, TimelineObjects};
use crate::error::BackupError;
use crate::format::point::{Point, format_time};
use crate::format::timeline::TimelineId;

/// A restore lists the incrementals of this many full snapshots, so that it can fall back to an earlier one.
const FULL_SNAPSHOTS_TRIED_MAX: usize = 4;

/// A moment of the past.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Moment {
    /// The end of the backup.
    #[default]
    Newest,
    /// A revision.
    Revision(Revision),
    /// A time in milliseconds since 1970.
    Time(u64),
}

/// What to restore.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoreRequest {
    /// The moment.
    pub at: Moment,
    /// `None` means the timeline that was current at the moment.
    pub timeline: Option<TimelineId>,
    /// Accept an earlier state if a hole or a corrupt object lies before the moment.
    pub until_damage: bool,
    /// Also take the changes after `at`, up to this moment or the end of the span.
    pub later: Option<Moment>,
}

/// The part of a catalog that a restore reads.
#[derive(Debug)]
pub(super) struct Route<'a> {
    pub(super) timeline: &'a TimelineObjects,
    pub(super) span: Span,
    /// The full snapshots to begin with, the best first.
    pub(super) full_snapshots: Vec<StoredObject>,
    /// Where to stop. It lies within the span.
    pub(super) goal: Moment,
    /// True if the moment lies at or after the end of the timeline's last span.
    pub(super) is_open_ended: bool,
    pub(super) notes: Vec<String>,
}

impl Moment {
    /// True if a point lies at or before this moment.
    pub fn includes(self, point: Point) -> bool {
        match self {
            Moment::Newest => true,
            Moment::Revision(revision) => point.revision <= revision,
            Moment::Time(time_ms) => point.time_ms <= time_ms,
        }
    }

    fn is_after(self, point: Point) -> bool {
        self.includes(point) && self != Moment::Revision(point.revision) && self != Moment::Time(point.time_ms)
    }

    /// True if a timeline has a full snapshot at or before this moment. If the moment is a revision, the timeline must
    /// also have reached it.
    fn is_in(self, timeline: &TimelineObjects) -> bool {
        let reaches = |revision| timeline.newest().is_some_and(|newest| newest.revision >= revision);
        timeline.fulls().any(|full_snapshot| self.includes(full_snapshot.name.end))
            && if let Moment::Revision(revision) = self { reaches(revision) } else { true }
    }

    /// The time of a timeline's last object up to this moment.
    fn last_time_in(self, timeline: &TimelineObjects) -> Option<u64> {
        timeline.objects.iter().map(|object| object.name.end).rfind(|end| self.includes(*end)).map(|end| end.time_ms)
    }

    fn describe(self) -> String {
        match self {
            Moment::Newest => "the newest state".to_owned(),
            Moment::Revision(revision) => format!("revision {revision}"),
            Moment::Time(time_ms) => format_time(time_ms),
        }
    }
}

impl RestoreRequest {
    /// The part of a timeline that the restore may read, from its outline.
    pub(super) fn part_of(&self, outline: &TimelineObjects) -> TimelinePart {
        let earlier = outline.fulls().rev().filter(|full_snapshot| self.at.includes(full_snapshot.name.end));
        let is_beyond = |full_snapshot: &&StoredObject| {
            !self.at.includes(full_snapshot.name.end) && !self.last().includes(full_snapshot.name.end)
        };
        TimelinePart {
            first: earlier.take(FULL_SNAPSHOTS_TRIED_MAX).last().copied(),
            last: outline.fulls().find(is_beyond).copied(),
        }
    }

    fn last(&self) -> Moment {
        self.later.unwrap_or(self.at)
    }

    /// `timeline` has all objects of the part that is read. Errors: `Refused`, with the moments that exist.
    pub(super) fn route<'a>(&self, catalog: &Catalog, timeline: &'a TimelineObjects) -> Result<Route<'a>, BackupError> {
        let at = self.at;
        let spans = timeline.spans();
        let span = *spans.iter().rfind(|span| at.includes(span.first)).ok_or_else(|| self.out_of_range(catalog))?;
        let next = spans.iter().find(|later| later.first > span.last);
        let mut notes = Vec::new();
        if at.is_after(span.last) {
            let is_revision = matches!(at, Moment::Revision(_));
            let stray = timeline
                .stray_incrementals()
                .next_back()
                .filter(|_| is_revision)
                .map(|incremental| incremental.name.end);
            if let Some(after) = next.map(|next| next.first).or(stray) {
                let hole =
                    format!("{} lies in a hole of the backup, {}", at.describe(), Hole { before: span.last, after });
                if !self.until_damage {
                    return Err(BackupError::Refused(format!("{hole}; choose a moment outside of it")));
                }
                notes.push(hole);
            } else if at != Moment::Newest {
                notes.push(format!("the backup ends at {}; it has no later change", span.last));
            }
        } else if let Some(next) = next.filter(|_| self.last().is_after(span.last)) {
            notes.push(format!("the backup has a hole {}", Hole { before: span.last, after: next.first }));
        }
        if self.timeline.is_none() && at == Moment::Newest && catalog.timelines().count() > 1 {
            notes.push(format!(
                "the backup has several timelines, and {} is the current one; see `backup list`",
                timeline.id
            ));
        }
        if matches!(at, Moment::Revision(_))
            && self.timelines(catalog).filter(|timeline| at.is_in(timeline)).count() > 1
        {
            notes.push(format!(
                "several timelines have {}, and {} is the latest; see `backup list`",
                at.describe(),
                timeline.id
            ));
        }
        let goal = if self.last().is_after(span.last) { Moment::Newest } else { self.last() };
        let full_snapshots =
            timeline.fulls().rev().filter(|full_snapshot| at.includes(full_snapshot.name.end)).copied().collect();
        Ok(Route {
            timeline,
            span,
            full_snapshots,
            goal,
            is_open_ended: next.is_none() && at.is_after(span.last),
            notes,
        })
    }

    /// Errors: `Refused` if no timeline has the moment, or if only the user can know which timeline is meant.
    pub(crate) fn choose_timeline<'a>(&self, catalog: &'a Catalog) -> Result<&'a TimelineObjects, BackupError> {
        let timeline = self.timelines(catalog).rfind(|timeline| self.at.is_in(timeline));
        // If only the earliest rival had a backup at the moment, the choice is clear.
        let is_contested =
            |timeline: &TimelineObjects| catalog.ownership.owners().skip(1).any(|rival| rival == timeline.id);
        if let Some(conflict) = catalog.conflict().filter(|_| self.timeline.is_none())
            && (self.at == Moment::Newest || timeline.is_some_and(is_contested))
        {
            return Err(BackupError::Refused(format!(
                "{conflict}; choose one with --line, or for good with `sternpost backup hand-over URL --line TIMELINE`"
            )));
        }

        let timeline = timeline.ok_or_else(|| self.out_of_range(catalog))?;
        let mut successors = self.timelines(catalog).skip_while(|earlier| earlier.id != timeline.id).skip(1);
        match successors.find(|later| self.lacks_full_snapshot_in(later, timeline)) {
            Some(later) => Err(BackupError::Refused(format!(
                "the timeline {} has later changes, but no full snapshot before them; \
                 `--line {}` restores the timeline before it, see `sternpost backup list`",
                later.id, timeline.id
            ))),
            None => self.check_not_abandoned(catalog, timeline).map(|()| timeline),
        }
    }

    /// Refuses a time after the end of a timeline, if a later timeline had begun by then. The later one was production
    /// at that time, but it is pruned or has no full snapshot yet.
    fn check_not_abandoned(&self, catalog: &Catalog, timeline: &TimelineObjects) -> Result<(), BackupError> {
        let (Moment::Time(time_ms), None) = (self.at, self.timeline) else { return Ok(()) };
        let Some(end) = timeline.newest().filter(|end| self.at.is_after(*end)) else { return Ok(()) };

        let successors = catalog.ownership.succession().iter().skip_while(|id| **id != timeline.id).skip(1);
        let is_idle_owner = |id: TimelineId| catalog.ownership.is_current(id) && catalog.end_of(id).is_none();
        match successors.copied().find(|id| id.begun_ms() <= time_ms && !is_idle_owner(*id)) {
            Some(later) => Err(BackupError::Refused(format!(
                "the backup lacks {}: the timeline {later} had begun by then, and has no full snapshot that early; \
                 `--line {}` restores the timeline before it, which ends at {end}",
                self.at.describe(),
                timeline.id
            ))),
            None => Ok(()),
        }
    }

    /// True if a successor of the chosen timeline has changes before the moment, although it has no full snapshot for
    /// them.
    fn lacks_full_snapshot_in(&self, successor: &TimelineObjects, chosen: &TimelineObjects) -> bool {
        match self.at {
            Moment::Newest => !successor.objects.is_empty(),
            Moment::Revision(_) => false,
            Moment::Time(_) => self.at.last_time_in(successor) > self.at.last_time_in(chosen),
        }
    }

    /// The timelines that the restore may use, in the order in which they became current.
    pub fn timelines<'a>(
        &self,
        catalog: &'a Catalog,
    ) -> impl DoubleEndedIterator<Item = &'a TimelineObjects> + use<'a> {
        let ids = self.timeline.map_or_else(|| catalog.ownership.succession().to_vec(), |chosen| vec![chosen]);
        ids.into_iter().filter_map(|id| catalog.timeline(id))
    }

    fn out_of_range(&self, catalog: &Catalog) -> BackupError {
        let reach = |timeline: &TimelineObjects| {
            Some(Span { first: timeline.fulls().next()?.name.end, last: timeline.newest()? })
        };
        let spans: Vec<String> = self.timelines(catalog).filter_map(reach).map(|span| span.to_string()).collect();
        BackupError::Refused(match self.timeline {
            _ if !spans.is_empty() => {
                format!("the backup lacks {}: it reaches {}", self.at.describe(), spans.join(", "))
            }
            Some(timeline) => {
                format!("the backup has no full snapshot of the timeline {timeline}; see `sternpost backup list`")
            }
            None => "there is no full backup at this URL; check the bucket and the prefix".to_owned(),
        })
    }
}
