//! One beat for the periodic tasks of a process, so that they share their wake-ups.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

static FIRST_TICK: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The pause until the next multiple of `interval`. Tasks whose intervals divide each other wake together.
pub fn until_beat(interval: Duration) -> Duration {
    let passed = FIRST_TICK.elapsed().as_nanos().checked_rem(interval.as_nanos()).unwrap_or(0);
    interval - Duration::from_nanos(u64::try_from(passed).unwrap_or(0))
}
