//! Finds the line and the span that have a moment, from the names in the bucket.

use storage::Revision;

use crate::bucket::LinePart;
use crate::catalog::{Catalog, Hole, LineObjects, Span, StoredObject};
use crate::error::ArchiveError;
use crate::format::point::{Point, spelt_time};
use crate::format::timeline::LineId;

/// A restore lists the pieces of this many fulls, so that an earlier one can stand in.
const FULLS_TRIED_MAX: usize = 4;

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
    /// `None` means the line that was current at the moment.
    pub line: Option<LineId>,
    /// Accept an earlier state if a hole or a damaged object lies before the moment.
    pub until_damage: bool,
    /// Also take the changes after `at`, up to this moment or the end of the span.
    pub later: Option<Moment>,
}

/// The part of a catalog that a restore reads.
#[derive(Debug)]
pub(super) struct Route<'a> {
    pub(super) line: &'a LineObjects,
    pub(super) span: Span,
    /// The fulls to begin with, the best first.
    pub(super) fulls: Vec<StoredObject>,
    /// Where to stop. It lies within the span.
    pub(super) goal: Moment,
    /// True if the moment lies at or after the end of the line's last span.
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

    /// True if a line has a full before this moment, and has reached it if it is a revision.
    fn is_in(self, line: &LineObjects) -> bool {
        let reaches = |revision| line.newest().is_some_and(|newest| newest.revision >= revision);
        line.fulls().any(|full| self.includes(full.name.end))
            && if let Moment::Revision(revision) = self { reaches(revision) } else { true }
    }

    /// The time of a line's last object up to this moment.
    fn last_time_in(self, line: &LineObjects) -> Option<u64> {
        line.objects.iter().map(|object| object.name.end).rfind(|end| self.includes(*end)).map(|end| end.time_ms)
    }

    fn spelt(self) -> String {
        match self {
            Moment::Newest => "the newest state".to_owned(),
            Moment::Revision(revision) => format!("revision {revision}"),
            Moment::Time(time_ms) => spelt_time(time_ms),
        }
    }
}

impl RestoreRequest {
    /// The part of a line that the restore may read, from its outline.
    pub(super) fn part_of(&self, outline: &LineObjects) -> LinePart {
        let earlier = outline.fulls().rev().filter(|full| self.at.includes(full.name.end));
        let is_beyond = |full: &&StoredObject| !self.at.includes(full.name.end) && !self.last().includes(full.name.end);
        LinePart {
            first: earlier.take(FULLS_TRIED_MAX).last().copied(),
            last: outline.fulls().find(is_beyond).copied(),
        }
    }

    fn last(&self) -> Moment {
        self.later.unwrap_or(self.at)
    }

