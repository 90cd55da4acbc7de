//! The store's time: it follows the frames, and goes back only by a logged command.
//!
//! A frame with an earlier time may just have been delayed, so it changes nothing. A writer whose clock is clearly behind
//! the store's time logs a *set-back*. The changes that the wrong clock has dated become undated; see
//! `mvcc/read/times.rs`.
//!
//! | the clock | the changes that become undated |
//! |---|---|
//! | is set back by up to a minute | those with a time in the future |
//! | is set back by more | those since it jumped ahead, which has left a pause of that length between two changes; without one, those in the future |
//! | then jumps ahead by 50 to 200 % of that | those since the set-back too, because that was the mistake |
//!
//! A clock that is behind from the start of a process is usually late, and is soon corrected. So the writer first logs a
//! *doubt*, and the store's time stands still. The doubt ends with the first frame that is not behind, and only the
//! changes since the doubt become undated. If the clock stays behind for five minutes, a set-back follows.
//! `engine/wall_clock.rs` chooses between the two commands.
//!
//! Times are no part of a fingerprint, so members that disagree on them have not diverged.
//!
//! A time between the last change before a doubt and the doubt's end is refused. A jump ahead that leaves the clock behind
//! begins the five minutes anew. The table's last row applies only until the clock has reached its old time again.

use std::ops::RangeInclusive;

use crate::memtable::MARK_INTERVAL_MS;
use crate::memtable::rows::WriterRow;
use crate::model::error::Error;
use crate::model::types::{MemberId, Revision, WriterId};
use crate::mvcc::apply::command::Command;
use crate::mvcc::apply::{Incoming, State};
use crate::mvcc::read::Sources;

/// A clock may be so far behind the store's time, which then stands still.
pub(crate) const SKEW_MS: u64 = 5000;
/// The time that a machine gets after a start to correct its clock.
pub(crate) const BOOT_GRACE_MS: u64 = 300_000;
/// A smaller set-back is taken for the correction of a drift.
const DRIFT_MS: u64 = 60_000;
/// How far back a set-back looks for the jump ahead.
const SEARCH_MS: u64 = 7 * 24 * 3_600_000;
const STEP_MARKS: usize = 4096;

/// The row of this writer has the last set-back: the time before it as its generation, and the time after it as its number.
/// Its writer's id is the time of the frame that began an open doubt, or 0.
const CLOCK_WRITER: MemberId = MemberId(u64::MAX);

/// The time of the newest frame, and the last set-back, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoreTime {
    now_ms: u64,
    set_back_from_ms: u64,
    set_back_to_ms: u64,
    /// What the doubted clock showed when the open doubt began. It is stored, so that the grace also ends for a program
    /// that only ever runs for a moment.
    doubted_since_ms: Option<u64>,
}

/// What a writer logs if its clock is clearly behind the store's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeCorrection {
    Doubt,
    SetBack { from_ms: u64 },
}

/// A step of the clock after which the store has corrected the times of its revisions.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockCorrection {
    /// Negative if the clock went back.
    pub step_ms: i64,
    /// The revisions that have lost their times; it may be empty.
    pub undated: RangeInclusive<Revision>,
}

impl StoreTime {
    pub(crate) fn now_ms(self) -> u64 {
        self.now_ms
    }

    /// True if the times of revisions must be corrected for a clock that shows this time. Until then, stored times must
    /// not be compared with it.
    pub(crate) fn awaits_correction(self, wall_ms: u64) -> bool {
        self.is_ahead_of(wall_ms) || self.is_return(wall_ms) || self.doubted_since_ms.is_some()
    }

    /// True if the clock is clearly behind.
    pub(crate) fn is_ahead_of(self, wall_ms: u64) -> bool {
        wall_ms.saturating_add(SKEW_MS) < self.now_ms
    }

    pub(crate) fn has_open_doubt(self) -> bool {
        self.doubted_since_ms.is_some()
    }

