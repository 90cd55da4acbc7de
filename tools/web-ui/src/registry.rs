//! Remembers the prefix under which an apiserver stores its objects.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tools_history_client::{ApiClient, KubeRegistry};

/// A search passes the names of all keys, so a store without Kubernetes is searched only this often.
const SEARCH_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct RegistryCache {
    found: OnceLock<KubeRegistry>,
    searched: Mutex<Option<Instant>>,
}

impl RegistryCache {
    /// The standard prefix, until a search has found exactly one.
    pub(super) fn get(&self) -> KubeRegistry {
        self.found.get().cloned().unwrap_or_else(|| KubeRegistry::new(KubeRegistry::STANDARD))
    }

    /// The client must be allowed to read all keys. A failed search is repeated like one that found nothing.
    pub(super) async fn search(&self, client: &ApiClient) {
        let mut searched = self.searched.lock().await;
        if self.found.get().is_some() || searched.is_some_and(|time| time.elapsed() < SEARCH_INTERVAL) {
            return;
        }

        if let Ok([only]) = client.registries().await.as_deref() {
            self.found.get_or_init(|| only.clone());
        }
        *searched = Some(Instant::now());
    }
}
