//! The keys that a user selects: one key, a prefix, or a namespace or CRD with its objects.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use objects::escaped_line;
use objects::keys::{DEFINITIONS, Ephemeral, KubeRegistry, NAMESPACES, ObjectKey};
use storage::{Key, KeyRange, RangeEnd};

use crate::{ApiClient, ClientError, one_key, pb, when};

/// A set of keys. Requests send `keys`, which may match more than the set, so responses must be filtered with `has`.
#[derive(Clone, Debug)]
pub struct KeySelection {
    pub keys: pb::Keys,
    pub(crate) registry: KubeRegistry,
    /// The key of the namespace or CRD that is selected with all its objects. `None` for other selections.
    pub(crate) container: Option<Bytes>,
    /// The clusters of the store, as far as they are known.
    pub(super) clusters: Arc<[KubeRegistry]>,
    /// A suggested command for these keys must name their cluster with `--etcd-prefix`.
    pub(crate) names_cluster: bool,
    /// The keys that `without_deletions_after` has excluded from the set.
    pub(super) spared: Arc<HashSet<Bytes>>,
}

pub(crate) fn with_prefix(prefix: Bytes) -> pb::Keys {
    let KeyRange { start, end } = Key::new(prefix).map_or(KeyRange::all(), KeyRange::prefix);
    let range_end = if let RangeEnd::Before(end) = end { end } else { Bytes::from_static(&[0]) };
    pb::Keys { range_end, ..one_key(start.bytes().clone()) }
}

/// Builds a filter for the keys below the prefix of `registry` that contain `text`.
pub(crate) fn containing(registry: &KubeRegistry, text: &str) -> pb::Keys {
    pb::Keys { contains: text.to_owned().into(), ..with_prefix(registry.prefix().to_owned().into()) }
}

impl KeySelection {
    fn new(registry: KubeRegistry, keys: pb::Keys) -> KeySelection {
        KeySelection {
            keys,
            registry,
            container: None,
            clusters: Arc::default(),
            names_cluster: false,
            spared: Arc::default(),
        }
    }

    pub fn key(registry: KubeRegistry, key: Bytes) -> KeySelection {
        KeySelection::new(registry, one_key(key))
    }

    pub fn prefix(registry: KubeRegistry, prefix: &str) -> KeySelection {
        KeySelection::new(registry, with_prefix(prefix.to_owned().into()))
    }

    /// Selects all keys below the prefix of `registry`.
    pub fn registry(registry: KubeRegistry) -> KeySelection {
        let keys = containing(&registry, "");
        KeySelection::new(registry, keys)
    }

    pub fn namespace(registry: KubeRegistry, name: &str) -> KeySelection {
        KeySelection::key(registry.clone(), registry.key(NAMESPACES, name)).with_contents()
    }

    /// Selects `key` alone, and keeps this selection's registry and known clusters.
    pub fn of_key(&self, key: Bytes) -> KeySelection {
        KeySelection { keys: one_key(key), container: None, spared: Arc::default(), ..self.clone() }
    }

    /// Selects the namespace `name` with its objects, in this selection's cluster.
    pub(crate) fn of_namespace(&self, name: &str) -> KeySelection {
        self.of_key(self.registry.key(NAMESPACES, name)).with_contents()
    }

    /// Selects all objects of this selection's cluster.
    pub(crate) fn of_all_objects(&self) -> KeySelection {
        KeySelection { keys: containing(&self.registry, ""), ..self.of_key(Bytes::new()) }
    }

    /// True if the selection is a namespace, a CRD or a whole cluster, and not an arbitrary key or prefix.
    pub(crate) fn has_only_objects(&self) -> bool {
        self.container.is_some() || self.keys == containing(&self.registry, "")
    }

