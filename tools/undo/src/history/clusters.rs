//! Finds the `--etcd-prefix` of each cluster in a store.
//!
//! A readable object reveals its prefix, but an encrypted one does not. One cluster may also have further prefixes for
//! its aggregated apiservers. So a cluster is recognized by the key of its `kube-system` namespace. Values are used
//! only if no such key is found.

use bytes::Bytes;
use objects::StoredValue;
use objects::keys::{NAMESPACES, folder_of_key};
use storage::shell::quoted;
use tonic::Status;

use super::facts::ObjectFacts;
use super::selection::with_prefix;
use crate::client::if_permitted;
use crate::{ApiClient, KeySelection, KubeRegistry, one_key, pb};

const SYSTEM_NAMESPACE: &str = "/namespaces/kube-system";
/// The most parent folders of a key that `registry_above` tries as a cluster's prefix, outermost first.
const DEPTH_MAX: usize = 8;
/// The limits of the search in a store without namespaces: the keys to scan, and the folders in which to read a value.
const NAMES_MAX: usize = 10_000;
const FOLDERS_MAX: usize = 32;
/// The path segments of such a folder, as in `/registry/events/`.
const FOLDER_DEPTH: usize = 2;
/// The most clusters that an error message names.
const NAMED_MAX: usize = 10;

/// The error of a request that must stay within one cluster, with the clusters that it concerns.
#[derive(Debug, thiserror::Error)]
#[error("this concerns several clusters; give one as --etcd-prefix: {}", named(.0))]
pub struct SeveralClusters(pub Vec<KubeRegistry>);

fn named(clusters: &[KubeRegistry]) -> String {
    let prefixes = Vec::from_iter(clusters.iter().take(NAMED_MAX).map(|cluster| quoted(cluster.prefix())));
    prefixes.join(", ") + if clusters.len() > NAMED_MAX { ", ..." } else { "" }
}

/// Derives the cluster's prefix from an object's `key` and `value`. `None` if the value cannot be decoded as an object,
/// or seems to be a manifest or a copy: it has no UID, or its key does not fit its kind.
fn cluster_told_by(key: &[u8], value: &[u8]) -> Option<KubeRegistry> {
    let StoredValue::Object(object) = StoredValue::of(value) else { return None };
    // Every object below `/registry/` belongs to the standard cluster. kcp adds path segments there, which `of_object`
    // would mistake for the prefix of another cluster.
    let standard = KubeRegistry::new(KubeRegistry::STANDARD);
    if key.starts_with(standard.prefix().as_bytes()) {
        return Some(standard);
    }

    let cluster = KubeRegistry::of_object(key, &object)?;
    let is_in_place = cluster.parse(key)?.has_type(&object.kind.to_lowercase());
    if is_in_place && !ObjectFacts::of(value).uid.is_empty() { Some(cluster) } else { None }
}

/// The prefix of the first of `clusters` that has `key`.
fn prefix_among<'a>(clusters: &'a [KubeRegistry], key: &[u8]) -> Option<&'a [u8]> {
    clusters.iter().map(|cluster| cluster.prefix().as_bytes()).find(|prefix| key.starts_with(prefix))
}

impl KeySelection {
    /// Records the store's `clusters`, so that each key is parsed with the prefix of its own cluster.
    pub fn among(self, clusters: Vec<KubeRegistry>) -> KeySelection {
        let names_cluster = clusters.iter().any(|cluster| *cluster != KubeRegistry::new(KubeRegistry::STANDARD));
        KeySelection { clusters: clusters.into(), names_cluster, ..self }
    }

    /// Like `within`, for a cluster that the user has chosen. Every suggested command then names that cluster.
    pub fn confined_to(self, cluster: &KubeRegistry) -> Option<KeySelection> {
        KeySelection { names_cluster: true, ..self }.within(cluster)
    }

    /// Returns the known cluster whose prefix is the longest match for `key`. `None` if `key` is in no cluster.
    pub fn cluster_of(&self, key: &[u8]) -> Option<&KubeRegistry> {
        let all = self.clusters.iter().chain([&self.registry]);
        all.filter(|cluster| key.starts_with(cluster.prefix().as_bytes())).max_by_key(|cluster| cluster.prefix().len())
    }

    pub fn registry_of(&self, key: &[u8]) -> &KubeRegistry {
        self.cluster_of(key).unwrap_or(&self.registry)
    }

    /// Returns the known clusters whose whole prefix is selected.
    pub fn clusters_within(&self) -> Vec<KubeRegistry> {
        self.clusters.iter().filter(|cluster| self.includes_prefix(cluster.prefix())).cloned().collect()
    }

    pub fn has_several_clusters(&self) -> bool {
        self.clusters_within().len() > 1
    }

