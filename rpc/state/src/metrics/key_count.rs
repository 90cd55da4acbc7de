//! The number of keys for the metrics page, which must not wait for the disk.
//!
//! The first count reads every key. The keyspace then keeps the number up to date, and a further count is a lookup.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus::proto::MetricFamily;
use rpc_net::threads::on_own_thread;
use storage::Keyspace;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::family::gauge;

/// How long a page waits for a count. A slower count goes on, for the next page.
const COUNT_TIMEOUT: Duration = Duration::from_millis(250);

static COUNTING: Semaphore = Semaphore::const_new(1);

/// The latest count; clones share it.
#[derive(Clone, Debug, Default)]
pub struct KeyCount(Arc<Mutex<Option<i64>>>);

impl KeyCount {
    /// Counts again. A count that fails leaves the metric out.
    pub async fn refresh(&self, keyspace: Keyspace) {
        let KeyCount(latest) = self.clone();
        let count = move || {
            let keys = keyspace.server().count_keys().ok();
            *latest.lock() = keys;
        };
        drop(timeout(COUNT_TIMEOUT, on_own_thread(&COUNTING, count)).await);
    }

    /// `None` until the first count has ended.
    pub(super) fn family(&self) -> Option<MetricFamily> {
        let keys = *self.0.lock();
        keys.map(|keys| gauge("etcd_debugging_mvcc_keys_total", "Keys that exist now.", keys))
    }
}
