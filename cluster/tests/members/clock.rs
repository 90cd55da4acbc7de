//! The time of the world, and the clock and the randomness of one machine.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kit::Rng;
use storage::{Clock, Entropy};

/// One tick of a server with the default heartbeat.
pub(crate) const TICK: Duration = Duration::from_millis(25);
pub(crate) const TICKS_PER_SECOND: usize = 40;
pub(crate) const HEARTBEAT: Duration = Duration::from_millis(100);
pub(crate) const ELECTION: Duration = seconds(1);
/// The wall clock when a world begins.
const BEGIN_MS: u64 = 1_800_000_000_000;

pub(crate) const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// The true time; clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct WorldTime {
    ticks: Arc<AtomicU64>,
}

impl WorldTime {
    pub(crate) fn now(&self) -> Duration {
        TICK * self.ticks.load(Ordering::SeqCst) as u32
    }

    pub(crate) fn is_at_multiple_of(&self, interval: Duration) -> bool {
        self.now().as_millis().is_multiple_of(interval.as_millis())
    }

    pub(crate) fn wall_ms(&self) -> u64 {
        BEGIN_MS + self.now().as_millis() as u64
    }

    pub(crate) fn tick(&self) {
        self.ticks.fetch_add(1, Ordering::SeqCst);
    }
}

/// A clock whose wall time may be wrong.
#[derive(Debug)]
pub(crate) struct MachineClock {
    time: WorldTime,
    error_ms: AtomicI64,
}

impl MachineClock {
    pub(crate) fn new(time: WorldTime) -> MachineClock {
        MachineClock { time, error_ms: AtomicI64::new(0) }
    }

    pub(crate) fn set_error_ms(&self, error_ms: i64) {
        self.error_ms.store(error_ms, Ordering::SeqCst);
    }
}

impl Clock for MachineClock {
    fn monotonic(&self) -> Duration {
        self.time.now()
    }

    fn wall_ms(&self) -> u64 {
        self.time.wall_ms().saturating_add_signed(self.error_ms.load(Ordering::SeqCst))
    }
}

#[derive(Debug)]
pub(crate) struct SeededEntropy(pub(crate) Mutex<Rng>);

impl Entropy for SeededEntropy {
    fn next_u64(&self) -> u64 {
        self.0.lock().unwrap().number()
    }
}
