//! What a keyspace is given in tests: time that is set by hand, numbers from a seed, small limits.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kit::Rng;
use storage::{Clock, Entropy, Environment, Keyspace, Options};

use super::plain_fs::PlainFs;

/// A clock that moves when it is told to.
#[derive(Debug, Default)]
pub struct HandClock {
    now_ms: AtomicU64,
    ahead_ms: AtomicU64,
}

impl HandClock {
    pub fn advance(&self, by: Duration) {
        self.now_ms.fetch_add(by.as_millis() as u64, Ordering::SeqCst);
    }

    /// Makes the wall clock wrong by so much.
    pub fn set_ahead(&self, by: Duration) {
        self.ahead_ms.store(by.as_millis() as u64, Ordering::SeqCst);
    }
}

impl Clock for HandClock {
    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.now_ms.load(Ordering::SeqCst))
    }

    fn wall_ms(&self) -> u64 {
        1_700_000_000_000 + self.now_ms.load(Ordering::SeqCst) + self.ahead_ms.load(Ordering::SeqCst)
    }
}

/// Numbers that are the same in every run.
#[derive(Debug, Default)]
pub struct Counting(AtomicU64);

impl Entropy for Counting {
    fn next_u64(&self) -> u64 {
        let count = self.0.fetch_add(1, Ordering::SeqCst) + 1;
        count.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ (count << 7)
    }
}

/// Chance that follows from a seed.
#[derive(Debug)]
pub struct Seeded(AtomicU64);

impl Seeded {
    pub fn new(seed: u64) -> Seeded {
        Seeded(AtomicU64::new(seed))
    }
}

impl Entropy for Seeded {
    fn next_u64(&self) -> u64 {
        Rng::new(self.0.fetch_add(1, Ordering::SeqCst)).number()
    }
}

/// Limits under which nothing is flushed unless it is asked for.
pub fn never_flushing() -> Options {
    Options {
        memtable_bytes: 64 << 20,
        memtable_changes: 1_000_000,
        cache_bytes: 4 << 20,
        segment_bytes: 256 << 10,
        quota_bytes: None,
        ballast_bytes: 0,
        sticky_no_space: false,
        ..Options::standard()
    }
}

/// Limits under which flushes run all the time, and a defragmentation takes many steps.
pub fn always_flushing() -> Options {
    Options { memtable_bytes: 64 << 10, memtable_changes: 24, cache_bytes: 64 << 10, ..never_flushing() }
}

/// A keyspace on a file system, with a clock. It compresses values, as the server does.
pub fn open(disk: &Arc<PlainFs>, clock: &Arc<HandClock>, options: Options) -> Keyspace {
    let environment = Environment { fs: disk.clone(), clock: clock.clone(), entropy: Arc::new(Counting::default()) };
    let keyspace = Keyspace::open(Path::new("/keyspace"), options, environment).expect("the keyspace opens");
    keyspace.compress_values(true).expect("the disk has room");
    keyspace
}
