//! Metrics of a keyspace, all taken at one moment.

use std::time::Duration;

use crate::model::types::Revision;

/// Observations in buckets.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Distribution {
    /// The upper bound of each bucket, inclusive; one more bucket has none.
    pub upper_bounds: Vec<f64>,
    /// How many observations fell into each bucket, and not into one before.
    pub counts: Vec<u64>,
    /// The sum of all of them.
    pub sum: f64,
}

impl Distribution {
    /// How many observations there were.
    pub fn total(&self) -> u64 {
        self.counts.iter().sum()
    }
}

/// Changes of the keys with one prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// Puts and deletions of keys.
    pub changes: u64,
    /// Bytes of their keys and values.
    pub bytes: u64,
}

/// A sweep that reached its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sweep {
    /// When, in milliseconds since 1970.
    pub ended_ms: u64,
    /// How long it took, rests included.
    pub took: Duration,
    /// Versions that it dropped.
    pub versions_dropped: u64,
    /// The compacted revision that it swept up to.
    pub upto: Revision,
}

/// The size of a memtable: of changes that are not in the database file yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemtableSize {
    /// Changes.
    pub changes: u64,
    /// Bytes of memory.
    pub bytes: u64,
}

/// The watches of a keyspace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Watches {
    /// Streams that are open.
    pub streams: u64,
    /// Watches on them.
    pub watches: u64,
    /// Watches that read stored changes, because they began in the past or their consumer is slow.
    pub behind: u64,
    /// Events that wait to be taken.
    pub events_queued: u64,
}

/// The current values of a keyspace. Its counters are in `Meters`.
#[derive(Clone, Debug, PartialEq)]
pub struct Metrics {
    /// Watches now.
    pub watches: Watches,
    /// Commands that wait.
    pub queued_commands: u64,
    /// Bytes of commands that wait.
    pub queued_bytes: u64,
    /// The changes that the next flush will take.
    pub active_memtable: MemtableSize,
    /// The changes that are being flushed.
    pub frozen_memtable: MemtableSize,
    /// The last sweep that reached its end.
    pub last_sweep: Option<Sweep>,
    /// When a compaction took effect the last time, in milliseconds since 1970; 0 if none did.
    pub compacted_at_ms: u64,
    /// Changes by the first two segments of their keys; each prefix includes its last slash.
    pub written: Vec<(String, Written)>,
    /// Changes of all other keys: those without two segments, and those beyond the number of prefixes that are counted
    /// apart.
    pub written_elsewhere: Written,
}