    /// True if the open doubt covers a clock that shows this time. A clock that has gone back again needs a new one.
    pub(crate) fn doubts(self, wall_ms: u64) -> bool {
        self.doubted_since_ms.is_some_and(|since_ms| since_ms <= wall_ms.saturating_add(SKEW_MS))
    }

    /// True if the doubted clock has had its time to be corrected.
    pub(crate) fn has_doubted_enough(self, wall_ms: u64) -> bool {
        self.doubted_since_ms.is_some_and(|since_ms| wall_ms.saturating_sub(since_ms) >= BOOT_GRACE_MS)
    }

    /// True if a frame with this time ends an open doubt.
    fn ends_doubt(self, wall_ms: u64) -> bool {
        self.doubted_since_ms.is_some() && !self.is_ahead_of(wall_ms)
    }

    /// True if the clock has jumped towards where it would be without the last set-back.
    fn is_return(self, wall_ms: u64) -> bool {
        let jump_ms = wall_ms.saturating_sub(self.now_ms);
        self.open_step_ms().is_some_and(|step_ms| jump_ms >= step_ms / 2 && jump_ms / 2 <= step_ms)
    }

    /// True if an idle store should log the time: to end a doubt, to record such a jump, or so that its idleness does
    /// not pass for one.
    pub(crate) fn needs_tick(self, wall_ms: u64) -> bool {
        let idle_ms = wall_ms.saturating_sub(self.now_ms);
        self.ends_doubt(wall_ms) || self.open_step_ms().is_some_and(|step_ms| idle_ms >= step_ms / 4)
    }

    /// The length of the last set-back, until the time has made up for it.
    fn open_step_ms(self) -> Option<u64> {
        let step_ms = self.set_back_from_ms.saturating_sub(self.set_back_to_ms);
        (step_ms > DRIFT_MS && self.now_ms < self.set_back_from_ms).then_some(step_ms)
    }
}

impl State {
    pub(crate) fn time(&self) -> StoreTime {
        let row = self.writers.get(&CLOCK_WRITER);
        StoreTime {
            now_ms: self.applied.time_ms,
            set_back_from_ms: row.map_or(0, |row| row.generation),
            set_back_to_ms: row.map_or(0, |row| row.number),
            doubted_since_ms: row.map(|row| row.writer.0).filter(|since_ms| *since_ms > 0),
        }
    }

    /// The time for the mark of a change, if one is due: at most once a second.
    ///
    /// During a doubt only the first change gets a mark. It lies after the store's time, and so after all sound marks.
    pub(super) fn due_mark_ms(&self) -> Option<u64> {
        let StoreTime { now_ms, doubted_since_ms, .. } = self.time();
        match doubted_since_ms {
            Some(_) if self.last_mark_ms <= now_ms => Some(now_ms + 1),
            None if now_ms >= self.last_mark_ms.saturating_add(MARK_INTERVAL_MS) => Some(now_ms),
            _ => None,
        }
    }