    /// `line` has all objects of the part that is read. Errors: `Refused`, with the moments that exist.
    pub(super) fn route<'a>(&self, catalog: &Catalog, line: &'a LineObjects) -> Result<Route<'a>, ArchiveError> {
        let at = self.at;
        let spans = line.spans();
        let span = *spans.iter().rfind(|span| at.includes(span.first)).ok_or_else(|| self.out_of_range(catalog))?;
        let next = spans.iter().find(|later| later.first > span.last);
        let mut notes = Vec::new();
        if at.is_after(span.last) {
            let is_revision = matches!(at, Moment::Revision(_));
            let stray = line.stray_pieces().next_back().filter(|_| is_revision).map(|piece| piece.name.end);
            if let Some(after) = next.map(|next| next.first).or(stray) {
                let hole =
                    format!("{} lies in a hole of the backup, {}", at.spelt(), Hole { before: span.last, after });
                if !self.until_damage {
                    return Err(ArchiveError::Refused(format!("{hole}; choose a moment outside of it")));
                }
                notes.push(hole);
            } else if at != Moment::Newest {
                notes.push(format!("the backup ends at {}; it has no later change", span.last));
            }
        } else if let Some(next) = next.filter(|_| self.last().is_after(span.last)) {
            notes.push(format!("the backup has a hole {}", Hole { before: span.last, after: next.first }));
        }
        if self.line.is_none() && at == Moment::Newest && catalog.lines().count() > 1 {
            notes.push(format!(
                "the backup has several timelines, and {} is the current one; see `backup list`",
                line.id
            ));
        }
        if matches!(at, Moment::Revision(_)) && self.lines(catalog).filter(|line| at.is_in(line)).count() > 1 {
            notes.push(format!(
                "several timelines have {}, and {} is the latest; see `backup list`",
                at.spelt(),
                line.id
            ));
        }
        let goal = if self.last().is_after(span.last) { Moment::Newest } else { self.last() };
        let fulls = line.fulls().rev().filter(|full| at.includes(full.name.end)).copied().collect();
        Ok(Route { line, span, fulls, goal, is_open_ended: next.is_none() && at.is_after(span.last), notes })
    }

    /// Errors: `Refused` if no line has the moment, or if only the user can know which line is meant.
    pub(crate) fn choose_line<'a>(&self, catalog: &'a Catalog) -> Result<&'a LineObjects, ArchiveError> {
        let line = self.lines(catalog).rfind(|line| self.at.is_in(line));
        // A moment at which only the earliest of the rivals had a backup is that one's.
        let is_contested = |line: &LineObjects| catalog.ownership.owners().skip(1).any(|rival| rival == line.id);
        if let Some(conflict) = catalog.conflict().filter(|_| self.line.is_none())
            && (self.at == Moment::Newest || line.is_some_and(is_contested))
        {
            return Err(ArchiveError::Refused(format!(
                "{conflict}; choose one with --line, or for good with `sternpost backup hand-over URL --line TIMELINE`"
            )));
        }

        let line = line.ok_or_else(|| self.out_of_range(catalog))?;
        let mut successors = self.lines(catalog).skip_while(|earlier| earlier.id != line.id).skip(1);
        match successors.find(|later| self.lacks_full_in(later, line)) {
            Some(later) => Err(ArchiveError::Refused(format!(
                "the timeline {} has later changes, but no full snapshot before them; \
                 `--line {}` restores the timeline before it, see `sternpost backup list`",
                later.id, line.id
            ))),
            None => self.check_not_abandoned(catalog, line).map(|()| line),
        }
    }

    /// Refuses a time after the end of a line, if a later line had begun by then. That one was production, and is pruned
    /// or has no full yet.
    fn check_not_abandoned(&self, catalog: &Catalog, line: &LineObjects) -> Result<(), ArchiveError> {
        let (Moment::Time(time_ms), None) = (self.at, self.line) else { return Ok(()) };
        let Some(end) = line.newest().filter(|end| self.at.is_after(*end)) else { return Ok(()) };

        let successors = catalog.ownership.succession().iter().skip_while(|id| **id != line.id).skip(1);
        let is_idle_owner = |id: LineId| catalog.ownership.is_current(id) && catalog.end_of(id).is_none();
        match successors.copied().find(|id| id.begun_ms() <= time_ms && !is_idle_owner(*id)) {
            Some(later) => Err(ArchiveError::Refused(format!(
                "the backup lacks {}: the timeline {later} had begun by then, and has no full snapshot that early; \
                 `--line {}` restores the timeline before it, which ends at {end}",
                self.at.spelt(),
                line.id
            ))),
            None => Ok(()),
        }
    }

    /// True if a successor of the chosen line has changes before the moment, although it has no full for them.
    fn lacks_full_in(&self, successor: &LineObjects, chosen: &LineObjects) -> bool {
        match self.at {
            Moment::Newest => !successor.objects.is_empty(),
            Moment::Revision(_) => false,
            Moment::Time(_) => self.at.last_time_in(successor) > self.at.last_time_in(chosen),
        }
    }

    /// The lines that count, in the order in which they became current.
    pub fn lines<'a>(&self, catalog: &'a Catalog) -> impl DoubleEndedIterator<Item = &'a LineObjects> + use<'a> {
        let ids = self.line.map_or_else(|| catalog.ownership.succession().to_vec(), |chosen| vec![chosen]);
        ids.into_iter().filter_map(|id| catalog.line(id))
    }

    fn out_of_range(&self, catalog: &Catalog) -> ArchiveError {
        let reach = |line: &LineObjects| Some(Span { first: line.fulls().next()?.name.end, last: line.newest()? });
        let spans: Vec<String> = self.lines(catalog).filter_map(reach).map(|span| span.to_string()).collect();
        ArchiveError::Refused(match self.line {
            _ if !spans.is_empty() => format!("the backup lacks {}: it reaches {}", self.at.spelt(), spans.join(", ")),
            Some(line) => {
                format!("the backup has no full snapshot of the timeline {line}; see `sternpost backup list`")
            }
            None => "there is no full backup at this URL; check the bucket and the prefix".to_owned(),
        })
    }
}
