//! Fair async locks by key, so that the updates of one key take turns.
//!
//! Without them a loser always reads while the winner's next write is being synced, and so loses again.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard};

use crate::api::request::Key;
use crate::locks::lock;

#[derive(Default)]
pub(super) struct KeyLocks(Mutex<HashMap<Key, Weak<AsyncMutex<()>>>>);

impl KeyLocks {
    /// Waits for all earlier callers with this key.
    pub(super) async fn lock(&self, key: &Key) -> OwnedMutexGuard<()> {
        self.mutex_of(key).lock_owned().await
    }

    fn mutex_of(&self, key: &Key) -> Arc<AsyncMutex<()>> {
        let mut all = lock(&self.0);
        if let Some(mutex) = all.get(key).and_then(Weak::upgrade) {
            return mutex;
        }

        // Unused locks go before the table grows. The spare room makes the next pass rare.
        if all.len() == all.capacity() {
            all.retain(|_, mutex| mutex.strong_count() > 0);
            let in_use = all.len();
            all.reserve(in_use);
        }

        let mutex = Arc::default();
        all.insert(key.clone(), Arc::downgrade(&mutex));
        mutex
    }
}