    /// Takes the time of a new frame, before its commands.
    pub(super) fn take_time(
        &mut self,
        sources: &Sources,
        frame: &Incoming<'_>,
    ) -> Result<Option<ClockCorrection>, Error> {
        let time = self.time();
        let wall_ms = frame.header.time_ms;
        let has_doubt = || frame.commands.contains(&Command::CorrectTime(TimeCorrection::Doubt));
        let has_set_back = || {
            frame.commands.iter().any(|command| match command {
                // Another member's set-back may have come first.
                Command::CorrectTime(TimeCorrection::SetBack { from_ms }) => *from_ms <= time.now_ms,
                _ => false,
            })
        };

        let mut now_ms = wall_ms;
        let last_sound_ms = if time.is_ahead_of(wall_ms) && has_set_back() {
            self.set_leases_back(sources, wall_ms);
            // A machine without a battery clock may boot several times before it learns the time.
            match time.open_step_ms() {
                Some(_) => self.store_set_back(sources, time.set_back_from_ms, wall_ms.min(time.set_back_to_ms)),
                None => self.store_set_back(sources, time.now_ms, wall_ms),
            }
            last_sound_mark(sources, time.now_ms, wall_ms)?
        } else if time.is_return(wall_ms) {
            // The rest of the way may follow in another jump.
            self.store_set_back(sources, time.set_back_from_ms, wall_ms);
            mark_time(sources, time.set_back_to_ms.saturating_sub(1))?
        } else if time.ends_doubt(wall_ms) {
            self.store_time(sources, StoreTime { doubted_since_ms: None, ..time });
            now_ms = time.now_ms.max(wall_ms);
            time.now_ms
        } else {
            if time.is_ahead_of(wall_ms) && has_doubt() {
                self.store_time(sources, StoreTime { doubted_since_ms: Some(wall_ms), ..time });
            }
            self.applied.time_ms = time.now_ms.max(wall_ms);
            return Ok(None);
        };

        self.applied.time_ms = now_ms;
        let undated = sources.undate(last_sound_ms, now_ms, self.applied.revision)?;
        self.last_mark_ms = mark_time(sources, u64::MAX)?;
        Ok(Some(ClockCorrection { step_ms: wall_ms.wrapping_sub(time.now_ms).cast_signed(), undated }))
    }

    /// Undates the revision that was just applied: it was made at some time since the last dated one.
    pub(super) fn undate_newest(&mut self, sources: &Sources) -> Result<(), Error> {
        // Without a mark, no earlier time leads to a revision anyway.
        let Some(before_mark_ms) = self.last_mark_ms.checked_sub(1) else { return Ok(()) };
        let continues_stretch = sources.undated_from(before_mark_ms)?.is_some();
        let last_sound_ms = before_mark_ms + if continues_stretch { 0 } else { MARK_INTERVAL_MS };

        self.mark(sources);
        sources.undate(last_sound_ms, self.applied.time_ms, self.applied.revision)?;
        self.last_mark_ms = mark_time(sources, u64::MAX)?;
        Ok(())
    }

    /// Also ends an open doubt.
    fn store_set_back(&mut self, sources: &Sources, set_back_from_ms: u64, set_back_to_ms: u64) {
        self.store_time(sources, StoreTime { set_back_from_ms, set_back_to_ms, doubted_since_ms: None, ..self.time() });
    }

    fn store_time(&mut self, sources: &Sources, time: StoreTime) {
        let writer = WriterId(time.doubted_since_ms.unwrap_or(0));
        let row = WriterRow { generation: time.set_back_from_ms, writer, number: time.set_back_to_ms };
        self.writers.insert(CLOCK_WRITER, row);
        sources.active.write().writers.insert(CLOCK_WRITER, row);
    }
}

/// The time of the newest mark at or before a time; 0 if there is none.
fn mark_time(sources: &Sources, time_ms: u64) -> Result<u64, Error> {
    Ok(sources.mark_at(time_ms)?.map_or(0, |(at_ms, _)| at_ms))
}

/// The time of the last mark before the clock jumped ahead. If no pause shows that jump, it is the last mark that is
/// not in the future. 0 if there is none.
fn last_sound_mark(sources: &Sources, from_ms: u64, to_ms: u64) -> Result<u64, Error> {
    let step_ms = from_ms - to_ms;
    let mut last_sound_ms = mark_time(sources, to_ms)?;
    if step_ms <= DRIFT_MS {
        return Ok(last_sound_ms);
    }

    let mut previous_ms = mark_time(sources, to_ms.saturating_sub(SEARCH_MS))?;
    while previous_ms <= to_ms {
        let mut times: Vec<u64> = sources.marks(Some(previous_ms), STEP_MARKS)?.iter().map(|mark| mark.0).collect();
        if times.is_empty() {
            times.push(from_ms);
        }

        for time_ms in times {
            // The time before the first mark is no pause.
            if (1..=to_ms).contains(&previous_ms) && time_ms - previous_ms >= step_ms - SKEW_MS {
                last_sound_ms = previous_ms;
            }
            previous_ms = time_ms;
        }
    }
    Ok(last_sound_ms)
}
