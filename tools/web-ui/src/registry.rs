//! Remembers the prefixes under which apiservers store their objects, and which of them a browser has chosen.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use tools_undo::{ApiClient, KeySelection, KubeRegistry};

use super::user::{KeyScope, UiUser};

/// A search passes the names of all keys, so each user causes one only this often.
pub(super) const SEARCH_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct RegistryCache {
    found: parking_lot::Mutex<Vec<KubeRegistry>>,
    /// By the name of the user.
    searched: tokio::sync::Mutex<HashMap<Option<String>, Instant>>,
}

impl RegistryCache {
    /// Searches the keys that the user may read, unless that was done within `age_max`. A failed search finds nothing.
    pub(super) async fn search(&self, client: &ApiClient, ui_user: &UiUser, age_max: Duration) {
        let mut searched = self.searched.lock().await;
        searched.retain(|_, time| time.elapsed() < SEARCH_INTERVAL);
        if searched.get(&ui_user.name).is_some_and(|time| time.elapsed() < age_max) {
            return;
        }

        let mut clusters = Vec::new();
        if !ui_user.reads_all() {
            for part in ui_user.readable_parts(KeySelection::prefix(KubeRegistry::new(KubeRegistry::STANDARD), "/")) {
                clusters.extend(client.registries_in(part.keys).await.unwrap_or_default());
            }
            clusters.extend(self.found.lock().iter().cloned());
        } else if let Ok(all) = client.registries().await {
            clusters = all;
        } else {
            return;
        }

        clusters.sort_by(|one, other| one.prefix().cmp(other.prefix()));
        clusters.dedup();
        *self.found.lock() = clusters;
        searched.insert(ui_user.name.clone(), Instant::now());
    }

    pub(super) fn view(&self, ui_user: &UiUser, chosen: Option<KubeRegistry>) -> ClusterView {
        let mut all = self.found.lock().clone();
        all.retain(|cluster| !ui_user.readable_parts(KeySelection::registry(cluster.clone())).is_empty());
        ClusterView { all, chosen }
    }
}

/// The clusters of which a user may read something.
#[derive(Default)]
pub(super) struct ClusterView {
    pub(super) all: Vec<KubeRegistry>,
    pub(super) chosen: Option<KubeRegistry>,
}

impl ClusterView {
    /// The cluster in which namespaces and kubectl's names count. Without a choice the standard one comes first.
    pub(super) fn registry(&self) -> KubeRegistry {
        let standard = KubeRegistry::new(KubeRegistry::STANDARD);
        let first = if self.all.contains(&standard) { None } else { self.all.first() };
        self.chosen.as_ref().or(first).cloned().unwrap_or(standard)
    }

    /// A single key is read as a part of its own cluster.
    pub(super) fn select(&self, scope: KeyScope) -> KeySelection {
        let selection = scope.selection(self.registry()).among(self.all.clone());
        if !selection.is_one_key() {
            return selection;
        }
        selection.for_keys([&selection.keys.key].into_iter()).expect("one key has one cluster")
    }

    /// The same within the chosen cluster. A typed prefix may lead out of it.
    pub(super) fn select_chosen(&self, scope: KeyScope) -> KeySelection {
        let selection = self.select(scope);
        self.chosen.as_ref().and_then(|chosen| selection.clone().confined_to(chosen)).unwrap_or(selection)
    }

    /// The prefix as text, if the store has several clusters.
    pub(super) fn label(&self, cluster: &KubeRegistry) -> Option<String> {
        if self.all.len() > 1 { Some(objects::escaped_line(cluster.prefix())) } else { None }
    }
}
