//! Measures the memory in which the library remembers the streams that the server has reset.
//!
//! The server resets each stream that it answers before the request has ended, such as a refused watch. The library then keeps the
//! stream for some seconds, to ignore the frames that are still on their way. Its table never shrinks, so a burst of short requests
//! leaves megabytes behind on each connection. hyper has no setting for that. So the RST_STREAM frames of the output are counted,
//! and `connection_memory.rs` charges the highest count.

use std::time::{Duration, Instant};

use super::frame_head::{FrameHead, HEAD_BYTES, RST_STREAM};
use crate::edge::limits::Limits;

/// How long the library remembers a reset stream.
const RETENTION: Duration = Duration::from_secs(5);
/// How many it remembers if no limit of streams is advertised. Otherwise it is twice that limit.
pub(in crate::edge) const DEFAULT_RESETS_MAX: usize = 8192;
/// The memory of one, with the spare capacity of the table.
const STREAM_BYTES: usize = 640;

/// Follows the frames of one connection's output.
pub(in crate::edge) struct ResetStreams {
    /// The part of the next frame's head that was written.
    head: Vec<u8>,
    /// The bytes before that head.
    payload_left: usize,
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
            head: Vec::new(),
            payload_left: 0,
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

    /// Reads the next bytes of the output.
    pub(in crate::edge) fn follow(&mut self, mut output: &[u8]) {
        while output.len() > self.payload_left {
            let after_payload = output.split_at(self.payload_left).1;
            let (part, rest) = after_payload.split_at(after_payload.len().min(HEAD_BYTES - self.head.len()));
            self.head.extend_from_slice(part);
            self.payload_left = 0;
            output = rest;

            if let Some(head) = FrameHead::parse(&self.head) {
                self.head.clear();
                self.payload_left = head.length;
                if head.kind == RST_STREAM {
                    self.count_reset(Instant::now());
                }
            }
        }
        self.payload_left -= output.len();
    }

    /// Each remembered stream was reset in this period or in the last one.
    fn count_reset(&mut self, now: Instant) {
        let age = now.duration_since(self.period_start);
        if age >= RETENTION {
            self.in_last_period = if age < 2 * RETENTION { self.in_this_period } else { 0 };
            self.in_this_period = 0;
            self.period_start = now;
        }

        self.in_this_period += 1;
        self.peak = self.peak.max(self.in_last_period + self.in_this_period);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edge::tests::frames::frame;
    use crate::edge::tests::limits;

    #[test]
    fn the_resets_of_any_output_are_counted_however_it_is_cut() {
        let mut rng = kit::Rng::new(kit::seed());
        for _ in 0..500 {
            let kinds: Vec<u8> = (0..rng.below(20)).map(|_| *rng.pick(&[0, 1, RST_STREAM])).collect();
            let frames = kinds.iter().map(|kind| frame(*kind, 0, 1, &vec![RST_STREAM; *rng.pick(&[0, 4, 9, 300])]));
            let output: Vec<u8> = frames.flatten().collect();

            let mut resets = ResetStreams::new(&limits());
            output.chunks(1 + rng.below(40)).for_each(|piece| resets.follow(piece));
            assert_eq!(resets.peak, kinds.iter().filter(|kind| **kind == RST_STREAM).count());
        }
    }

    #[test]
    fn a_burst_counts_up_to_the_librarys_limit_and_a_trickle_does_not_add_up() {
        for (streams_max, gap_ms, charged) in
            [(100, 0, 200), (u32::MAX, 0, DEFAULT_RESETS_MAX), (u32::MAX, 1000, 10), (u32::MAX, 10_000, 1)]
        {
            let mut resets = ResetStreams::new(&Limits { streams_max, ..limits() });
            let start = resets.period_start;
            (0..10_000).for_each(|nth| resets.count_reset(start + Duration::from_millis(nth * gap_ms)));
            assert_eq!(resets.peak_bytes(), charged * STREAM_BYTES, "{streams_max} streams, {gap_ms} ms");
        }
    }
}
