//! Estimates the memory in which the library remembers the streams that the server has reset.
//!
//! The server resets each stream that it answers before the request has ended, such as a refused watch. The library then keeps the
//! stream for some seconds, to ignore the frames that are still on their way. Its table never shrinks, so a burst of short requests
//! leaves megabytes behind on each connection. hyper has no setting for that, so `connection_memory.rs` charges the peak.
//!
//! The output does not show every reset: a client that cancels in time gets no RST_STREAM. So the input is counted. Each stream
//! counts, unless it becomes a request of a client that has logged in, and its body ends or fails before the server drops it.
//! The protocol errors of such a client are counted in the output. A client can hide one by cancelling the stream at once: the
//! library then reports only the cancellation. `Limits::local_resets_max` bounds those.

use std::time::{Duration, Instant};

use crate::edge::limits::Limits;

/// How long the library remembers a reset stream.
pub(super) const RETENTION: Duration = Duration::from_secs(5);
/// How many it remembers if no limit of streams is advertised. Otherwise it is twice that limit.
pub(in crate::edge) const DEFAULT_RESETS_MAX: usize = 8192;
/// The memory of one, with the spare capacity of the table and its entry in `writer.rs`.
const STREAM_BYTES: usize = 640;

/// The reset streams of one connection. Each remembered stream was reset in the current period or in the last one.
pub(in crate::edge) struct ResetStreams {
    total: usize,
    /// The start of the current period, which lasts for `RETENTION`.
    period_start: Instant,
    in_this_period: usize,
    in_last_period: usize,
    peak: usize,
    remembered_max: usize,
}

impl ResetStreams {
    pub(in crate::edge) fn new(limits: &Limits) -> ResetStreams {
        let twice = |streams: u32| (streams as usize).saturating_mul(2);
        ResetStreams {
            total: 0,
            period_start: Instant::now(),
            in_this_period: 0,
            in_last_period: 0,
            peak: 0,
            remembered_max: limits.advertised_streams_max().map_or(DEFAULT_RESETS_MAX, twice),
        }
    }

    /// The most memory that the reset streams have needed at one time.
    pub(in crate::edge) fn peak_bytes(&self) -> usize {
        self.peak.min(self.remembered_max) * STREAM_BYTES
    }

    /// Takes the count since the connection's start. It reads the clock only if that count has grown.
    pub(in crate::edge) fn update(&mut self, total: usize, clock: impl FnOnce() -> Instant) {
        if total <= self.total {
            return;
        }

        let now = clock();
        let age = now.duration_since(self.period_start);
        if age >= RETENTION {
            self.in_last_period = if age < 2 * RETENTION { self.in_this_period } else { 0 };
            self.in_this_period = 0;
            self.period_start = now;
        }

        self.in_this_period += total - self.total;
        self.total = total;
        self.peak = self.peak.max(self.in_last_period + self.in_this_period);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::tests::limits;

    #[test]
    fn a_burst_counts_up_to_the_librarys_limit_and_a_trickle_does_not_add_up() {
        for (streams_max, gap_ms, charged) in
            [(100, 0, 200), (u32::MAX, 0, DEFAULT_RESETS_MAX), (u32::MAX, 1000, 10), (u32::MAX, 10_000, 1)]
        {
            let mut resets = ResetStreams::new(&Limits { streams_max, ..limits() });
            let start = resets.period_start;
            for total in 1..10_000 {
                resets.update(total, || start + Duration::from_millis(total as u64 * gap_ms));
            }
            assert_eq!(resets.peak_bytes(), charged * STREAM_BYTES, "{streams_max} streams, {gap_ms} ms");
        }
    }
}
