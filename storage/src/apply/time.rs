//! The store's time: it follows the frames, and goes back only by a logged command.
//!
//! A frame with an earlier time may just have been delayed, so it changes nothing. A writer whose clock is clearly behind
//! the store's time logs a *set-back*. The changes that the wrong clock has dated become undated; see
//! `read/times.rs`.
//!
//! | the clock | the changes that become undated |
//! |---|---|
//! | is set back by up to a minute | those with a time in the future |
//! | is set back by more | those since it jumped ahead, which has left a gap of that length; all, if there is no gap |
//! | then jumps ahead by 50 to 200 % of that | those since the set-back too, because that was the mistake |
//!
//! Times are no part of a fingerprint, so members of release 0.6.0 may ignore a set-back.

use std::ops::RangeInclusive;

use crate::api::error::Error;
use crate::api::types::{LeaseId, MemberId, Position, Revision, WriterId};
use crate::apply::command::Command;
use crate::apply::{Incoming, State};
use crate::read::Sources;
use crate::recent::rows::WriterRow;

/// A clock may be so far behind the store's time, which then stands still.
const SKEW_MS: u64 = 5000;
/// A smaller set-back is taken for the correction of a drift.
const DRIFT_MS: u64 = 60_000;
/// How far back a set-back looks for the jump ahead.
const SEARCH_MS: u64 = 7 * 24 * 3_600_000;
const STEP_MARKS: usize = 4096;

/// No term has this bit. With it, the expiry of lease 0 is a set-back, and the other bits are the time that it corrects.
const SETS_BACK: u64 = 1 << 62;
/// The row of this writer has the last set-back: the time before it as its generation, and the time after it as its number.
const CLOCK_WRITER: MemberId = MemberId(u64::MAX);

/// The time of the newest frame, and the last set-back, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoreTime {
    now_ms: u64,
    set_back_from_ms: u64,
    set_back_to_ms: u64,
}

/// A step of the clock after which the store has corrected its history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClockCorrection {
    /// Negative if the clock went back.
    pub step_ms: i64,
    /// The revisions that have lost their times; it may be empty.
    pub undated: RangeInclusive<Revision>,
}

impl StoreTime {
    /// True if a frame with this time would correct the history. Until then, stored times must not be compared with it.
    pub(crate) fn awaits_correction(self, wall_ms: u64) -> bool {
        self.set_back(wall_ms).is_some() || self.is_return(wall_ms)
    }

    /// The command to log if the clock is clearly behind.
    pub(crate) fn set_back(self, wall_ms: u64) -> Option<Command> {
        let command = Command::LeaseExpire(LeaseId(0), Position(SETS_BACK | self.now_ms));
        (wall_ms.saturating_add(SKEW_MS) < self.now_ms).then_some(command)
    }

    /// True if the clock has jumped towards where it would be without the last set-back.
    fn is_return(self, wall_ms: u64) -> bool {
        let jump_ms = wall_ms.saturating_sub(self.now_ms);
        self.open_step_ms().is_some_and(|step_ms| jump_ms >= step_ms / 2 && jump_ms / 2 <= step_ms)
    }

    /// True if an idle store should log the time, so that its idleness does not pass for such a jump.
    pub(crate) fn needs_tick(self, wall_ms: u64) -> bool {
        self.open_step_ms().is_some_and(|step_ms| wall_ms.saturating_sub(self.now_ms) >= step_ms / 4)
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
        // Another member's set-back may have come first.
        let is_asked = frame.commands.iter().any(|command| match command {
            Command::LeaseExpire(LeaseId(0), Position(mark)) => {
                mark & SETS_BACK != 0 && mark ^ SETS_BACK <= time.now_ms
            }
            _ => false,
        });

        let last_sound_ms = if is_asked && time.set_back(wall_ms).is_some() {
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
            sources.mark_at(time.set_back_to_ms.saturating_sub(1))?.map_or(0, |(at_ms, _)| at_ms)
        } else {
            self.applied.time_ms = time.now_ms.max(wall_ms);
            return Ok(None);
        };

        self.applied.time_ms = wall_ms;
        let undated = sources.undate(last_sound_ms, wall_ms, self.applied.revision)?;
        self.last_mark_ms = sources.mark_at(u64::MAX)?.map_or(0, |(at_ms, _)| at_ms);
        Ok(Some(ClockCorrection { step_ms: wall_ms.wrapping_sub(time.now_ms).cast_signed(), undated }))
    }

    fn store_set_back(&mut self, sources: &Sources, from_ms: u64, to_ms: u64) {
        let row = WriterRow { generation: from_ms, writer: WriterId(0), number: to_ms };
        self.writers.insert(CLOCK_WRITER, row);
        sources.active.write().writers.insert(CLOCK_WRITER, row);
    }
}

/// The time of the last mark before the clock went wrong; 0 if there is none.
fn last_sound_mark(sources: &Sources, from_ms: u64, to_ms: u64) -> Result<u64, Error> {
    let mark_at = |time_ms| Ok::<u64, Error>(sources.mark_at(time_ms)?.map_or(0, |(at_ms, _)| at_ms));
    let step_ms = from_ms - to_ms;
    if step_ms <= DRIFT_MS {
        return mark_at(to_ms);
    }

    let mut last_sound_ms = 0;
    let mut previous_ms = mark_at(to_ms.saturating_sub(SEARCH_MS))?;
    while previous_ms <= to_ms {
        let mut times: Vec<u64> = sources.marks(Some(previous_ms), STEP_MARKS)?.iter().map(|mark| mark.0).collect();
        if times.is_empty() {
            times.push(from_ms);
        }

        for time_ms in times {
            if previous_ms <= to_ms && time_ms - previous_ms >= step_ms - SKEW_MS {
                last_sound_ms = previous_ms;
            }
            previous_ms = time_ms;
        }
    }
    Ok(last_sound_ms)
}
