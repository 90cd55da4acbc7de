//! The counters and histograms of a keyspace. The working threads update them, and a server reads them.

mod histogram;
mod traffic;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::model::metrics::Sweep;

pub use histogram::Histogram;
pub(crate) use traffic::Traffic;

/// A number that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    /// The sum so far.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// What a keyspace has counted since it was opened, without the replay of the WAL.
#[derive(Debug)]
pub struct Meters {
    /// Ranges read, those in transactions included.
    pub ranges: Counter,
    /// Keys put.
    pub puts: Counter,
    /// Bytes of keys and values put.
    pub put_bytes: Counter,
    /// Requests to delete, regardless of the number of keys.
    pub deletes: Counter,
    /// Transactions of more than one operation.
    pub txns: Counter,
    /// Commands that were taken from the queue and did not get into the WAL.
    pub failed: Counter,
    /// Leases granted.
    pub leases_granted: Counter,
    /// Leases that ended, revoked or expired.
    pub leases_revoked: Counter,
    /// Keep-alives that found their lease.
    pub leases_renewed: Counter,
    /// Leases that expired.
    pub leases_expired: Counter,
    /// TTLs granted, in seconds.
    pub lease_ttl: Histogram,
    /// Events that streams of watches delivered.
    pub events_taken: Counter,
    /// Empty for a WAL that is not in the data directory.
    pub wal: Arc<WalMeters>,
    /// Applying a frame, in seconds.
    pub apply: Histogram,
    /// Frames that took more than 100 ms to apply.
    pub slow_applies: Counter,
    /// Flushes, in seconds.
    pub flush: Histogram,
    /// The times that writes stopped for a flush, and their length so far.
    pub(crate) flush_waits: Counter,
    pub(crate) flush_wait_micros: Counter,
    /// Changes written to the database file.
    pub changes_flushed: Counter,
    /// Versions that flushes dropped because compaction had made them unreadable.
    pub dropped_by_flush: Counter,
    /// Steps of the sweep, in seconds.
    pub sweep_step: Histogram,
    /// Sweeps that reached their end, rests included, in milliseconds.
    pub sweep_run: Histogram,
    /// Rows of the table `changes` that the sweep visited.
    pub rows_swept: Counter,
    /// Versions that the sweep dropped.
    pub dropped_by_sweep: Counter,
    /// Wall-clock milliseconds of the last compaction; 0 if there was none.
    pub(crate) compacted_at_ms: AtomicU64,
    pub(crate) traffic: Traffic,
    pub(crate) sweeping: Mutex<Sweeping>,
}

/// The meters of the WAL.
#[derive(Debug)]
pub struct WalMeters {
    /// Writing a frame, in seconds.
    pub write: Histogram,
    /// Syncing after a frame, in seconds.
    pub sync: Histogram,
    /// Bytes written.
    pub bytes: Counter,
}

/// The sweep that is under way, if one is, and the last one that ended.
#[derive(Debug, Default)]
pub(crate) struct Sweeping {
    pub(crate) begun: Option<Duration>,
    pub(crate) dropped: u64,
    pub(crate) last: Option<Sweep>,
}

/// etcd's buckets for disk latencies: from 1 ms to 8 s.
fn disk() -> Histogram {
    Histogram::of_seconds(1_000_000, 14)
}

impl Default for Meters {
    fn default() -> Meters {
        Meters {
            ranges: Counter::default(),
            puts: Counter::default(),
            put_bytes: Counter::default(),
            deletes: Counter::default(),
            txns: Counter::default(),
            failed: Counter::default(),
            leases_granted: Counter::default(),
            leases_revoked: Counter::default(),
            leases_renewed: Counter::default(),
            leases_expired: Counter::default(),
            lease_ttl: Histogram::new(1, 24, 1.0),
            events_taken: Counter::default(),
            wal: Arc::default(),
            apply: Histogram::of_seconds(100_000, 20),
            slow_applies: Counter::default(),
            flush: disk(),
            flush_waits: Counter::default(),
            flush_wait_micros: Counter::default(),
            changes_flushed: Counter::default(),
            dropped_by_flush: Counter::default(),
            sweep_step: disk(),
            // Reported in milliseconds.
            sweep_run: Histogram::new(100_000_000, 14, 1e6),
            rows_swept: Counter::default(),
            dropped_by_sweep: Counter::default(),
            compacted_at_ms: AtomicU64::new(0),
            traffic: Traffic::default(),
            sweeping: Mutex::default(),
        }
    }
}

impl Default for WalMeters {
    fn default() -> WalMeters {
        WalMeters { write: disk(), sync: disk(), bytes: Counter::default() }
    }
}
