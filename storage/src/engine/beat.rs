//! The beat: under a steady load, writes whose clients can wait share one frame every few milliseconds.
//!
//! A frame costs a sync and several wake-ups, however few commands it has. The writes of Kubernetes arrive one by one,
//! so without the beat most get a frame of their own. Any other command ends the wait, and takes those writes along.

use std::time::Duration;

/// The time from one frame to the next. A sync that takes as long leaves nothing to wait for.
const BEAT: Duration = Duration::from_millis(4);
/// The load is measured over this time.
const WINDOW: Duration = Duration::from_millis(100);
/// The writes of one window from which a load is steady. Below that, most waits would find no second write.
const STEADY_WRITES: u32 = 30;

/// Decides how long the committer lets writes gather. All times are those of the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct Beat {
    window_begun: Duration,
    /// The writes that could wait, in this window.
    writes: u32,
    /// The previous window had enough of them.
    is_steady: bool,
    frame_begun: Duration,
}

impl Beat {
    /// Counts a write that may wait for the beat.
    pub(crate) fn count_write(&mut self, now: Duration) {
        let age = now.saturating_sub(self.window_begun);
        if age >= WINDOW {
            self.is_steady = self.writes >= STEADY_WRITES && age < 2 * WINDOW;
            self.window_begun = now;
            self.writes = 0;
        }

        self.writes = self.writes.saturating_add(1);
    }

    pub(crate) fn begin_frame(&mut self, now: Duration) {
        self.frame_begun = now;
    }

    /// The time until the next beat; `None` if a write need not wait.
    pub(crate) fn time_left(&self, now: Duration) -> Option<Duration> {
        let is_steady = self.is_steady && now < self.window_begun + 2 * WINDOW;
        let left = (self.frame_begun + BEAT).saturating_sub(now);
        (is_steady && !left.is_zero()).then_some(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// A beat after 300 ms of writes at this interval. Its last frame has just begun.
    fn after_writes_every(interval_ms: u32) -> (Beat, Duration) {
        let mut beat = Beat::default();
        let end = MS * 300;
        (0..=300 / interval_ms).for_each(|write| beat.count_write(MS * write * interval_ms));
        beat.begin_frame(end);
        (beat, end)
    }

    #[test]
    fn only_a_steady_load_waits_and_only_for_the_rest_of_a_beat() {
        let (light, now) = after_writes_every(5);
        assert_eq!(light.time_left(now), None);

        let (steady, now) = after_writes_every(2);
        assert_eq!([0, 1, 4, 50].map(|ms| steady.time_left(now + MS * ms)), [Some(BEAT), Some(BEAT - MS), None, None]);
    }

    #[test]
    fn the_beat_ends_with_the_load() {
        let (mut beat, now) = after_writes_every(2);
        let later = now + 2 * WINDOW;
        beat.begin_frame(later);
        assert_eq!(beat.time_left(later), None);

        beat.count_write(later);
        assert_eq!(beat.time_left(later), None);
    }
}
