//! The counters and histograms of a keyspace. The working threads update them, and `metrics` reads them.

mod histogram;
mod traffic;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::locks::lock;
use crate::model::metrics::Sweep;

pub(crate) use histogram::Histogram;
pub(crate) use traffic::Traffic;

/// A number that only grows.
#[derive(Debug, Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    pub(crate) fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Everything that is counted.
#[derive(Debug)]
pub(crate) struct Meters {
    pub(crate) ranges: Counter,
    pub(crate) puts: Counter,
    pub(crate) put_bytes: Counter,
    pub(crate) deletes: Counter,
    /// Transactions of more than one operation.
    pub(crate) txns: Counter,
    /// Commands that were taken from the queue and did not get into the WAL.
    pub(crate) failed: Counter,
    pub(crate) leases_granted: Counter,
    pub(crate) leases_revoked: Counter,
    pub(crate) leases_renewed: Counter,
    pub(crate) leases_expired: Counter,
    pub(crate) lease_ttl: Histogram,
    pub(crate) events_taken: Counter,
    pub(crate) wal: Arc<WalMeters>,
    /// Applying a frame.
    pub(crate) apply: Histogram,
    pub(crate) slow_applies: Counter,
    /// Every durable commit of the database file.
    pub(crate) commit: Histogram,
    pub(crate) flush: Histogram,
    /// The times that writes stopped for a flush, and their length so far.
    pub(crate) flush_waits: Counter,
    pub(crate) flush_wait_micros: Counter,
    pub(crate) changes_flushed: Counter,
    pub(crate) dropped_by_flush: Counter,
    pub(crate) sweep_step: Histogram,
    pub(crate) sweep_run: Histogram,
    pub(crate) rows_swept: Counter,
    pub(crate) dropped_by_sweep: Counter,
    /// Wall-clock milliseconds of the last compaction; 0 if there was none.
    pub(crate) compacted_at_ms: AtomicU64,
    pub(crate) traffic: Traffic,
    pub(crate) sweeping: Mutex<Sweeping>,
}

/// The meters of the WAL.
#[derive(Debug)]
pub(crate) struct WalMeters {
    pub(crate) write: Histogram,
    pub(crate) sync: Histogram,
    pub(crate) bytes: Counter,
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
            commit: disk(),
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

impl Meters {
    /// The last sweep that reached its end.
    pub(crate) fn last_sweep(&self) -> Option<Sweep> {
        lock(&self.sweeping).last
    }
}
