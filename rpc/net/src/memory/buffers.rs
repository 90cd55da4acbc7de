//! The default sizes of the store's buffers: the cache of the database file, the changes in memory, and the write
//! queue.
//!
//! Only the limit of the changes in memory grows with the machine. The cache does not, because the kernel's page cache
//! has the same pages, and releases them under memory pressure.

use std::path::Path;

use storage::Options;
use storage::fs::{FileSystem, RealFs};

use super::available;

/// `memtable_bytes` is a multiple of its standard size, called a unit here. Each unit needs this much memory. The value
/// is just below 4 GiB, because a machine with 4 GiB reports a little less.
const MEMORY_PER_UNIT: usize = 3840 << 20;
/// Each unit needs this much free disk space. The store reserves up to five times `memtable_bytes` for the WAL and a
/// flush, which is 8 % of this value.
const FREE_SPACE_PER_UNIT: u64 = 4 << 30;
/// The most units. A start after a crash replays the changes that were in memory, so more would slow it down. The limit
/// on the number of changes does not grow at all.
const RECENT_UNITS_MAX: usize = 8;
/// With little memory, each buffer gets `1 / SMALL_SHARE` of it, so that the program and requests fit beside them.
const SMALL_SHARE: usize = 8;

/// The options of the server for this data directory and this process's memory. The directory need not exist yet.
pub fn default_options(dir: &Path) -> Options {
    let volume = dir.ancestors().chain([Path::new(".")]).find_map(|ancestor| RealFs.volume(ancestor).ok());
    grown(Options::for_directory(&RealFs, dir), available::bytes(), volume.map_or(0, |volume| volume.free))
}

fn grown(options: Options, memory_bytes: usize, free_bytes: u64) -> Options {
    let by_memory = memory_bytes / MEMORY_PER_UNIT;
    let by_volume = usize::try_from(free_bytes / FREE_SPACE_PER_UNIT).unwrap_or(usize::MAX);
    let share = memory_bytes / SMALL_SHARE;
    Options {
        cache_bytes: share.min(options.cache_bytes),
        memtable_bytes: share.min(options.memtable_bytes * by_memory.min(by_volume).clamp(1, RECENT_UNITS_MAX)),
        queue_bytes: share.min(options.queue_bytes),
        ..options
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Memory and free space in GiB; cache and recent changes in MiB.
    fn check(memory: usize, free: u64, expected: [usize; 2]) {
        let options = grown(Options::for_volume(free << 30), memory << 30, free << 30);
        assert_eq!([options.cache_bytes >> 20, options.memtable_bytes >> 20], expected, "{memory} GiB, {free} free");
    }

    #[test]
    fn only_the_changes_in_memory_grow_with_the_memory() {
        check(1, 100, [64, 64]);
        check(7, 100, [64, 64]);
        check(8, 100, [64, 128]);
        check(16, 100, [64, 256]);
        check(32, 100, [64, 512]);
        check(1024, 100, [64, 512]);
    }

    #[test]
    fn the_buffers_shrink_below_512_mib() {
        for (memory, expected) in [(512, 64), (256, 32), (128, 16)] {
            let options = grown(Options::standard(), memory << 20, 100 << 30);
            assert_eq!([options.cache_bytes, options.memtable_bytes, options.queue_bytes], [expected << 20; 3]);
        }
    }

    #[test]
    fn the_changes_in_memory_grow_only_with_room_for_their_log() {
        check(32, 1, [64, 32]);
        check(32, 7, [64, 64]);
        check(32, 13, [64, 192]);
    }
}
