//! Decides whether a short read may run inline, on a thread that serves connections.
//!
//! If the page is cached, reading one key is faster than handing the read to a blocking thread. A cache miss shows only
//! afterwards, so one slow read sends the following reads to blocking threads for a while.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// A read that takes longer has probably waited for the disk.
const LONG: Duration = Duration::from_micros(500);
/// The number of reads sent to blocking threads after a slow one.
const LONG_WAYS: u32 = 1000;

/// Tracks whether an inline read was slow recently.
#[derive(Debug, Default)]
pub(super) struct InlineReads {
    long_ways: AtomicU32,
}

impl InlineReads {
    /// True if the next read may run inline.
    pub(super) fn is_there(&self) -> bool {
        let one_less = |left: u32| left.checked_sub(1);
        self.long_ways.fetch_update(Ordering::Relaxed, Ordering::Relaxed, one_less).is_err()
    }

    /// Runs a read inline and times it.
    pub(super) fn spend<T>(&self, read: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let done = read();
        self.took(begun.elapsed());
        done
    }

    fn took(&self, time: Duration) {
        if time > LONG {
            self.long_ways.store(LONG_WAYS, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_long_read_a_thousand_go_the_long_way() {
        let patience = InlineReads::default();
        assert!(patience.is_there());
        patience.took(LONG);
        assert!(patience.is_there());
        patience.took(LONG * 2);
        assert_eq!((0..3000).filter(|_| !patience.is_there()).count(), 1000);
        assert_eq!(patience.spend(|| 7), 7);
    }
}
