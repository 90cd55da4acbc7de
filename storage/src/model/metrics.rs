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

/// Counters since the keyspace was opened, without the replay of the WAL, and current values.
#[derive(Clone, Debug, PartialEq)]
pub struct Metrics {
    /// Ranges read, those in transactions included.
    pub ranges: u64,
    /// Keys put.
    pub puts: u64,
    /// Bytes of keys and values put.
    pub put_bytes: u64,
    /// Requests to delete, regardless of the number of keys.
    pub deletes: u64,
    /// Transactions of more than one operation.
    pub txns: u64,
    /// Commands that could not be written to the WAL.
    pub failed: u64,
    /// Leases granted.
    pub leases_granted: u64,
    /// Leases that ended, revoked or expired.
    pub leases_revoked: u64,
    /// Keep-alives that found their lease.
    pub leases_renewed: u64,
    /// Leases that expired.
    pub leases_expired: u64,
    /// TTLs granted, in seconds.
    pub lease_ttl: Distribution,
    /// Watches now.
    pub watches: Watches,
    /// Events that streams of watches delivered.
    pub events_delivered: u64,
    /// Commands that wait.
    pub queued_commands: u64,
    /// Bytes of commands that wait.
    pub queued_bytes: u64,
    /// Writing a frame to the WAL, in seconds. Empty for a WAL that is not in the data directory, like the two after
    /// it.
    pub wal_write: Distribution,
    /// Syncing the WAL after a frame, in seconds.
    pub wal_sync: Distribution,
    /// Bytes written to the WAL.
    pub wal_bytes_written: u64,
    /// Applying a frame, in seconds.
    pub apply: Distribution,
    /// Frames that took more than 100 ms to apply.
    pub slow_applies: u64,
    /// The changes that the next flush will take.
    pub active_memtable: MemtableSize,
    /// The changes that are being flushed.
    pub frozen_memtable: MemtableSize,
    /// Durable commits of the database file, in seconds.
    pub commit: Distribution,
    /// Flushes, in seconds.
    pub flush: Distribution,
    /// Changes written to the database file.
    pub changes_flushed: u64,
    /// Versions that flushes dropped because compaction had made them unreadable.
    pub dropped_by_flush: u64,
    /// Steps of the sweep, in seconds.
    pub sweep_step: Distribution,
    /// Sweeps that reached their end, rests included, in milliseconds.
    pub sweep_run: Distribution,
    /// Rows of the table `changes` that the sweep visited.
    pub rows_swept: u64,
    /// Versions that the sweep dropped.
    pub dropped_by_sweep: u64,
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
