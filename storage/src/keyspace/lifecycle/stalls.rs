//! Runs the watchdog, and reports a disk that stalls or refuses the WAL.

use std::sync::Arc;

use crate::engine::pauses::BEAT_INTERVAL;
use crate::engine::shared::Shared;
use crate::engine::watchdog::DiskWait;
use crate::keyspace::Keyspace;
use crate::keyspace::handles::MaintenanceHandle;
use crate::keyspace::lifecycle::timers::Timers;
use crate::wal::WalRefusal;

impl Keyspace {
    /// The read, write or fsync that has been hanging for [5 seconds](DiskWait::STALL) or more, if there is one. Never
    /// waits for the disk.
    ///
    /// Meanwhile a write fails with `OutcomeUnknown` after 7 seconds. If it had begun, it takes effect when the disk
    /// returns, and before any later write. The keyspace then goes on by itself.
    pub fn disk_stall(&self) -> Option<DiskWait> {
        self.maintenance().oldest_disk_wait().filter(DiskWait::is_stall)
    }

    /// Why writes fail with `NoSpace` if the system refuses the WAL: it lacks bytes, inodes, a disk quota or
    /// permission. The keyspace tries again twice a second. Never waits for the disk.
    pub fn wal_refusal(&self) -> Option<WalRefusal> {
        self.inner.shared.db().value_files().open_files().refusal()
    }
}

impl MaintenanceHandle<'_> {
    /// The call to the disk that has been running longest, however young it is.
    pub fn oldest_disk_wait(self) -> Option<DiskWait> {
        self.0.inner.shared.oldest_disk_wait()
    }
}

/// The watchdog runs on the thread of the timers, until the keyspace is closed. If that cannot start, the keyspace
/// fails.
pub(crate) fn start_watchdog(shared: &Arc<Shared>, timers: &Arc<Timers>) {
    let watched = Arc::clone(shared);
    let sleeper = Arc::clone(timers);
    let watchdog = async move {
        loop {
            let next = sleeper.sleep(BEAT_INTERVAL);
            watched.check_for_stall();
            next.await.expect("the thread runs: it polls this task");
        }
    };

    if let Err(error) = timers.spawn(watchdog) {
        shared.fail(error);
    }
}