    /// If the selected key is a namespace or a CRD, adds its objects. Returns any other selection unchanged.
    pub fn with_contents(self) -> KeySelection {
        let keys = match self.registry.parse(&self.keys.key) {
            Some(ObjectKey { folder: NAMESPACES, name, .. }) => {
                pb::Keys { namespace: self.keys.key.clone(), ..containing(&self.registry, &format!("/{name}")) }
            }
            Some(ObjectKey { folder: DEFINITIONS, name, .. }) => {
                containing(&self.registry, name.split_once('.').unwrap_or_default().1)
            }
            _ => return self,
        };
        KeySelection { keys, container: Some(self.keys.key), ..self }
    }

    /// Widens a namespace to all objects in the range `keys`, by dropping the namespace filter. `None` for other
    /// selections.
    pub fn widened(&self) -> Option<KeySelection> {
        let keys = pb::Keys { contains: Bytes::new(), namespace: Bytes::new(), ..self.keys.clone() };
        let is_namespace = self.registry.folder(self.container.as_ref()?) == NAMESPACES;
        is_namespace.then(|| KeySelection { keys, container: None, ..self.clone() })
    }

    /// Returns the part of the selection that lies in `cluster`; `None` if there is none.
    pub fn within(self, cluster: &KubeRegistry) -> Option<KeySelection> {
        if self.includes_prefix(cluster.prefix()) {
            return Some(KeySelection { keys: containing(cluster, ""), registry: cluster.clone(), ..self });
        }
        self.keys.key.starts_with(cluster.prefix().as_bytes()).then_some(self)
    }

    /// True for the key of a namespace or a CRD.
    pub fn is_container(&self, key: &[u8]) -> bool {
        [NAMESPACES, DEFINITIONS].contains(&self.registry_of(key).folder(key))
    }

    pub fn kube_registry(&self) -> &KubeRegistry {
        &self.registry
    }

    pub fn is_one_key(&self) -> bool {
        self.keys.range_end.is_empty()
    }

    /// Returns the single key, namespace or CRD that the user named. `None` for a prefix.
    pub fn named_key(&self) -> Option<&Bytes> {
        if self.is_one_key() { Some(&self.keys.key) } else { self.container.as_ref() }
    }

    /// True if the user named `key` itself, and not just a prefix, namespace or CRD that includes it.
    pub(crate) fn names(&self, key: &Bytes) -> bool {
        self.named_key() == Some(key)
    }

    /// True if `key` is selected. `has` assumes that `key` is in the range `keys`, as any key in a response is. This
    /// method checks the range too.
    pub(crate) fn covers(&self, key: &Bytes) -> bool {
        let pb::Keys { key: first, range_end, .. } = &self.keys;
        (key == first || (key > first && (key < range_end || range_end[..] == [0]))) && self.has(key)
    }

    /// True if every key with this prefix is selected.
    pub(crate) fn includes_prefix(&self, prefix: &str) -> bool {
        let inner = with_prefix(prefix.to_owned().into());
        let is_open = |keys: &pb::Keys| keys.range_end[..] == [0];
        let ends_within = is_open(&self.keys) || (!is_open(&inner) && inner.range_end <= self.keys.range_end);
        self.container.is_none() && inner.key >= self.keys.key && ends_within
    }

    /// True if the selection is a namespace or covers all objects, so that it includes the dependents of its owners.
    pub fn has_all_dependents(&self) -> bool {
        match &self.container {
            Some(container) => self.registry.folder(container) == NAMESPACES,
            None => self.covers(&containing(&self.registry, "").key) && !self.is_one_key(),
        }
    }

    pub fn has(&self, key: &[u8]) -> bool {
        let is_in = |container: &Bytes| container == key || self.containers_of(key).contains(container);
        self.container.as_ref().is_none_or(is_in) && !self.spared.contains(key)
    }

    /// Returns the number of keys that were excluded because their deletion began too late (`without_deletions_after`).
    pub fn spared_count(&self) -> usize {
        self.spared.len()
    }

    /// True for an event or a lease of Kubernetes.
    pub fn is_ephemeral(&self, key: &[u8]) -> bool {
        Ephemeral::in_folder(self.registry_of(key).folder(key)).is_some()
    }

