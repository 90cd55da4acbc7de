//! Finds the objects that were dated by a clock that was ahead. The times of a timeline never decrease, so all later
//! objects are misdated too.

use std::fmt;

use storage::Revision;

use crate::bucket::Bucket;
use crate::catalog::{Catalog, TimelineObjects};
use crate::format::point::Point;
use crate::format::timeline::TimelineId;
use crate::reading::choice::Moment;

/// Two clocks may differ by so much.
const CLOCK_SKEW_MAX_MS: u64 = 600_000;

/// The part of a timeline that a clock has dated while it was ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Misdating {
    timeline: TimelineId,
    /// The last object before that part; zeros if there is none.
    last_correct: Point,
    first: Point,
    last: Revision,
    /// From this time on, the next timeline has the right times.
    corrected_ms: Option<u64>,
}

impl TimelineObjects {
    /// `None` if no object is dated clearly after `now_ms`.
    pub fn misdating(&self, now_ms: u64) -> Option<Misdating> {
        self.misdating_beyond(now_ms, CLOCK_SKEW_MAX_MS)
    }

    fn misdating_beyond(&self, now_ms: u64, skew_ms: u64) -> Option<Misdating> {
        let newest = self.newest().filter(|newest| newest.time_ms > now_ms.saturating_add(skew_ms))?;
        let ends = || self.objects.iter().map(|object| object.name.end);
        let last_past = ends().take_while(|end| end.time_ms <= now_ms).last();

        let last_correct = self.before_jump(now_ms).or(last_past).unwrap_or_default();
        let first = ends().find(|end| *end > last_correct)?;
        Some(Misdating { timeline: self.id, last_correct, first, last: newest.revision, corrected_ms: None })
    }

    /// The last object before the clock jumped ahead. The jump shows as a gap between two objects that is at least as
    /// long as the newest object's lead on `now_ms`.
    fn before_jump(&self, now_ms: u64) -> Option<Point> {
        let lead_ms = self.newest()?.time_ms.saturating_sub(now_ms);
        let ends = || self.objects.iter().map(|object| object.name.end);
        let is_jump =
            |(before, after): &(Point, Point)| before.time_ms <= now_ms && before.time_ms + lead_ms <= after.time_ms;
        ends().zip(ends().skip(1)).rfind(is_jump).map(|(before, _)| before)
    }
}

impl Catalog {
    /// As [`TimelineObjects::misdating`]. It also finds a part whose wrong times are no longer in the future, by
    /// comparing them with the timeline that has continued it.
    pub fn misdating(&self, timeline: &TimelineObjects, now_ms: u64) -> Option<Misdating> {
        let corrected = || {
            let next = self.timeline(self.ownership.continuation(timeline.id, timeline.newest()?.revision)?)?;
            let corrected_ms = next.fulls().next()?.name.end.time_ms;
            let misdating =
                timeline.misdating_beyond(corrected_ms.min(next.id.begun_ms()), Misdating::STEP_MS_MIN / 2)?;
            Some(Misdating { corrected_ms: Some(corrected_ms), ..misdating })
        };
        corrected().or_else(|| timeline.misdating(now_ms))
    }

    /// True if a timeline is ahead of its writer's clock, and that clock is right. The second condition matters: a new
    /// timeline that is dated too early could have its parent pruned.
    pub fn needs_new_timeline(&self, bucket: &Bucket, timeline: &TimelineObjects, now_ms: u64) -> bool {
        let does_bucket_agree = self.written_ms <= now_ms + Misdating::STEP_MS_MIN / 2;
        // A directory has the clock of the writer.
        let has_jump = bucket.is_directory() && timeline.before_jump(now_ms).is_some();
        timeline.misdating_beyond(now_ms, Misdating::STEP_MS_MIN).is_some() && (does_bucket_agree || has_jump)
    }
}

impl Misdating {
    /// A smaller backward step of the clock begins no new timeline.
    pub const STEP_MS_MIN: u64 = 60_000;

    /// True if a later timeline has this moment with its right time.
    pub fn is_corrected_at(&self, moment: Moment) -> bool {
        self.corrected_ms.is_some_and(|time_ms| moment.includes(Point { revision: self.last, time_ms }))
    }

    /// True for a time that may lie within this part.
    pub fn obscures(&self, moment: Moment) -> bool {
        matches!(moment, Moment::Time(time_ms) if time_ms > self.last_correct.time_ms)
    }
}

impl fmt::Display for Misdating {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Misdating { timeline, last_correct, first, last, .. } = self;
        write!(f, "the line {timeline} is dated in the future from {first} on, so a clock is or was wrong ")?;
        write!(f, "between the revisions {} and {last}", last_correct.revision.max(Revision::FIRST))
    }
}
