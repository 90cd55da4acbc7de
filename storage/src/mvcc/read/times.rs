//! Converts between revisions and wall-clock times.
//!
//! The first change after a second without a mark gets one. So all changes up to the next mark happened within a second
//! of this mark.
//!
//! Two marks of one revision, a millisecond apart, begin an *undated stretch*. It ends with the next mark, and includes
//! the revision of that one. The first mark of a memtable replaces all marks from its time on, in older memtables and
//! in the database file.

use std::ops::RangeInclusive;

use crate::memtable::MARK_INTERVAL_MS;
use crate::model::error::Error;
use crate::model::types::Revision;
use crate::mvcc::read::Sources;

/// A time in milliseconds since 1970, and the revision that the store had reached then.
type Mark = (u64, Revision);

/// The time of some revisions.
#[derive(Debug)]
pub(crate) struct SharedTime {
    pub(crate) time_ms: Option<u64>,
    pub(crate) revisions: RangeInclusive<Revision>,
}

/// True if two successive marks begin an undated stretch.
pub fn begins_undated(first: (u64, Revision), second: (u64, Revision)) -> bool {
    second == (first.0.saturating_add(1), first.1)
}

impl Sources {
    /// At most `max` marks later than the time `behind`, oldest first.
    pub(crate) fn marks(&self, behind: Option<u64>, max: usize) -> Result<Vec<Mark>, Error> {
        let from = behind.map_or(0, |time_ms| time_ms.saturating_add(1));
        let mut marks = self.db.marks(behind, max)?;
        for memtable in self.frozen.iter().chain([&self.active]) {
            let memtable = memtable.read();
            let Some(first_ms) = memtable.marks.keys().next() else { continue };
            marks.retain(|(time_ms, _)| time_ms < first_ms);
            marks.extend(memtable.marks.range(from..).take(max).map(|(time_ms, revision)| (*time_ms, *revision)));
        }
        marks.truncate(max);
        Ok(marks)
    }

    /// Replaces the marks after `last_sound_ms` by an undated stretch up to now. Returns its revisions.
    pub(crate) fn undate(
        &self,
        last_sound_ms: u64,
        now_ms: u64,
        current: Revision,
    ) -> Result<RangeInclusive<Revision>, Error> {
        let Some((next_ms, first)) = self.marks(Some(last_sound_ms), 1)?.pop() else {
            return Ok(current.next()..=current);
        };
        // A stretch that has begun already goes on. Otherwise, keep clear of the sound mark, which may have this
        // revision.
        let (begin_ms, first) = self.undated_from(last_sound_ms)?.unwrap_or((next_ms.min(last_sound_ms + 2), first));

        let marks = &mut self.active.write().marks;
        marks.retain(|time_ms, _| *time_ms < begin_ms);
        marks.extend([(begin_ms, first), (begin_ms + 1, first), (now_ms.max(begin_ms + 3), current)]);
        Ok(first..=current)
    }

    /// The first mark of the undated stretch that has this time.
    pub(crate) fn undated_from(&self, time_ms: u64) -> Result<Option<Mark>, Error> {
        let Some(mark) = self.mark_at(time_ms)? else { return Ok(None) };
        if let Some(before) = self.mark_at(mark.0.saturating_sub(1))?.filter(|before| begins_undated(*before, mark)) {
            return Ok(Some(before));
        }

        let after = self.mark_at(mark.0.saturating_add(1))?;
        Ok(after.is_some_and(|after| begins_undated(mark, after)).then_some(mark))
    }

    /// The revisions that the store may have had at a time within an undated stretch.
    pub(crate) fn undated_at(
        &self,
        time_ms: u64,
        current: Revision,
    ) -> Result<Option<RangeInclusive<Revision>>, Error> {
        let Some((begin_ms, first)) = self.undated_from(time_ms)? else { return Ok(None) };
        let last = self.marks(Some(begin_ms + 1), 1)?.pop().map_or(current, |(_, last)| last);
        Ok(Some(Revision(first.0 - 1)..=last))
    }

    /// The newest mark at or before a time in milliseconds.
    pub(crate) fn mark_at(&self, time_ms: u64) -> Result<Option<(u64, Revision)>, Error> {
        let memtables = self.memtables().find_map(|memtable| {
            memtable.read().marks.range(..=time_ms).next_back().map(|(time_ms, revision)| (*time_ms, *revision))
        });
        memtables.map_or_else(|| self.db.mark_at(time_ms), |mark| Ok(Some(mark)))
    }

    /// The newest revision that was certainly reached at a time; `None` if the marks do not tell.
    pub(crate) fn reached_at(&self, time_ms: u64, current: Revision) -> Result<Option<Revision>, Error> {
        if self.undated_from(time_ms)?.is_some() {
            return Ok(None);
        }

        let mark = self.mark_at(time_ms)?;
        let next = self.marks(mark.map(|(at_ms, _)| at_ms), 1)?.pop();
        let before_next = next.map_or(current, |(_, revision)| Revision(revision.0 - 1).min(current));
        Ok(match mark {
            Some((at_ms, revision)) if time_ms - at_ms < MARK_INTERVAL_MS => Some(revision.min(current)),
            Some(_) => Some(before_next),
            None => (before_next == Revision::FIRST).then_some(before_next),
        })
    }

    /// The time of a revision, up to a second early.
    pub(crate) fn time_of(&self, revision: Revision) -> Result<Option<u64>, Error> {
        let Some(time_ms) = self.last_mark_upto(revision)? else { return Ok(None) };
        // The mark may be the second or the last one of a stretch.
        let stretch = self.undated_at(time_ms.saturating_sub(1), revision)?;
        Ok(stretch.is_none_or(|stretch| *stretch.end() < revision).then_some(time_ms))
    }

    /// The time of a revision, and revisions up to `current` that certainly share it.
    pub(crate) fn shared_time_of(&self, revision: Revision, current: Revision) -> Result<SharedTime, Error> {
        let time_ms = self.time_of(revision)?;
        let Some(marked_ms) = time_ms else { return Ok(SharedTime { time_ms, revisions: revision..=revision }) };

        // The mark's own revision may end an undated stretch.
        let first = self.mark_at(marked_ms)?.map_or(revision, |(_, marked)| marked.next().min(revision));
        let last = self.marks(time_ms, 1)?.pop().map_or(current, |(_, next)| Revision(next.0 - 1).min(current));
        Ok(SharedTime { time_ms, revisions: first..=last })
    }

    /// The first known time from a revision on.
    pub(crate) fn time_since(&self, revision: Revision) -> Result<Option<u64>, Error> {
        let first = self.marks(None, 1)?.pop().map(|(time_ms, _)| time_ms);
        let Some(time_ms) = self.last_mark_upto(revision)?.or(first) else { return Ok(None) };
        match self.undated_from(time_ms)? {
            Some((begin_ms, _)) => Ok(self.marks(Some(begin_ms + 1), 1)?.pop().map(|(end_ms, _)| end_ms)),
            None => Ok(Some(time_ms)),
        }
    }

    /// The time of the newest mark at or below a revision. Marks are ordered by time, so this bisects.
    pub(crate) fn last_mark_upto(&self, revision: Revision) -> Result<Option<u64>, Error> {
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
