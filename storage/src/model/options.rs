//! The options of a keyspace, and its environment: file system, clock and randomness.

use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use crate::fs::FileSystem;
use crate::model::env::{Clock, Entropy};

/// The limits of a keyspace. Later releases may add fields, so end a literal with `..Options::standard()`.
#[derive(Clone, Debug)]
pub struct Options {
    /// Memory for changes that are not in the database file yet, in bytes. When half of it is used, changes are
    /// flushed. The standard is 64 MiB; 128 MiB writes 5 to 9 % fewer bytes per put, and a start after a crash takes
    /// longer. The keyspace uses at most 3 % of the disk space that it has.
    pub memtable_bytes: usize,
    /// The number of changes that are not in the database file yet. At half of it changes are flushed.
    pub memtable_changes: usize,
    /// Memory for pages of the database file and for decoded values, in bytes.
    pub cache_bytes: usize,
    /// If true, values above 64 bytes that are read repeatedly are cached, up to 62 % of `cache_bytes`. They use the
    /// half of `memtable_bytes` that only a flush needs, and take the rest from the pages. The server sets it to false:
    /// its clients read most values once.
    pub caches_values: bool,
    /// The size of a WAL segment, in bytes; up to four times that where frames are large. With the standard of 4 MiB,
    /// segments follow the load up to 64 MiB, unless `fixed_segments` is set.
    pub segment_bytes: u64,
    /// If true, segments do not follow the load, even at the standard size.
    pub fixed_segments: bool,
    /// Commands that may wait; one more is refused with `TooManyRequests`.
    pub queue_commands: usize,
    /// Bytes of commands that may wait; beyond it they are refused with `TooManyRequests`.
    pub queue_bytes: usize,
    /// The size of a full frame, in bytes. A quarter of `wal::frame::MAX_FRAME_LEN` is the most that counts.
    pub batch_bytes: usize,
    /// Messages that wait on a watch stream, in bytes; above it watches fall back to catching up.
    pub watch_queue_bytes: usize,
    /// The size of the data, as in a defragmented file, at which puts and grants are refused with `NoSpace`; `None`
    /// means that only the volume sets a limit.
    pub quota_bytes: Option<u64>,
    /// Disk space that is reserved for deletions and compaction on a full volume, in bytes; 0 means none.
    pub ballast_bytes: u64,
    /// If true, an alarm for lack of space is raised by the keyspace, but cleared only by `set_alarm`.
    pub sticky_no_space: bool,
    /// Settings that only tests change.
    pub tuning: Tuning,
}

/// The pace of background work. Tests change it, so that everything happens often and in a known order.
#[derive(Clone, Debug)]
pub struct Tuning {
    /// Rows that one step of the sweep visits, at least and at most.
    pub sweep_rows: RangeInclusive<usize>,
    /// If true, the maintenance thread works only when a test of Sternpost gives it a turn.
    pub by_turns: bool,
}

impl Tuning {
    /// The values of the server.
    ///
    /// The sweep drops versions that are scattered over the pages of both tables, and each step writes the pages that
    /// it changes. So a few large steps write far less than many small ones.
    pub const STANDARD: Tuning = Tuning { sweep_rows: 4000..=128_000, by_turns: false };
}

impl Options {
    /// The default options.
    pub fn standard() -> Options {
        Options {
            memtable_bytes: 64 << 20,
            memtable_changes: 400_000,
            cache_bytes: 64 << 20,
            caches_values: true,
            segment_bytes: SEGMENT_BYTES,
            fixed_segments: false,
            queue_commands: 10_000,
            queue_bytes: 64 << 20,
            batch_bytes: BATCH_BYTES,
            watch_queue_bytes: 1 << 20,
            quota_bytes: Some(2 << 30),
            ballast_bytes: BALLAST_BYTES,
            sticky_no_space: false,
            tuning: Tuning::STANDARD,
        }
    }

    /// The options of the server for a data directory on this volume. The directory need not exist yet. Answers
    /// `standard` if the file system does not tell the volume's size.
    pub fn for_directory(fs: &dyn FileSystem, dir: &Path) -> Options {
        let here = Path::new(".");
        let known = dir.ancestors().chain([here]).find_map(|ancestor| fs.volume(ancestor).ok());
        known.map_or_else(Options::standard, |volume| Options::for_volume(volume.total))
    }

    /// The options of the server on a volume of so many bytes. A small volume gets smaller buffers and segments.
    pub fn for_volume(total: u64) -> Options {
        let standard = Options::standard();
        let share = |divisor: u64, least: u64, most: u64| (total / divisor).clamp(least.min(most), most);
        let (memtable_bytes, memtable_changes) = Options::memtable_bytes_for(total);
        let segment_bytes = share(SEGMENT_SHARE, SEGMENT_BYTES_MIN, standard.segment_bytes);
        Options {
            memtable_bytes: memtable_bytes.min(standard.memtable_bytes),
            memtable_changes: memtable_changes.min(standard.memtable_changes),
            segment_bytes,
            batch_bytes: usize::try_from(segment_bytes).map_or(BATCH_BYTES, |bytes| bytes.min(BATCH_BYTES)),
            ballast_bytes: share(BALLAST_SHARE, 0, standard.ballast_bytes),
            ..standard
        }
    }

