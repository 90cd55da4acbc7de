//! The pacer decides who waits for whom when processors, disk or memory are short.
//!
//! Clients come first. The maintenance thread works in the background, and while nothing is urgent:
//!
//! - It writes pages of the database file back in small steps before each sync, as [`WriteBackStep`] says.
//! - It reads the values that a flush has left in the WAL into the page cache, in small steps too.
//! - It rests after each step of a sweep or a rewrite, as long as the step took, unless a memtable awaits its flush.
//!
//! The thread never yields within a step: on busy cores each yield costs it a time slice, and writes then wait for it.
//!
//! While a caller waits for a rewrite or a sweep, the thread is brisk: it writes contiguous pages back in larger steps,
//! and rests a quarter as long.
//!
//! A flush is urgent once the new active memtable is 25 % full. The thread then writes back in larger steps. If memory
//! goes on filling, `engine/commit/backpressure.rs` slows the clients down.
//!
//! While puts are refused or wait for lack of space, all work of the maintenance thread is urgent, and it never rests.
//!
//! All keyspaces of a process share its processors and mostly its disk, so they share the pacer.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

/// The fill from which a flush is urgent.
const URGENT_FROM: f64 = 0.25;

/// One step of reading values into the page cache.
const READ_BACK_BYTES: u64 = 256 << 10;

static URGENT: AtomicBool = AtomicBool::new(false);

thread_local! {
    static BACKGROUND: Cell<bool> = const { Cell::new(false) };
    static AWAITED: Cell<bool> = const { Cell::new(false) };
    static BRISK: Cell<bool> = const { Cell::new(false) };
}

/// The limits of one write-back step before a sync: a number of contiguous stretches and a number of bytes.
///
/// A plain sync sends all dirty pages to the disk at once, and the WAL's fsyncs queue behind them. Measured with two
/// minimal programs on a dedicated ext4 volume. One appends 1 KiB and syncs every millisecond. The other changes 4 MiB
/// of pages scattered over 1 GiB, syncs, and sleeps 50 ms. Sync latency of the first program:
///
/// | pages written back at once | p90 | p99 | the other's syncs |
/// |---|---|---|---|
/// | nobody else writes | 0.4 ms | 0.6 ms | |
/// | all | 2.9 ms | 5.8 ms | 41 ms |
/// | 64 | 2.8 ms | 4.7 ms | 45 ms |
/// | 16 | 1.0 ms | 2.2 ms | 54 ms |
/// | 4 | 0.5 ms | 2.3 ms | 80 ms |
/// | 1 | 0.5 ms | 1.3 ms | 141 ms |
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteBackStep {
    pub(crate) stretches: usize,
    pub(crate) bytes: u64,
}

impl WriteBackStep {
    /// The normal step, which keeps client latency low.
    pub(crate) const SMALL: WriteBackStep = WriteBackStep { stretches: 4, bytes: 64 << 10 };
    /// For a brisk thread. A copy writes contiguous pages, and one request for them costs little more than one for a
    /// page.
    pub(crate) const BRISK: WriteBackStep = WriteBackStep { stretches: 4, bytes: 512 << 10 };
    /// While a flush is urgent. All pages at once would delay the WAL as much, and be hardly faster.
    pub(crate) const LARGE: WriteBackStep = WriteBackStep { stretches: 64, bytes: 1 << 20 };
}

/// Decides who waits for whom.
pub(crate) struct Pacer;

impl Pacer {
    /// Marks the calling thread as one that works in the background.
    pub(crate) fn enter_background() {
        BACKGROUND.set(true);
    }

    /// Records how full the active memtable is while the other is flushed; 0 if no flush runs.
    pub(crate) fn set_fill(fill: f64) {
        Pacer::set_urgent(fill >= URGENT_FROM);
    }

    /// Records whether a flush is urgent.
    pub(crate) fn set_urgent(urgent: bool) {
        URGENT.store(urgent, Relaxed);
    }

    /// Records whether puts depend on the space that the calling thread makes.
    pub(crate) fn set_awaited(awaited: bool) {
        AWAITED.set(awaited);
    }

    /// Records whether a caller waits for a rewrite or a sweep by the calling thread.
    pub(crate) fn set_brisk(brisk: bool) {
        BRISK.set(brisk);
    }

    /// How long the calling thread rests after a step that took so long.
    pub(crate) fn rest_after(step: Duration) -> Duration {
        match (AWAITED.get(), BRISK.get()) {
            (true, _) => Duration::ZERO,
            (false, true) => step / 4,
            (false, false) => step,
        }
    }

    fn is_urgent() -> bool {
        AWAITED.get() || URGENT.load(Relaxed)
    }

    /// The bytes that this thread reads back at a time after a flush; `None` if it must not wait for them.
    pub(crate) fn read_back_bytes() -> Option<u64> {
        (BACKGROUND.get() && !Pacer::is_urgent()).then_some(READ_BACK_BYTES)
    }

    /// The write-back step of this thread; `None` if it uses a plain sync.
    pub(crate) fn write_back_step() -> Option<WriteBackStep> {
        let step = match (Pacer::is_urgent(), BRISK.get()) {
            (true, _) => WriteBackStep::LARGE,
            (false, true) => WriteBackStep::BRISK,
            (false, false) => WriteBackStep::SMALL,
        };
        BACKGROUND.get().then_some(step)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_puts_wait_for_writes_back_in_large_steps() {
        Pacer::enter_background();
        Pacer::set_awaited(true);
        assert_eq!(Pacer::write_back_step().map(|step| step.bytes), Some(WriteBackStep::LARGE.bytes));
        Pacer::set_awaited(false);
        BACKGROUND.set(false);
    }
}
