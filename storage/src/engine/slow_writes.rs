//! Keeps the waits of slow writes until a server logs them.

use std::sync::Mutex;
use std::time::Duration;

use crate::locks::lock;

/// Where the writes waited that took longer than [`SlowWrites::THRESHOLD`]. Each time is the longest of its stage, so
/// the stages may come from different writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SlowWrites {
    /// The number of slow writes.
    pub count: u64,
    /// From the call to the outcome.
    pub total: Duration,
    /// Behind earlier writes, or until kept history had made space.
    pub queue: Duration,
    /// For a flush, because the memory for recent changes was full or nearly so.
    pub flush: Duration,
    /// The reads for the conditions of transactions.
    pub conditions: Duration,
    /// For the WAL's fsync. A member also waits for a quorum, and applies the others' writes meanwhile.
    pub wal: Duration,
    /// The change of the state in memory, with the reads of previous versions.
    pub apply: Duration,
}

impl SlowWrites {
    /// A write that takes longer is slow.
    pub const THRESHOLD: Duration = Duration::from_millis(100);
}

/// When a frame passed each stage, on the monotonic clock.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FrameTimes {
    pub(crate) taken: Duration,
    pub(crate) admitted: Duration,
    pub(crate) decided: Duration,
    pub(crate) logged: Duration,
    pub(crate) applied: Duration,
}

/// The slow writes that nobody has taken yet.
#[derive(Debug, Default)]
pub(crate) struct PendingSlowWrites(Mutex<Option<SlowWrites>>);

impl PendingSlowWrites {
    /// Records the slow ones among the writes of a frame, given the time of each call.
    pub(crate) fn record(&self, frame: FrameTimes, calls: impl Iterator<Item = Duration>) {
        for called in calls.filter(|called| frame.applied.saturating_sub(*called) > SlowWrites::THRESHOLD) {
            let mut pending = lock(&self.0);
            let slow = pending.get_or_insert_default();

            slow.count += 1;
            for (longest, from, to) in [
                (&mut slow.total, called, frame.applied),
                (&mut slow.queue, called, frame.taken),
                (&mut slow.flush, frame.taken, frame.admitted),
                (&mut slow.conditions, frame.admitted, frame.decided),
                (&mut slow.wal, frame.decided, frame.logged),
                (&mut slow.apply, frame.logged, frame.applied),
            ] {
                *longest = to.saturating_sub(from).max(*longest);
            }
        }
    }

    pub(crate) fn take(&self) -> Option<SlowWrites> {
        lock(&self.0).take()
    }
}
