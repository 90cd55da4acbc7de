//! Decides how a server continues a timeline, from the names in the bucket and its own data.

use storage::{ChangeHold, Error, Revision};

use super::stored_tag;
use crate::catalog::TimelineObjects;
use crate::format::name::ObjectName;
use crate::format::point::Point;
use crate::format::timeline::TimelineKey;

/// The newest objects whose tags are compared with the data.
const COMPARED_MAX: usize = 8;

/// How a timeline continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resumption {
    /// The timeline has no full snapshot yet.
    Empty,
    /// Incrementals continue from this point.
    After(Point),
    /// The changes after this point are compacted, so only a full snapshot can follow.
    Hole(Point),
    /// This object disagrees with the store's data: the data directory was copied or rolled back. A new timeline must
    /// begin.
    Diverged(ObjectName),
}

impl Resumption {
    /// `current` is the store's revision at some time after the listing. Errors: `Compacted`, `Io`, `Corrupt`.
    pub fn of_objects(
        stored: Option<&TimelineObjects>,
        timeline: &TimelineKey,
        pin: &ChangeHold,
        current: Revision,
    ) -> Result<Resumption, Error> {
        let Some(stored) = stored else { return Ok(Resumption::Empty) };
        let spans = stored.spans();
        // The earliest gap that can still be filled.
        let resumable = spans.iter().map(|span| span.last).find(|last| last.revision >= pin.revision());
        let at_gap = stored.objects.iter().filter(|object| Some(object.name.end) == resumable);
        for name in stored.objects.iter().rev().take(COMPARED_MAX).chain(at_gap).map(|object| object.name) {
            let revision = name.end.revision;
            if revision > current || (revision >= pin.revision() && stored_tag(timeline, pin, revision)? != name.tag) {
                return Ok(Resumption::Diverged(name));
            }
        }
        Ok(match (resumable, spans.last()) {
            (Some(point), _) => Resumption::After(point),
            (None, Some(span)) => Resumption::Hole(span.last),
            (None, None) => Resumption::Empty,
        })
    }
}
