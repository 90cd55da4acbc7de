//! A clock that a test moves.

use std::time::Duration;

use parking_lot::Mutex;
use storage::Clock;

#[derive(Debug, Default)]
pub(crate) struct ManualClock(Mutex<Duration>);

impl ManualClock {
    pub(crate) fn advance(&self, time: Duration) {
        *self.0.lock() += time;
    }
}

impl Clock for ManualClock {
    fn monotonic(&self) -> Duration {
        *self.0.lock()
    }

    fn wall_ms(&self) -> u64 {
        self.monotonic().as_millis() as u64
    }
}
