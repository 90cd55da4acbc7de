//! Compaction: making old revisions unreadable, and waiting until their versions are deleted.
//!
//! A compaction has two phases:
//! 1. `compact` logs a command like any write. Applying it only raises the compacted revision. From then on, reads and
//!    watches below that revision fail with `Compacted`.
//! 2. The maintenance thread later sweeps the database file (`db/write/sweep.rs`). It deletes the versions that no
//!    read at or above the compacted revision can see, unless they stay as kept history.
//!
//! The crate `compaction` decides when to compact automatically. It deletes nothing.

use std::sync::atomic::Ordering;

use tokio::sync::oneshot;

use crate::keyspace::Keyspace;
use crate::keyspace::handles::MaintenanceHandle;
use crate::keyspace::pending::Pending;
use crate::model::error::Error;
use crate::model::types::Revision;
use crate::mvcc::apply::Reply;
use crate::mvcc::apply::command::Command;

impl Keyspace {
    /// Makes the revisions below `revision` unreadable, and replies with the store's revision. Errors: `Compacted`,
    /// `Future`.
    ///
    /// The compaction is queued only when the watches that are up to date have all their events up to `revision`, so it
    /// never deletes a version that they need. Dropping the returned future does not cancel it.
    pub fn compact(&self, revision: impl Into<Revision>) -> Pending<Revision> {
        let Revision(revision) = revision.into();
        let done = |reply| if let Reply::Done(revision, _) = reply { Some(revision) } else { None };
        let published = self.inner.shared.published().revision;
        let needed = Revision(revision).min(published);
        if self.inner.hub.reached() >= needed {
            return self.send(Command::Compact(revision), done);
        }

        // The hub queues the command when it reaches `needed`, whether or not the caller still waits.
        let keyspace = self.unowned();
        let (sender, queued) = oneshot::channel();
        let send = move || drop(sender.send(keyspace.send(Command::Compact(revision), done)));
        let deferred = self.inner.hub.deferred.call_at(needed, Box::new(send));
        Pending::new(async move {
            deferred?;
            queued.await.map_err(|_| Error::Stopped)?.await
        })
    }
}

impl MaintenanceHandle<'_> {
    /// Blocks until the sweep has deleted the compacted versions below `revision` from the database file. Kept history
    /// stays. `revision` must be compacted already. Errors: `NoSpace`; the error that ended the keyspace.
    pub fn wait_swept(self, revision: Revision) -> Result<(), Error> {
        // The sweep only visits flushed changes.
        self.0.flush()?;

        let shared = &self.0.inner.shared;
        shared.requests.sweep_waiters.fetch_add(1, Ordering::Relaxed);
        let swept = shared.wait_for_db(|head| {
            let revision = revision.min(head.compacted);
            // With kept history, the sweep passes versions without deleting them. Then it is enough that it has visited
            // `revision`, and has no work left.
            let is_settled = !head.retention.sweep_is_due()
                && !head.retention.rows_are_due()
                && !head.retention_is_due(shared.clock.monotonic());
            if head.retention.swept() >= revision || (head.retention.visited() >= revision && is_settled) {
                return Some(Ok(()));
            }
            if let Some(error) = shared.over() {
                return Some(Err(error));
            }
            if head.disk.is_commit_blocked() { Some(Err(Error::NoSpace)) } else { None }
        });
        shared.requests.sweep_waiters.fetch_sub(1, Ordering::Relaxed);
        swept
    }
}
