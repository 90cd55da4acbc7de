//! Flushing changes to the database file, and defragmenting that file.

use std::sync::atomic::Ordering;

use crate::keyspace::Keyspace;
use crate::keyspace::handles::MaintenanceHandle;
use crate::keyspace::pending::Pending;
use crate::model::error::Error;
use crate::model::reply::Shrunk;

impl Keyspace {
    /// Writes all changes in memory to the database file, and returns when that is done. If there were none, the WAL
    /// frees the disk space that it keeps for later. Errors: `NoSpace`; the error that ended the keyspace.
    pub fn flush(&self) -> Result<(), Error> {
        let shared = &self.inner.shared;
        let target = shared.request_flush();
        shared.wait_for_db(|head| {
            if head.sources.db.applied().position >= target {
                return Some(Ok(()));
            }
            shared.over().or_else(|| head.disk.is_commit_blocked().then_some(Error::NoSpace)).map(Err)
        })
    }

    /// Copies the live data to a new, smaller database file, and resolves when that is done. Reads and writes go on
    /// meanwhile. The copy begins after acknowledged changes are flushed and compacted versions are deleted. If a
    /// defragmentation is running already, its result is the answer.
    ///
    /// Errors, with the file unchanged: `NoRoomToShrink`, `ShrinkFailed`, `Stopped`; the error that ended the keyspace.
    pub fn defragment(&self) -> Pending<Shrunk> {
        let shared = &self.inner.shared;
        let asked = shared.requests.defragmentations.add(shared.published().position);
        shared.request_flush();
        shared.nudge();
        shared.refuse_maintenance_if_over();
        Pending::new(async move { asked.await.unwrap_or(Err(Error::Stopped)) })
    }
}

impl MaintenanceHandle<'_> {
    /// The free bytes of the volume, including the ballast. Errors: `Io`.
    pub fn free_bytes(self) -> Result<u64, Error> {
        self.0.inner.shared.db().free_bytes()
    }

    /// Makes [`Options::memtable_bytes`](crate::Options::memtable_bytes) an upper limit. Below it, the changes in
    /// memory take 25 % of the live data, and at least the standard size. The setting is not stored.
    pub fn size_memtable_by_data(self) {
        self.0.inner.shared.memtable_follows_data.store(true, Ordering::Relaxed);
    }
}