    /// Returns the keys of the namespace and the CRD of the object at `key`, as far as it has them.
    pub(crate) fn containers_of(&self, key: &[u8]) -> Vec<Bytes> {
        let registry = self.registry_of(key);
        let Some(object) = registry.parse(key) else { return Vec::new() };
        let namespace = object.namespace.map(|name| registry.key(NAMESPACES, name));
        namespace.into_iter().chain(object.definition().map(|name| registry.key(DEFINITIONS, &name))).collect()
    }

    /// True if any of the keys has a history.
    pub async fn is_known(&self, client: &ApiClient) -> Result<bool, ClientError> {
        // Check the container's own key first, because the search for its objects may scan the whole registry.
        if let Some(container) = &self.container
            && client.first_known(one_key(container.clone())).await?.is_some()
        {
            return Ok(true);
        }

        // Mostly the first key decides, which spares the server a long answer.
        let counts = |key: &Bytes| self.has(key) || self.spared.contains(key);
        match client.first_of_known(self.keys.clone(), 1).await?.first() {
            None => return Ok(false),
            Some(first) if counts(first) => return Ok(true),
            Some(_) => {}
        }

        let mut known = client.known(self.keys.clone()).await?;
        while let Some(found) = known.next().await? {
            if counts(&found.key) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// True if any selected key exists at `revision`.
    pub async fn exists_at(&self, client: &ApiClient, revision: i64) -> Result<bool, ClientError> {
        let mut living = client.living(self.keys.clone(), revision).await?;
        while let Some(found) = living.next().await? {
            if self.has(&found.key) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// True if the selection is the empty prefix, which matches every key.
    pub fn is_whole_store(&self) -> bool {
        self.keys == with_prefix(Bytes::new())
    }

    /// The key or prefix, for a message.
    pub fn label(&self) -> String {
        if self.is_whole_store() {
            return "the whole store".to_owned();
        }
        escaped_line(self.container.as_ref().unwrap_or(&self.keys.key))
    }

    /// True if `gap`, a key or prefix whose older history is missing, may affect the selection. False if it is a single
    /// key that is not selected, or a prefix within another namespace.
    fn may_be_in(&self, gap: &pb::Gap) -> bool {
        if gap.is_single_key {
            return self.has(&gap.key);
        }

        let container = self.container.as_ref().and_then(|key| self.registry.parse(key));
        match (self.registry.parse(&gap.key), container) {
            (Some(ObjectKey { namespace: Some(_), .. }), _) => self.has(&gap.key),
            // The gap's prefix may end within a namespace's name, so compare it with the start of the selected name.
            (Some(busy), Some(ObjectKey { folder: NAMESPACES, name, .. })) => name.starts_with(busy.name),
            (_, Some(ObjectKey { folder: DEFINITIONS, name, .. })) => {
                let (plural, group) = name.split_once('.').unwrap_or_default();
                let folder = format!("{}{group}/{plural}/", self.registry.prefix());
                gap.key[..] == [0] || folder.as_bytes().starts_with(&gap.key) || gap.key.starts_with(folder.as_bytes())
            }
            _ => true,
        }
    }

    /// Returns those of `gaps` that affect the selection and whose keys lack history until after the revision `from`.
    /// The gaps that every cluster has for its events and leases are left out.
    pub fn notable_gaps<'a>(&'a self, gaps: &'a [pb::Gap], from: i64) -> impl Iterator<Item = &'a pb::Gap> {
        // By default the server keeps no history of the events and leases below the standard prefix, even if this
        // cluster uses another prefix. So expect those gaps below both prefixes.
        let registries = [self.registry.clone(), KubeRegistry::new(KubeRegistry::STANDARD)];
        let is_routine = move |key: &[u8]| {
            let object = [key, b"x"].concat();
            registries.iter().any(|registry| Ephemeral::in_folder(registry.folder(&object)).is_some())
        };
        gaps.iter().filter(move |gap| {
            let is_expected = !gap.is_busy && is_routine(&gap.key) && !is_routine(&self.keys.key);
            gap.begins > from && self.may_be_in(gap) && !is_expected
        })
    }

    /// Describes those of `gaps` that affect the selection and whose keys lack history until after the revision `from`.
    /// Adjacent gaps with the same revision and reason share one line.
    pub fn gap_notes(&self, gaps: &[pb::Gap], from: i64) -> Vec<String> {
        const ALL_KEYS: &str = "all keys";

        let gaps: Vec<_> = gaps.iter().filter(|gap| gap.begins > from && self.may_be_in(gap)).collect();
        let note = |same: &[&pb::Gap]| {
            let keys: Vec<String> = same
                .iter()
                .map(|gap| {
                    if gap.key[..] == [0] && !gap.is_single_key { ALL_KEYS.to_owned() } else { escaped_line(&gap.key) }
                })
                .collect();
            let pb::Gap { begins, begins_ms, is_busy, is_of_other_keys, .. } = **same.first()?;
            let begins = when::moment(pb::Moment { revision: begins, time_ms: begins_ms });
            let reason = match (is_busy, is_of_other_keys) {
                (true, _) => "changed too often to be kept",
                (false, true) => "without --history-retention, only Kubernetes' objects have history",
                (false, false) => "skipped or forgotten",
            };
            // Omit the list of keys: "only Kubernetes' objects have history ...: all keys" would read as if all had it.
            if is_of_other_keys && keys == [ALL_KEYS] {
                return Some(format!("{reason} before {begins}"));
            }
            Some(format!("{reason} before {begins}: {}", keys.join(", ")))
        };
        let kind = |gap: &pb::Gap| (gap.begins, gap.is_busy, gap.is_of_other_keys);
        gaps.chunk_by(|one, other| kind(one) == kind(other)).filter_map(note).collect()
    }
}

/// Methods on a `ResolveResponse` that tell which part of the history is missing.
pub trait HistoryExtent {
    /// Returns a note for the user if `asked` lay before the kept history, and so resolved to the oldest retained
    /// revision.
    fn oldest_retained_note(&self, asked: when::When) -> Option<String>;

    /// Removes the history gaps in which all deletions are still kept, since they do not affect a list of deletions.
    fn for_deletions(self) -> Self;
}

impl HistoryExtent for pb::ResolveResponse {
    fn oldest_retained_note(&self, asked: when::When) -> Option<String> {
        let oldest = self.floor.filter(|oldest| oldest.revision > 1 && self.asked == Some(*oldest))?;
        (asked != when::When::Revision(oldest.revision))
            .then(|| format!("the retained history begins at {}: earlier changes are unknown", when::moment(oldest)))
    }

    fn for_deletions(mut self) -> pb::ResolveResponse {
        self.gaps.retain(|gap| !gap.keeps_deletions);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_note_on_other_keys_does_not_name_all_keys() {
        let all = KeySelection::prefix(KubeRegistry::new(KubeRegistry::STANDARD), "");
        let gap = pb::Gap { key: "\0".into(), begins: 9, is_of_other_keys: true, ..pb::Gap::default() };
        assert_eq!(
            all.gap_notes(&[gap], 1),
            ["without --history-retention, only Kubernetes' objects have history before revision 9"]
        );
    }

    #[test]
    fn a_busy_prefix_in_another_namespace_is_no_gap_of_this_one() {
        let shop = KeySelection::namespace(KubeRegistry::new(KubeRegistry::STANDARD), "shop");
        let is_notable = |prefix: &'static str| {
            let gap = pb::Gap { key: prefix.into(), begins: 9, is_busy: true, ..pb::Gap::default() };
            shop.notable_gaps(&[gap], 1).count() == 1
        };

        assert_eq!(["/registry/pods/ci/", "/registry/pods/ci/p", "/registry/pods/ci-"].map(is_notable), [false; 3]);
        assert_eq!(["/registry/pods/", "/registry/pods/sh", "/registry/pods/shop/p"].map(is_notable), [true; 3]);
    }
}
