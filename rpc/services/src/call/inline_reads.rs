//! Decides whether a short read may run inline, on a thread that serves connections.
//!
//! If the page is cached, reading one key is faster than handing the read to a blocking thread. A cache miss shows only
//! afterwards, so slow reads send the following reads to blocking threads for a while. A single slow read proves little: on a
//! busy machine its thread was probably preempted, and blocking threads would make the machine busier.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// A read that takes longer may have waited for the disk.
const SLOW: Duration = Duration::from_micros(500);
/// A read that takes longer is slow beyond doubt.
const VERY_SLOW: Duration = Duration::from_millis(20);
/// A second slow read within this many reads confirms the first.
const CONFIRMATION_READS: u32 = 32;
/// The number of reads sent to blocking threads after a confirmed slow one.
const BLOCKING_READS: u32 = 1000;

/// Remembers whether inline reads were slow recently.
#[derive(Debug, Default)]
pub(crate) struct InlineReads {
    blocking_reads_left: AtomicU32,
    confirmation_reads_left: AtomicU32,
}

impl InlineReads {
    /// True if the next read may run inline.
    pub(crate) fn allowed(&self) -> bool {
        !count_down(&self.blocking_reads_left)
    }

    /// Runs a read inline and times it.
    pub(crate) fn run_timed<T>(&self, read: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let done = read();
        self.took(begun.elapsed());
        done
    }

    fn took(&self, time: Duration) {
        if time <= SLOW {
            count_down(&self.confirmation_reads_left);
        } else if self.confirmation_reads_left.swap(CONFIRMATION_READS, Ordering::Relaxed) > 0 || time > VERY_SLOW {
            self.blocking_reads_left.store(BLOCKING_READS, Ordering::Relaxed);
        }
    }
}

/// False if the counter was zero already.
fn count_down(counter: &AtomicU32) -> bool {
    counter.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reads that are sent to blocking threads after inline reads of these durations.
    fn sent_away(times: &[Duration]) -> usize {
        let reads = InlineReads::default();
        times.iter().for_each(|time| reads.took(*time));
        (0..3000).filter(|_| !reads.allowed()).count()
    }

    #[test]
    fn slow_reads_count_if_they_are_close_together_or_very_slow() {
        let apart = |quick: usize| [vec![SLOW * 2], vec![SLOW; quick], vec![SLOW * 2]].concat();
        assert_eq!([0, 31, 32].map(|quick| sent_away(&apart(quick))), [1000, 1000, 0]);
        assert_eq!([VERY_SLOW, VERY_SLOW * 2].map(|time| sent_away(&[time])), [0, 1000]);
    }
}
