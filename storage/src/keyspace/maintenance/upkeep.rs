//! Metrics of an open keyspace, and checks of its stored data.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::engine::slow_writes::SlowWrites;
use crate::engine::space::DiskCondition;
use crate::keyspace::Keyspace;
use crate::keyspace::handles::{MaintenanceHandle, ServerHandle};
use crate::keyspace::pending::Pending;
use crate::memtable::Memtable;
use crate::model::error::Error;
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

impl ServerHandle<'_> {
    /// The metrics. Looks at every stream of watches.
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
            ranges: meters.ranges.get(),
            puts: meters.puts.get(),
            put_bytes: meters.put_bytes.get(),
            deletes: meters.deletes.get(),
            txns: meters.txns.get(),
            failed: meters.failed.get(),
            leases_granted: meters.leases_granted.get(),
            leases_revoked: meters.leases_revoked.get(),
            leases_renewed: meters.leases_renewed.get(),
            leases_expired: meters.leases_expired.get(),
            lease_ttl: meters.lease_ttl.read(),
            watches: self.0.inner.hub.watches(),
            events_delivered: meters.events_taken.get(),
            queued_commands,
            queued_bytes,
            wal_write: meters.wal.write.read(),
            wal_sync: meters.wal.sync.read(),
            wal_bytes_written: meters.wal.bytes.get(),
            apply: meters.apply.read(),
            slow_applies: meters.slow_applies.get(),
            active_memtable: memtable(&active),
            frozen_memtable: frozen.as_deref().map(memtable).unwrap_or_default(),
            commit: meters.commit.read(),
            flush: meters.flush.read(),
            changes_flushed: meters.changes_flushed.get(),
            dropped_by_flush: meters.dropped_by_flush.get(),
            sweep_step: meters.sweep_step.read(),
            sweep_run: meters.sweep_run.read(),
            rows_swept: meters.rows_swept.get(),
            dropped_by_sweep: meters.dropped_by_sweep.get(),
            last_sweep: meters.last_sweep(),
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