    /// Sets [`segment_bytes`](Options::segment_bytes) to a size that does not follow the load, even if it is the
    /// standard.
    #[must_use]
    pub fn with_segment_bytes(self, bytes: u64) -> Options {
        Options { segment_bytes: bytes, fixed_segments: true, ..self }
    }

    pub(crate) fn value_cache_bytes(&self) -> usize {
        if self.caches_values { self.cache_bytes / 8 * 5 } else { 0 }
    }

    /// The part of the value cache that lies in the frozen memtable's half of `memtable_bytes`.
    pub(crate) fn borrowed_cache_bytes(&self) -> usize {
        self.value_cache_bytes().min(self.memtable_bytes / 2)
    }

    pub(crate) fn page_cache_bytes(&self) -> usize {
        self.cache_bytes - (self.value_cache_bytes() - self.borrowed_cache_bytes())
    }

    pub(crate) fn segments_follow_load(&self) -> bool {
        !self.fixed_segments && self.segment_bytes == SEGMENT_BYTES
    }

    /// The most `memtable_bytes` and `memtable_changes` that so much disk space can log and flush.
    pub(crate) fn memtable_bytes_for(space: u64) -> (usize, usize) {
        let share = |divisor: u64, least: u64| usize::try_from((space / divisor).max(least)).unwrap_or(usize::MAX);
        (share(MEMTABLE_SHARE, MEMTABLE_BYTES_MIN), share(VOLUME_BYTES_PER_CHANGE, MEMTABLE_CHANGES_MIN))
    }
}

/// Updates of 10 KiB by 1000 clients take 71.0 µs of CPU time each with frames of 256 KiB, 68.5 with 512, 65.9 with
/// this. On a small volume a frame may be as large as a segment; then three fill a long one.
const BATCH_BYTES: usize = 1000 << 10;
/// On a volume of less than 2 GiB changes in memory take a smaller share of it: they are in the WAL as well, and a
/// flush may need twice that.
const MEMTABLE_SHARE: u64 = 32;
const MEMTABLE_BYTES_MIN: u64 = 512 << 10;
/// Each change may overwrite a page of its own, and half of them go into a flush: a fourteenth of the volume at worst.
const VOLUME_BYTES_PER_CHANGE: u64 = 32 << 10;
const MEMTABLE_CHANGES_MIN: u64 = 512;
pub(crate) const SEGMENT_BYTES: u64 = 4 << 20;
const SEGMENT_SHARE: u64 = 256;
const SEGMENT_BYTES_MIN: u64 = 64 << 10;
/// The ballast remains if others fill the volume. It is half of a small volume, so that the other half can be
/// defragmented.
const BALLAST_SHARE: u64 = 2;
const BALLAST_BYTES: u64 = 64 << 20;

/// The system around a keyspace.
#[derive(Clone, Debug)]
pub struct Environment {
    /// The file system.
    pub fs: Arc<dyn FileSystem>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub entropy: Arc<dyn Entropy>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn on_a_small_volume_everything_is_smaller_and_on_none_larger_than_the_standard() {
        let of = |total: u64| {
            let options = Options::for_volume(total);
            let Options { memtable_bytes, memtable_changes, segment_bytes, batch_bytes, ballast_bytes, .. } = options;
            (memtable_bytes, memtable_changes, segment_bytes, batch_bytes, ballast_bytes)
        };
        assert_eq!(of(0), (512 << 10, 512, 64 << 10, 64 << 10, 0));
        assert_eq!(of(64 << 20), (2 << 20, 2048, 256 << 10, 256 << 10, 32 << 20));
        assert_eq!(of(200 << 20), (6_553_600, 6400, 819_200, 819_200, 64 << 20));
        for total in [13 << 30, 1 << 40, u64::MAX] {
            assert_eq!(of(total), (64 << 20, 400_000, 4 << 20, 1_024_000, 64 << 20));
        }
    }

    #[test]
    fn a_chosen_segment_size_is_stored_exactly_and_does_not_follow_the_load() {
        let fixed = Options::standard().with_segment_bytes(SEGMENT_BYTES);
        assert_eq!(fixed.segment_bytes, SEGMENT_BYTES);
        assert!(!fixed.segments_follow_load());
        assert!(Options::standard().segments_follow_load());
    }

    #[test]
    fn a_directory_that_does_not_exist_yet_is_on_the_volume_of_the_one_above() {
        let disk = crate::fs::SimFs::new();
        disk.set_capacity(64 << 20);
        let options = Options::for_directory(&disk, Path::new("/not/there/yet"));
        assert_eq!(options.memtable_changes, 2048);
    }
}
