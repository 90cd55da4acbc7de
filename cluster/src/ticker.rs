//! Lets the Raft thread time its own ticks. When idle, it wakes only once per heartbeat interval, and then handles all
//! ticks of that interval together.

use std::sync::Arc;
use std::time::Duration;

use storage::Clock;

/// Counts the Raft ticks that have passed on `clock`, one per `period`.
pub(crate) struct Ticker {
    clock: Arc<dyn Clock>,
    period: Duration,
    /// The time of the last tick that `take_due` or `take_early` has consumed.
    last: Duration,
    /// The number of ticks for which the thread planned to sleep.
    stride: u32,
}

impl Ticker {
    pub(crate) fn new(clock: Arc<dyn Clock>, period: Duration) -> Ticker {
        assert!(!period.is_zero(), "a tick takes time");
        Ticker { last: clock.monotonic(), clock, period, stride: 1 }
    }

    /// Plans a sleep of `stride` ticks, and returns the time until they have passed.
    pub(crate) fn plan(&mut self, stride: u32) -> Duration {
        self.stride = stride;
        (self.last + self.period * stride).saturating_sub(self.clock.monotonic())
    }

    /// Consumes the ticks that have passed, and returns their number, capped at the planned `stride`. If this member
    /// hung, Raft would otherwise take the missed ticks for a time in which the other members were silent.
    pub(crate) fn take_due(&mut self) -> u32 {
        let passed = self.passed();
        self.last += self.period * passed;
        passed.min(self.stride)
    }

    /// Consumes the ticks that have passed while the Raft thread sleeps, and returns their number. Another thread calls
    /// this before it handles a Raft input itself. That thread should not wait for the disk, so the last planned tick,
    /// which may cause disk I/O, is left to the Raft thread.
    pub(crate) fn take_early(&mut self) -> u32 {
        let early = self.passed().min(self.stride - 1);
        self.last += self.period * early;
        self.stride -= early;
        early
    }

    fn passed(&self) -> u32 {
        let passed = self.clock.monotonic().saturating_sub(self.last).as_nanos() / self.period.as_nanos();
        u32::try_from(passed).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::clock::ManualClock;

    #[test]
    fn ticks_keep_their_beat_and_a_hang_counts_as_one_sleep() {
        let clock = Arc::new(ManualClock::default());
        let mut ticker = Ticker::new(clock.clone(), Duration::from_millis(25));

        let sleeps = [(1, 26), (4, 10), (4, 45), (4, 5000), (1, 5000)].map(|(stride, slept_ms)| {
            let planned_ms = ticker.plan(stride).as_millis();
            clock.advance(Duration::from_millis(slept_ms));
            (planned_ms, ticker.take_due())
        });
        assert_eq!(sleeps, [(25, 1), (99, 0), (89, 2), (94, 4), (19, 1)]);

        ticker.plan(4);
        let early = [10, 40, 5000].map(|passed_ms| {
            clock.advance(Duration::from_millis(passed_ms));
            ticker.take_early()
        });
        assert_eq!((early, ticker.take_due()), ([0, 2, 1], 1));
    }
}
