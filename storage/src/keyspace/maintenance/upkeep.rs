//! Metrics of an open keyspace, and checks of its stored data.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::engine::slow_writes::SlowWrites;
use crate::engine::space::DiskCondition;
use crate::keyspace::Keyspace;
use crate::keyspace::handles::{MaintenanceHandle, ServerHandle};
use crate::keyspace::pending::Pending;
use crate::locks::lock;
use crate::memtable::Memtable;
use crate::model::error::Error;
use crate::model::meters::Meters;
use crate::model::metrics::{MemtableSize, Metrics};
use crate::model::reply::{DataLimit, ScrubStep};

impl Keyspace {
    /// Checks the whole database file: each row against its checksum, each table against its totals, the table `index`
    /// against `changes`, and attached keys against leases. Errors: `Corrupt`, with the table; `Io`.
    pub fn verify(&self) -> Result<(), Error> {
        let db = self.inner.shared.view().sources.db;
        db.verify()
    }
}

impl MaintenanceHandle<'_> {
    /// Reads about `bytes_max` of the database file and the WAL from the disk, past every cache, and checks them as
    /// `verify` does. Each step goes on where the last one ended, also while data is written, compacted or
    /// defragmented. The caller decides the pace. A flush may wait for one step.
    ///
    /// Errors that end the writes: `Corrupt`, with the file and the location, for more than altered values; `Io`.
    /// Others: `Stopped`, `CorruptAlarm`, and the error that ended the keyspace before.
    pub fn scrub_step(self, bytes_max: usize) -> Pending<ScrubStep> {
        let shared = &self.0.inner.shared;
        let asked = shared.requests.scrubs.add(bytes_max);
        shared.nudge();
        shared.refuse_maintenance_if_over();
        Pending::new(async move { asked.await.unwrap_or(Err(Error::Stopped)) })
    }
}

impl MaintenanceHandle<'_> {
    /// The limit at which puts are refused: the quota, or less if the volume is small or full.
    pub fn data_limit(self) -> DataLimit {
        self.0.inner.shared.published().data_limit()
    }

    /// True if this member refuses its clients' puts because its own volume is short, whatever the quota allows. On a
    /// shared log no alarm tells of that, and the other members go on. Takes one lock and touches no file.
    pub fn is_volume_short(self) -> bool {
        let disk = &self.0.inner.shared.published().disk;
        disk.is_commit_blocked()
            || disk.has(DiskCondition::VolumeShort)
            || (disk.has(DiskCondition::Alarm) && disk.limit().by_volume)
    }

    /// How often all writes have had to wait for a flush, because the memory for recent changes was full.
    pub fn flush_waits(self) -> u64 {
        self.0.inner.shared.meters.flush_waits.get()
    }

    /// The length of those waits together. It grows at least once a second while one lasts.
    pub fn flush_wait_time(self) -> Duration {
        Duration::from_micros(self.0.inner.shared.meters.flush_wait_micros.get())
    }

    /// The slow writes since the last call, if there were any. A write that never reached the WAL does not count.
    pub fn take_slow_writes(self) -> Option<SlowWrites> {
        self.0.inner.shared.reports.slow_writes.take()
    }
}

impl<'a> ServerHandle<'a> {
    /// The counters and histograms, which keep counting.
    pub fn meters(self) -> &'a Meters {
        &self.0.inner.shared.meters
    }

    /// The current sizes and last events, for a page of metrics.
    pub fn metrics(self) -> Metrics {
        let shared = &self.0.inner.shared;
        let meters = &self.0.inner.shared.meters;
        let (queued_commands, queued_bytes) = shared.queue.waiting();
        let (written, written_elsewhere) = meters.traffic.read();
        let (active, frozen) = {
            let head = shared.published();
            (head.sources.active.clone(), head.sources.frozen.clone())
        };
        Metrics {
            watches: self.0.inner.hub.watches(),
            queued_commands,
            queued_bytes,
            active_memtable: memtable(&active),
            frozen_memtable: frozen.as_deref().map(memtable).unwrap_or_default(),
            last_sweep: lock(&meters.sweeping).last,
            compacted_at_ms: meters.compacted_at_ms.load(Ordering::Relaxed),
            written,
            written_elsewhere,
        }
    }
}

fn memtable(memtable: &Memtable) -> MemtableSize {
    let data = memtable.read();
    MemtableSize { changes: data.changes.len() as u64, bytes: data.weight as u64 }
}
