//! The three ways in which a keyspace ends: it is closed, its last handle is dropped, or it fails.

use std::sync::atomic::Ordering;

use crate::engine::queue::QueueEnd;
use crate::engine::shared::Shared;
use crate::keyspace::handles::MaintenanceHandle;
use crate::keyspace::lifecycle::open;
use crate::keyspace::pending::block_on;
use crate::keyspace::{Keyspace, KeyspaceInner, KeyspaceOwner};
use crate::locks::lock;
use crate::model::error::Error;

impl Keyspace {
    /// Refuses new commands with `Stopped`, finishes running ones, ends watch streams, flushes, and releases the
    /// directory. Later reads fail with `Stopped`. Blocks.
    ///
    /// Errors: the error that ended the keyspace before; `NoSpace` if a put that was still queued found no space. The
    /// keyspace is closed then too. A write that failed before the call has only its own future to report that.
    pub fn close(&self) -> Result<(), Error> {
        let refusals = &self.inner.shared.refusals;
        let refused_before = *self.inner.refusals_at_close.get_or_init(|| refusals.load(Ordering::SeqCst));

        // Compactions that wait for watches must reach the queue first.
        if let Some(awaited) = self.inner.hub.deferred.last_awaited() {
            block_on(self.inner.hub.wait_for(awaited));
        }

        self.inner.end(QueueEnd::Orderly);
        let refused = (refusals.load(Ordering::SeqCst) > refused_before).then_some(Error::NoSpace);
        self.inner.shared.write_failure().or(refused).map_or(Ok(()), Err)
    }

    /// Resolves with the error that ended the keyspace or made it read-only; never if it is closed in order.
    pub async fn failed(&self) -> Error {
        self.inner.shared.failed(Shared::write_failure).await
    }
}

impl MaintenanceHandle<'_> {
    /// For a server whose own thread has panicked: ends the keyspace, and returns the error that has ended it.
    pub fn fail_after_panic(self) -> Error {
        self.0.inner.shared.panicked("server");
        self.0.inner.shared.failure().expect("a panic fails the keyspace")
    }
}

impl KeyspaceInner {
    pub(in crate::keyspace) fn end(&self, end: QueueEnd) {
        self.shared.queue.end(end);
        let mut resources = lock(&self.resources);
        resources.threads.join(&self.shared);
        self.hub.end();
        self.timers.end();
        self.turns.end();
        if let Some(compactor) = resources.compactor.take() {
            compactor.thread().unpark();
            open::join(compactor, &self.shared);
        }

        self.is_closed.store(true, Ordering::SeqCst);
        // Nothing may be written after the lock is released, not even by redb on drop. Every commit is already
        // complete.
        self.shared.db().halt();
        lock(&resources.threads.monitor).release();
        resources.directory.release();
    }
}

impl Drop for KeyspaceOwner {
    fn drop(&mut self) {
        if !open::is_store_thread() {
            return self.0.end(QueueEnd::Abrupt);
        }

        // A waker has dropped the task with the last handle, and this thread cannot join itself.
        let inner = self.0.clone();
        let ending = std::thread::Builder::new().name("ending".to_owned()).spawn(move || inner.end(QueueEnd::Abrupt));
        if ending.is_err() {
            self.0.shared.queue.end(QueueEnd::Abrupt);
        }
    }
}
