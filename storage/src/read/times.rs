//! Converts between revisions and wall-clock times.
//!
//! The first change after a second without a mark gets one. So all changes up to the next mark happened within a second
//! of this mark.

use crate::api::error::Error;
use crate::api::types::Revision;
use crate::read::Sources;
use crate::recent::MARK_INTERVAL_MS;

impl Sources {
    /// The newest mark at or before a time in milliseconds.
    pub(crate) fn mark_at(&self, time_ms: u64) -> Result<Option<(u64, Revision)>, Error> {
        let recent = self.parts().find_map(|part| {
            part.read().marks.range(..=time_ms).next_back().map(|(time_ms, revision)| (*time_ms, *revision))
        });
        recent.map_or_else(|| self.base.mark_at(time_ms), |mark| Ok(Some(mark)))
    }

    /// The newest revision that was certainly reached at a time; `None` if the marks do not reach back to it.
    pub(crate) fn reached_at(&self, time_ms: u64, current: Revision) -> Result<Option<Revision>, Error> {
        let mark = self.mark_at(time_ms)?;
        let next = self.marks(mark.map(|(at_ms, _)| at_ms), 1)?.pop();
        let before_next = next.map_or(current, |(_, revision)| Revision(revision.0 - 1).min(current));
        Ok(match mark {
            Some((at_ms, revision)) if time_ms - at_ms < MARK_INTERVAL_MS => Some(revision.min(current)),
            Some(_) => Some(before_next),
            None => (before_next == Revision::FIRST).then_some(before_next),
        })
    }

    /// The time of the newest mark at or below a revision. Marks are ordered by time, so this bisects.
    pub(crate) fn time_of(&self, revision: Revision) -> Result<Option<u64>, Error> {
        let first = self.marks(None, 1)?.pop().filter(|(_, first)| *first <= revision);
        let (Some((mut low, _)), Some((mut high, _))) = (first, self.mark_at(u64::MAX)?) else { return Ok(None) };
        let mut found = low;
        while low < high {
            let middle = high - (high - low) / 2;
            match self.mark_at(middle)? {
                Some((at_ms, marked)) if marked <= revision => (found, low) = (at_ms, middle),
                later => high = later.map_or(low, |(at_ms, _)| at_ms.saturating_sub(1)),
            }
        }
        Ok(Some(found))
    }
}
