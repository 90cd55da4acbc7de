//! Aligns the timers of periodic tasks, so that the tasks share their wake-ups.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

static FIRST_TICK: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The time until the next multiple of `interval`, counted from one instant for the whole process. If one task's
/// interval divides another's, the two wake together.
pub fn until_aligned_tick(interval: Duration) -> Duration {
    let passed = FIRST_TICK.elapsed().as_nanos().checked_rem(interval.as_nanos()).unwrap_or(0);
    interval - Duration::from_nanos(u64::try_from(passed).unwrap_or(0))
}
