//! Decides whether a short read may run inline, on a thread that serves connections.
//!
//! If the page is cached, reading one key is faster than handing the read to a blocking thread. A cache miss shows only
//! afterwards, so slow reads send the following reads to blocking threads for a while. A single slow read proves little: on a
//! busy machine its thread was probably preempted, and blocking threads would make the machine busier.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// A read that takes longer may have waited for the disk.
const LONG: Duration = Duration::from_micros(500);
/// A read that takes longer is slow beyond doubt.
const VERY_LONG: Duration = Duration::from_millis(20);
/// A second slow read within this many reads confirms the first.
const DOUBTED_READS: u32 = 32;
/// The number of reads sent to blocking threads after a confirmed slow one.
const LONG_WAYS: u32 = 1000;

/// Tracks whether an inline read was slow recently.
#[derive(Debug, Default)]
pub(crate) struct InlineReads {
    long_ways: AtomicU32,
    doubted: AtomicU32,
}

impl InlineReads {
    /// True if the next read may run inline.
    pub(crate) fn is_there(&self) -> bool {
        !count_down(&self.long_ways)
    }

    /// Runs a read inline and times it.
    pub(crate) fn spend<T>(&self, read: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let done = read();
        self.took(begun.elapsed());
        done
    }

    fn took(&self, time: Duration) {
        if time <= LONG {
            count_down(&self.doubted);
        } else if self.doubted.swap(DOUBTED_READS, Ordering::Relaxed) > 0 || time > VERY_LONG {
            self.long_ways.store(LONG_WAYS, Ordering::Relaxed);
        }
    }
}

/// False if the counter was zero already.
fn count_down(counter: &AtomicU32) -> bool {
    counter.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reads that are sent to blocking threads after inline reads of these durations.
    fn sent_away(times: &[Duration]) -> usize {
        let reads = InlineReads::default();
        times.iter().for_each(|time| reads.took(*time));
        (0..3000).filter(|_| !reads.is_there()).count()
    }

    #[test]
    fn slow_reads_count_if_they_are_close_together_or_very_slow() {
        let apart = |quick: usize| [vec![LONG * 2], vec![LONG; quick], vec![LONG * 2]].concat();
        assert_eq!([0, 31, 32].map(|quick| sent_away(&apart(quick))), [1000, 1000, 0]);
        assert_eq!([VERY_LONG, VERY_LONG * 2].map(|time| sent_away(&[time])), [0, 1000]);
    }
}
