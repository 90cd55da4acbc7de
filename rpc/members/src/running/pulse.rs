//! Notices that the process did not run for a while, as in a paused virtual machine.
//!
//! Its sockets then hold requests whose clients have given up and written elsewhere. The cancellations lie behind those
//! requests, so new calls wait a moment after a pause, until the cancellations have been read.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The times are milliseconds since `begun`.
#[derive(Debug)]
pub(crate) struct Pulse {
    begun: Instant,
    last_beat_ms: AtomicU64,
    /// Until then calls wait.
    wary_until_ms: AtomicU64,
}

/// A longer gap between two beats is a pause.
const PAUSE_MIN_MS: u64 = 1000;
/// How long calls wait after a pause.
const WARY_MS: u64 = 200;

impl Pulse {
    pub(crate) fn new() -> Pulse {
        Pulse { begun: Instant::now(), last_beat_ms: AtomicU64::new(0), wary_until_ms: AtomicU64::new(0) }
    }

    /// Notes that the process runs, for ever.
    pub(crate) async fn keep_beating(&self) {
        loop {
            self.beat_at(self.now_ms());
            tokio::time::sleep(Duration::from_millis(PAUSE_MIN_MS / 4)).await;
        }
    }

    /// How long a call that arrives now must wait.
    pub(super) fn delay(&self) -> Option<Duration> {
        self.must_wait_at(self.now_ms()).then_some(Duration::from_millis(WARY_MS))
    }

    fn beat_at(&self, now_ms: u64) {
        if self.has_paused(now_ms) {
            self.wary_until_ms.store(now_ms + WARY_MS, Ordering::SeqCst);
        }
        self.last_beat_ms.store(now_ms, Ordering::SeqCst);
    }

    /// A call may run before the first beat after a pause, or after it.
    fn must_wait_at(&self, now_ms: u64) -> bool {
        self.has_paused(now_ms) || now_ms < self.wary_until_ms.load(Ordering::SeqCst)
    }

    fn has_paused(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.last_beat_ms.load(Ordering::SeqCst)) > PAUSE_MIN_MS
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_wait_only_just_after_a_pause() {
        let pulse = Pulse::new();
        pulse.beat_at(250);
        assert!(!pulse.must_wait_at(500));
        assert!(pulse.must_wait_at(8000));
        pulse.beat_at(8001);
        assert_eq!([8002, 8201].map(|now_ms| pulse.must_wait_at(now_ms)), [true, false]);
    }
}
