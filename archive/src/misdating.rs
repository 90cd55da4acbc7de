//! Finds the objects that were dated by a clock that was ahead. The times of a line never go back, so all later ones are too.

use std::fmt;

use crate::catalog::LineObjects;
use crate::format::line::LineId;
use crate::format::point::Point;
use crate::reading::choice::Moment;

/// Two clocks may differ by so much.
const CLOCK_SKEW_MAX_MS: u64 = 600_000;

/// The part of a line whose times lie in the future.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Misdating {
    line: LineId,
    /// The time of the last object before that part; 0 if there is none.
    last_sound_ms: u64,
    first: Point,
}

impl LineObjects {
    /// `None` if no object is dated clearly after `now_ms`.
    pub fn misdating(&self, now_ms: u64) -> Option<Misdating> {
        let is_sound = |end: &Point| end.time_ms <= now_ms.saturating_add(CLOCK_SKEW_MAX_MS);
        let ends = || self.objects.iter().map(|object| object.name.end);
        let first = ends().find(|end| !is_sound(end))?;
        let last_sound_ms = ends().take_while(is_sound).last().map_or(0, |end| end.time_ms);
        Some(Misdating { line: self.id, last_sound_ms, first })
    }
}

impl Misdating {
    /// True for a time that may lie within this part.
    pub fn obscures(&self, moment: Moment) -> bool {
        matches!(moment, Moment::Time(time_ms) if time_ms > self.last_sound_ms)
    }
}

impl fmt::Display for Misdating {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the line {} is dated in the future from {} on, so a clock is or was wrong", self.line, self.first)
    }
}
