//! Finds an apiserver's `--etcd-prefix` from the keys, by a namespace that every cluster has and nobody can delete.

use bytes::Bytes;
use rpc_state::registry::NAMESPACES;
use tonic::Status;

use super::facts::ObjectFacts;
use super::selection::with_prefix;
use crate::client::if_permitted;
use crate::{ApiClient, KubeRegistry, one_key, pb};

const SYSTEM_NAMESPACE: &str = "/namespaces/kube-system";
/// The segments of a prefix that are tried, and the prefixes that a search returns.
const DEPTH_MAX: usize = 8;
const FOUND_MAX: usize = 10;

impl ApiClient {
    /// The standard prefix if it has a namespace. Otherwise all others, which takes a pass over the names of all keys.
    pub async fn registries(&self) -> Result<Vec<KubeRegistry>, Status> {
        let standard = KubeRegistry::new(KubeRegistry::STANDARD);
        if self.first_known(with_prefix(standard.key(NAMESPACES, ""))).await?.is_some() {
            return Ok(vec![standard]);
        }

        let mut found = Vec::new();
        let named = pb::Keys { contains: SYSTEM_NAMESPACE.into(), ..with_prefix("/".into()) };
        let Some(mut keys) = if_permitted(self.known(named).await)? else { return Ok(found) };
        while found.len() < FOUND_MAX
            && let Some(change) = keys.next().await?
        {
            found.extend(
                str::from_utf8(&change.key)
                    .ok()
                    .and_then(|key| key.strip_suffix(SYSTEM_NAMESPACE))
                    .map(KubeRegistry::new),
            );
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
