//! A clock that a test advances by hand.

use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::locks::lock;
use crate::model::env::Clock;

/// 1 January 2026, 00:00 UTC.
const START_WALL_MS: u64 = 1_767_225_600_000;

/// A clock for tests, which stands still between the calls of [`advance`](ManualClock::advance). It starts on 1 January
/// 2026, 00:00 UTC. Clones share their time.
///
/// Pass it to [`KeyspaceBuilder::clock`](crate::KeyspaceBuilder::clock), after `simulated_disk`.
#[derive(Clone, Default)]
pub struct ManualClock {
    elapsed: Arc<Mutex<Duration>>,
    wakers: Arc<Mutex<Vec<Wake>>>,
}

type Wake = Arc<dyn Fn() + Send + Sync>;

impl ManualClock {
    /// A clock at its start.
    pub fn new() -> ManualClock {
        ManualClock::default()
    }

    /// Moves the time forward. Leases then expire and timeouts fire in the background, so wait for the effect, for
    /// example with a watch.
    pub fn advance(&self, time: Duration) {
        let mut elapsed = lock(&self.elapsed);
        *elapsed = elapsed.saturating_add(time);
        drop(elapsed);

        // Waking takes the keyspace's locks, under which its threads read this clock. So no lock of ours may be held.
        let wakers = lock(&self.wakers).clone();
        for wake in wakers {
            wake();
        }
    }
}

impl Clock for ManualClock {
    fn monotonic(&self) -> Duration {
        *lock(&self.elapsed)
    }

    fn wall_ms(&self) -> u64 {
        START_WALL_MS.saturating_add(u64::try_from(self.monotonic().as_millis()).unwrap_or(u64::MAX))
    }

    fn is_fixed(&self) -> bool {
        true
    }

    fn on_advance(&self, wake: Box<dyn Fn() + Send + Sync>) {
        lock(&self.wakers).push(wake.into());
    }
}

impl fmt::Debug for ManualClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ManualClock").field(&self.monotonic()).finish()
    }
}
