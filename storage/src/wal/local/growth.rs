//! Chooses the length of the next segment from the load, for a WAL with the standard segment size.
//!
//! A new segment stalls all writers for four or five fsyncs. With frames of 60 kB, a segment of 4 MiB lasts for 70
//! fsyncs, so those stalls set the 99th percentile. A busy WAL therefore sizes each segment for 1,000 frames like those
//! of the last one. A WAL that has been quiet for a minute gives its long files up again.

use std::time::Duration;

/// The frames that a segment should contain.
const FRAMES: u64 = 1000;
/// The longest segment, in short ones.
const LONGEST: u64 = 16;
/// A new segment is at most this many times as long as the one before it.
const STEP: u64 = 4;
/// A grown segment takes at most this share of the free space.
const FREE_PER_GROWN: u64 = 32;
/// A WAL is busy while it fills half a short segment within this time.
const BUSY_WITHIN: Duration = Duration::from_secs(60);

/// The limits and the load of a WAL whose segments may grow. Times are monotonic.
#[derive(Debug)]
pub(super) struct SegmentGrowth {
    short: u64,
    longest: u64,
    /// No segment grows the WAL beyond this size.
    pub(super) wal_bytes_max: u64,
    /// The bytes that were appended since `counted_from`, less than half a short segment.
    appended: u64,
    counted_from: Duration,
    busy_until: Duration,
}

impl SegmentGrowth {
    /// A start counts as load, so that a restart under load keeps the long files. `memtable_bytes` limits a segment:
    /// the WAL needs no more than that for unflushed frames.
    pub(super) fn new(short: u64, memtable_bytes: u64, wal_bytes_max: u64, now: Duration) -> SegmentGrowth {
        let longest = (LONGEST * short).min(memtable_bytes);
        SegmentGrowth { short, longest, wal_bytes_max, appended: 0, counted_from: now, busy_until: now + BUSY_WITHIN }
    }

    pub(super) fn record_append(&mut self, bytes: u64, now: Duration) {
        self.appended += bytes;
        if self.appended < self.short / 2 {
            return;
        }

        if now < self.counted_from + BUSY_WITHIN {
            self.keep_long_files(now);
        }
        self.appended = 0;
        self.counted_from = now;
    }

    /// Counts as busy for another minute.
    pub(super) fn keep_long_files(&mut self, now: Duration) {
        self.busy_until = now + BUSY_WITHIN;
    }

    pub(super) fn is_busy(&self, now: Duration) -> bool {
        now < self.busy_until
    }

    /// The length for frames of this mean size: a short segment times a power of two, so that files can be reused.
    pub(super) fn wanted(&self, frame_bytes: u64) -> u64 {
        let shorts = frame_bytes.saturating_mul(FRAMES).div_ceil(self.short).min(LONGEST);
        self.rounded_down((shorts.next_power_of_two() * self.short).min(self.longest))
    }

    /// The longest new file beside `log_bytes` of other files, on a volume with `free` bytes.
    pub(super) fn affordable(&self, log_bytes: u64, free: u64) -> u64 {
        self.rounded_down(self.wal_bytes_max.saturating_sub(log_bytes).min(free / FREE_PER_GROWN))
    }

    /// The longest new file behind a segment of this length.
    pub(super) fn after(&self, len: u64) -> u64 {
        self.rounded_down(len.saturating_mul(STEP))
    }

    fn rounded_down(&self, len: u64) -> u64 {
        self.short << (len / self.short).max(1).ilog2()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn growth(memtable_mib: u64) -> SegmentGrowth {
        SegmentGrowth::new(4 * MIB, memtable_mib * MIB, 176 * MIB, Duration::ZERO)
    }

    #[test]
    fn a_segment_holds_a_thousand_frames_within_its_limits() {
        let frames = [0, 4096, 5000, 20_000, 56_000, MIB, u64::MAX];
        assert_eq!(frames.map(|bytes| growth(64).wanted(bytes) / MIB), [4, 4, 8, 32, 64, 64, 64]);
        assert_eq!([1, 20, 1024].map(|memtables| growth(memtables).wanted(MIB) / MIB), [4, 16, 64]);
    }

    #[test]
    fn a_new_file_fits_the_reserve_for_the_log_and_the_free_space() {
        let affordable = |(wal, free): (u64, u64)| growth(64).affordable(wal * MIB, free * MIB) / MIB;
        assert_eq!([(64, 2048), (64, 2047), (128, 9000), (200, 9000), (4, 100)].map(affordable), [64, 32, 32, 4, 4]);
    }

    #[test]
    fn a_trickle_is_no_load() {
        let mut growth = growth(64);
        let busy_seconds = |growth: &mut SegmentGrowth, seconds: std::ops::Range<u64>, bytes: u64| {
            let append = |now: &Duration| {
                growth.record_append(bytes, *now);
                growth.is_busy(*now)
            };
            seconds.map(Duration::from_secs).filter(append).count()
        };
        assert_eq!(busy_seconds(&mut growth, 0..1000, 20_000), 60, "only the start");
        assert!(busy_seconds(&mut growth, 1000..2000, 200_000) > 975);
        assert!(busy_seconds(&mut growth, 2000..3000, 20_000) < 120);
    }
}
