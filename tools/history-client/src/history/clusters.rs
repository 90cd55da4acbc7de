//! Finds the `--etcd-prefix` of each cluster in a store, by a namespace that every cluster has and nobody can delete.

use bytes::Bytes;
use objects::keys::NAMESPACES;
use storage::shell::quoted;
use tonic::Status;

use super::facts::ObjectFacts;
use super::selection::with_prefix;
use crate::client::if_permitted;
use crate::{ApiClient, KeySelection, KubeRegistry, one_key, pb};

const SYSTEM_NAMESPACE: &str = "/namespaces/kube-system";
/// The segments of a prefix that are tried.
const DEPTH_MAX: usize = 8;
/// An error names this many clusters.
const NAMED_MAX: usize = 10;

/// A request that needs one cluster has met these.
#[derive(Debug, thiserror::Error)]
#[error("this concerns several clusters; give one as --etcd-prefix: {}", named(.0))]
pub struct SeveralClusters(pub Vec<KubeRegistry>);

fn named(clusters: &[KubeRegistry]) -> String {
    let prefixes = Vec::from_iter(clusters.iter().take(NAMED_MAX).map(|cluster| quoted(cluster.prefix())));
    prefixes.join(", ") + if clusters.len() > NAMED_MAX { ", ..." } else { "" }
}

impl KeySelection {
    /// Makes the store's clusters known, so that each key is read as a part of its own.
    pub fn among(self, clusters: Vec<KubeRegistry>) -> KeySelection {
        let names_cluster = clusters.iter().any(|cluster| *cluster != KubeRegistry::new(KubeRegistry::STANDARD));
        KeySelection { clusters: clusters.into(), names_cluster, ..self }
    }

    /// Like `within`, for a cluster that the user has chosen. Every command names it.
    pub fn confined_to(self, cluster: &KubeRegistry) -> Option<KeySelection> {
        KeySelection { names_cluster: true, ..self }.within(cluster)
    }

    /// `None` for a plain key.
    pub fn cluster_of(&self, key: &[u8]) -> Option<&KubeRegistry> {
        let all = self.clusters.iter().chain([&self.registry]);
        all.filter(|cluster| key.starts_with(cluster.prefix().as_bytes())).max_by_key(|cluster| cluster.prefix().len())
    }

    pub fn registry_of(&self, key: &[u8]) -> &KubeRegistry {
        self.cluster_of(key).unwrap_or(&self.registry)
    }

    /// The known clusters that lie within the selection.
    pub fn clusters_within(&self) -> Vec<KubeRegistry> {
        self.clusters.iter().filter(|cluster| self.includes_prefix(cluster.prefix())).cloned().collect()
    }

    pub fn has_several_clusters(&self) -> bool {
        self.clusters_within().len() > 1
    }

    /// The selection for a plan that writes these keys. A plan follows the rules of one cluster.
    pub fn for_keys<'a>(&self, keys: impl Iterator<Item = &'a Bytes>) -> Result<KeySelection, SeveralClusters> {
        let mut clusters = Vec::new();
        for cluster in keys.filter_map(|key| self.cluster_of(key)) {
            if !clusters.contains(cluster) {
                clusters.push(cluster.clone());
            }
        }

        if clusters.len() > 1 {
            return Err(SeveralClusters(clusters));
        }
        Ok(KeySelection { registry: clusters.pop().unwrap_or_else(|| self.registry.clone()), ..self.clone() })
    }
}

impl ApiClient {
    /// All clusters that the user may see. That takes a pass over the names of all keys outside the standard prefix.
    pub async fn registries(&self) -> Result<Vec<KubeRegistry>, Status> {
        let standard = KubeRegistry::new(KubeRegistry::STANDARD);
        let all = with_prefix("/".into());
        if self.first_known(with_prefix(standard.key(NAMESPACES, ""))).await?.is_none() {
            return self.registries_in(all).await;
        }

        let own = with_prefix(standard.prefix().to_owned().into());
        let before = self.registries_in(pb::Keys { range_end: own.key, ..all.clone() }).await?;
        let behind = self.registries_in(pb::Keys { key: own.range_end, ..all }).await?;
        Ok([vec![standard], before, behind].concat())
    }

    /// The clusters within a range of keys.
    pub async fn registries_in(&self, keys: pb::Keys) -> Result<Vec<KubeRegistry>, Status> {
        let mut found = Vec::new();
        let named = pb::Keys { contains: SYSTEM_NAMESPACE.into(), ..keys };
        let Some(mut keys) = if_permitted(self.known(named).await)? else { return Ok(found) };
        while let Some(change) = keys.next().await? {
            let prefix = str::from_utf8(&change.key).ok().and_then(|key| key.strip_suffix(SYSTEM_NAMESPACE));
            found.extend(prefix.map(KubeRegistry::new));
        }
        Ok(found)
    }

    /// The prefix above the first of some keys, if that key stores an object.
    pub async fn registry_above(&self, keys: pb::Keys) -> Result<Option<KubeRegistry>, Status> {
        let Some(key) = self.first_known(keys).await? else { return Ok(None) };
        let last = self.back_from(key.clone(), 0).next().await?.and_then(|change| change.after.or(change.before));
        if !ObjectFacts::of(&last.unwrap_or_default().value).is_of_apiserver() {
            return Ok(None);
        }

        let key = String::from_utf8_lossy(&key);
        for (end, _) in key.match_indices('/').take(DEPTH_MAX) {
            let (prefix, _) = key.split_at(end);
            if self.first_known(one_key(format!("{prefix}{SYSTEM_NAMESPACE}"))).await?.is_some() {
                return Ok(Some(KubeRegistry::new(prefix)));
            }
        }
        Ok(None)
    }

    /// `None` also if the user may not read the keys.
    pub async fn first_known(&self, keys: pb::Keys) -> Result<Option<Bytes>, Status> {
        let Some(mut known) = if_permitted(self.known(keys).await)? else { return Ok(None) };
        Ok(known.next().await?.map(|change| change.key))
    }
}
