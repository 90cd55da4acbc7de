//! Compaction: making old revisions unreadable, and waiting until their versions are deleted.

use std::sync::atomic::Ordering;

use tokio::sync::oneshot;

use crate::api::error::Error;
use crate::api::types::Revision;
use crate::apply::Reply;
use crate::apply::command::Command;
use crate::keyspace::Keyspace;
use crate::keyspace::pending::Pending;

impl Keyspace {
    /// Makes revisions below `revision` unreadable. Replies with the store's revision. Errors: `Compacted`, `Future`.
    ///
    /// Waits until watches that are up to date have all events up to `revision`, so that compaction never deletes a
    /// version that they need. Dropping the outcome does not cancel the compaction.
    pub fn compact(&self, revision: i64) -> Pending<Revision> {
        let done = |reply| if let Reply::Done(revision, _) = reply { Some(revision) } else { None };
        let published = self.inner.shared.published().revision;
        let needed = Revision(revision).min(published);
        if self.inner.hub.reached() >= needed {
            return self.send(Command::Compact(revision), done);
        }

        let keyspace = self.unowned();
        let (sender, queued) = oneshot::channel();
        let send = move || drop(sender.send(keyspace.send(Command::Compact(revision), done)));
        let deferred = self.inner.hub.deferred.call_at(needed, Box::new(send));
        Pending::new(async move {
            deferred?;
            queued.await.map_err(|_| Error::Stopped)?.await
        })
    }

    /// Waits until the versions below `revision` are deleted from the disk. `revision` must be compacted already.
    /// Kept history stays. Blocks. Errors: `NoSpace`; the error that ended the keyspace.
    #[doc(hidden)]
    pub fn wait_swept(&self, revision: Revision) -> Result<(), Error> {
        // The sweep only visits flushed changes.
        self.flush()?;

        let shared = &self.inner.shared;
        shared.sweep_waiters.fetch_add(1, Ordering::Relaxed);
        let swept = shared.wait_for_base(|head| {
            let revision = revision.min(head.compacted);
            let is_settled = !head.retention.sweep_is_due() && !head.retention_is_due(shared.clock.monotonic());
            if head.retention.swept() >= revision || (head.retention.visited() >= revision && is_settled) {
                return Some(Ok(()));
            }
            if let Some(error) = shared.over() {
                return Some(Err(error));
            }
            if head.disk.is_commit_blocked() { Some(Err(Error::NoSpace)) } else { None }
        });
        shared.sweep_waiters.fetch_sub(1, Ordering::Relaxed);
        swept
    }
}