    /// Returns this selection with `registry` set to the `--etcd-prefix` of the cluster that has `keys`. Fails if they
    /// lie in several clusters, because an undo plan follows the rules of one cluster.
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
    /// Finds all Kubernetes clusters in the store that the user may read. This scans all keys that begin with `/` and
    /// are outside `/registry/`, without their values.
    pub async fn registries(&self) -> Result<Vec<KubeRegistry>, Status> {
        let standard = KubeRegistry::new(KubeRegistry::STANDARD);
        let all = with_prefix("/".into());
        if self.first_known(with_prefix(standard.key(NAMESPACES, ""))).await?.is_none() {
            return self.registries_in(all).await;
        }

        let own = with_prefix(standard.prefix().to_owned().into());
        let before = self.with_namespaces(pb::Keys { range_end: own.key, ..all.clone() }).await?;
        let behind = self.with_namespaces(pb::Keys { key: own.range_end, ..all }).await?;
        Ok([vec![standard], before, behind].concat())
    }

    /// Finds the Kubernetes clusters that store objects in the range `keys`.
    pub async fn registries_in(&self, keys: pb::Keys) -> Result<Vec<KubeRegistry>, Status> {
        let found = self.with_namespaces(keys.clone()).await?;
        if found.is_empty() { self.told_by_values(keys).await } else { Ok(found) }
    }

    /// Finds clusters by the first value of each folder, because a store that holds only some resource types has no
    /// namespaces.
    async fn told_by_values(&self, mut rest: pb::Keys) -> Result<Vec<KubeRegistry>, Status> {
        let mut found = Vec::<KubeRegistry>::new();
        let mut asked = 0;
        let mut plain_folder = None;
        let mut page_keys = 1;
        let mut names = 0;
        while names < NAMES_MAX && asked < FOLDERS_MAX {
            let page = if_permitted(self.first_of_known(rest.clone(), page_keys).await)?.unwrap_or_default();
            for key in &page {
                let folder = key.slice_ref(folder_of_key(key, 0, FOLDER_DEPTH, b'/'));
                if prefix_among(&found, key).is_some() || plain_folder.as_ref() == Some(&folder) || asked == FOLDERS_MAX
                {
                    continue;
                }
                asked += 1;
                // A folder that has one cluster may have more, so only a plain value ends the search in it.
                match cluster_told_by(key, &self.last_value(key).await?) {
                    Some(cluster) => found.push(cluster),
                    None => plain_folder = Some(folder),
                }
            }
            names += page.len();

            if page.len() < page_keys {
                break;
            }
            let last = page.last().expect("a full page has a key");
            // A folder above `FOLDER_DEPTH` cannot be skipped, because further folders may lie between its keys.
            let folder = folder_of_key(last, 0, FOLDER_DEPTH, b'/');
            let is_deep = folder != folder_of_key(last, 0, FOLDER_DEPTH - 1, b'/');
            if let Some(done) = prefix_among(&found, last).or(is_deep.then_some(folder)) {
                rest.key = with_prefix(Bytes::copy_from_slice(done)).range_end;
                page_keys = 1;
            } else {
                rest.key = [last.as_ref(), &[0]].concat().into();
                page_keys = NAMES_MAX.min(page_keys * 8);
            }
            // Ask for nothing outside the range, because the server audits a refusal. A single key has an empty end.
            if rest.key >= rest.range_end && rest.range_end[..] != [0] {
                break;
            }
        }
        Ok(found)
    }

    /// Returns the last value of `key`, even if the key is deleted. Empty if that value is not kept.
    pub(crate) async fn last_value(&self, key: &Bytes) -> Result<Bytes, Status> {
        let last = self.back_from(key.clone(), 0).next().await?.unwrap_or_default();
        Ok(last.after.or(last.before).unwrap_or_default().value)
    }

    async fn with_namespaces(&self, keys: pb::Keys) -> Result<Vec<KubeRegistry>, Status> {
        let mut found = Vec::new();
        let named = pb::Keys { contains: SYSTEM_NAMESPACE.into(), ..keys };
        let Some(mut keys) = if_permitted(self.known(named).await)? else { return Ok(found) };
        while let Some(change) = keys.next().await? {
            let prefix = str::from_utf8(&change.key).ok().and_then(|key| key.strip_suffix(SYSTEM_NAMESPACE));
            found.extend(prefix.map(KubeRegistry::new));
        }
        Ok(found)
    }

    /// Returns the cluster of the first of `keys` that has a history. If its value does not reveal the prefix, each
    /// parent folder is checked for a `kube-system` namespace. `None` if that key stores no object, or no cluster is
    /// found.
    pub async fn registry_above(&self, keys: pb::Keys) -> Result<Option<KubeRegistry>, Status> {
        let Some(key) = self.first_known(keys).await? else { return Ok(None) };
        let value = self.last_value(&key).await?;
        if let Some(cluster) = cluster_told_by(&key, &value) {
            return Ok(Some(cluster));
        }
        if StoredValue::of(&value) == StoredValue::Other && !value.is_empty() {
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

    /// Returns the first of `keys` that has a history. `None` if there is none, or if the user may not read them.
    pub async fn first_known(&self, keys: pb::Keys) -> Result<Option<Bytes>, Status> {
        Ok(if_permitted(self.first_of_known(keys, 1).await)?.unwrap_or_default().pop())
    }
}
