//! The gets that wait for an apiserver's watch cache. Since Kubernetes 1.38, a get reads only the revision from the store,
//! and is answered from the cache once the watch has reached that revision.

use std::cell::{Cell, RefCell};

use tokio::sync::Notify;

use crate::cluster::ledger::Ledger;

#[derive(Default)]
pub(super) struct CacheWaiters {
    count: Cell<usize>,
    advanced: Notify,
}

impl CacheWaiters {
    pub(super) async fn await_revision(&self, ledger: &RefCell<Ledger>, revision: i64) {
        self.count.set(self.count.get() + 1);
        while ledger.borrow().delivered < revision {
            self.advanced.notified().await;
        }
        self.count.set(self.count.get() - 1);
    }

    /// Call this after each reply of the watch.
    pub(super) fn wake(&self) {
        self.advanced.notify_waiters();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count.get() == 0
    }
}
