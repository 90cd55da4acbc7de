//! Tells the time that the process has run, which leaves out its pauses.
//!
//! In a paused virtual machine, or under SIGSTOP, renewals wait unread in the sockets while the monotonic clock goes
//! on. So the *running time* never gets further than `BEAT_INTERVAL_MAX` beyond the watchdog's last beat. No thread has
//! to notice the pause first: whichever wakes up earliest finds that half a second has passed.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The interval between two beats.
pub(crate) const BEAT_INTERVAL: Duration = Duration::from_millis(250);
/// The most running time between two beats.
const BEAT_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// Before the first beat, the running time is the monotonic time. All numbers are nanoseconds.
#[derive(Debug)]
pub(crate) struct Pauses {
    /// The length of all pauses up to the last beat.
    paused: AtomicU64,
    /// The running time at the last beat, or `NO_BEAT`.
    last_beat: AtomicU64,
}

const NO_BEAT: u64 = u64::MAX;

impl Default for Pauses {
    fn default() -> Pauses {
        Pauses { paused: AtomicU64::new(0), last_beat: AtomicU64::new(NO_BEAT) }
    }
}

impl Pauses {
    /// Records that the process runs. Only one thread calls this.
    pub(crate) fn beat(&self, now: Duration) {
        let running = self.running(now);
        // In this order: with the new beat and the old pauses, a reader would count another pause.
        self.paused.store(nanos(now.saturating_sub(running)), Ordering::SeqCst);
        self.last_beat.store(nanos(running), Ordering::SeqCst);
    }

    /// The running time at `now`, a recent monotonic time. One from before the last beat counts as that beat's.
    pub(crate) fn running(&self, now: Duration) -> Duration {
        let last_beat = self.last_beat.load(Ordering::SeqCst);
        if last_beat == NO_BEAT {
            return now;
        }

        let last_beat = Duration::from_nanos(last_beat);
        now.saturating_sub(self.paused()).clamp(last_beat, last_beat + BEAT_INTERVAL_MAX)
    }

    /// The monotonic time at which the running time reaches `running`, unless another pause comes first.
    pub(crate) fn monotonic(&self, running: Duration) -> Duration {
        running.saturating_add(self.paused())
    }

    /// The length of all pauses up to `now`.
    pub(crate) fn total(&self, now: Duration) -> Duration {
        now.saturating_sub(self.running(now))
    }

    fn paused(&self) -> Duration {
        Duration::from_nanos(self.paused.load(Ordering::SeqCst))
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(NO_BEAT - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_counts_for_half_a_second_before_and_after_the_beat_that_notices_it() {
        let pauses = Pauses::default();
        let ms = Duration::from_millis;
        assert_eq!(pauses.running(ms(9000)), ms(9000));

        pauses.beat(ms(9000));
        assert_eq!([9300, 16_000].map(|now| pauses.running(ms(now))), [ms(9300), ms(9500)]);

        pauses.beat(ms(16_000));
        assert_eq!([9300, 16_000, 16_100].map(|now| pauses.running(ms(now))), [ms(9500), ms(9500), ms(9600)]);
        assert_eq!((pauses.total(ms(16_100)), pauses.monotonic(ms(10_000))), (ms(6500), ms(16_500)));
    }
}
