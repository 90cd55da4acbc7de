//! The Kubernetes clusters of a store, whose leases and events have no kept history.
//!
//! A policy skips these folders below `/registry/`. A hosted control plane gives each cluster another prefix, and the
//! same folders are skipped there. A flush recognises a cluster by a key that only an apiserver writes, so each member
//! finds it without a setting or a search. A key is then looked up once, however many clusters there are.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use bytes::Bytes;

use crate::model::change::Change;
use crate::model::request::Key;
use crate::model::types::Revision;

/// Every cluster has this key below its prefix.
pub(crate) const SYSTEM_NAMESPACE: &[u8] = b"namespaces/kube-system";
/// An apiserver renews its key in this folder every few seconds. That shows a cluster which was imported or restored.
const APISERVER_LEASES: &[u8] = b"masterleases/";
const ROUTINE_FOLDERS: [&[u8]; 3] = [b"leases/", APISERVER_LEASES, b"events/"];
const STANDARD_PREFIX: &[u8] = b"/registry/";
/// Further clusters keep the history of their leases and events.
const CLUSTERS_MAX: usize = 4096;
const LIVING: Revision = Revision(i64::MAX);

/// The prefix of each cluster, and the revision of its deletion. No prefix begins with another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KnownClusters(pub(crate) Arc<BTreeMap<Bytes, Revision>>);

impl KnownClusters {
    /// Notes the cluster that a change shows or deletes. Returns true if that is news.
    pub(crate) fn learn(&mut self, change: &Change) -> bool {
        let key = &change.key[..];
        let of_apiserver = || key.get(..=key.iter().rposition(|byte| *byte == b'/')?)?.strip_suffix(APISERVER_LEASES);
        let prefix = match key.strip_suffix(SYSTEM_NAMESPACE) {
            None if !change.is_tombstone() => of_apiserver(),
            prefix => prefix,
        };
        let Some(prefix @ [b'/', .., b'/']) = prefix else { return false };

        let end = if change.is_tombstone() { change.at.main } else { LIVING };
        let is_news = match self.0.get(prefix) {
            Some(known) => *known != end,
            None => end == LIVING && self.0.len() < CLUSTERS_MAX && !self.overlaps(prefix),
        };
        if is_news {
            Arc::make_mut(&mut self.0).insert(Bytes::copy_from_slice(prefix), end);
        }
        is_news
    }

    /// Drops the clusters that were deleted before the kept history begins.
    pub(crate) fn drop_deleted(&mut self, oldest_retained: Revision) {
        Arc::make_mut(&mut self.0).retain(|_, end| *end >= oldest_retained);
    }

    fn above(&self, key: &[u8]) -> Option<&Bytes> {
        let (prefix, _) = self.0.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        if key.starts_with(prefix) { Some(prefix) } else { None }
    }

    /// The objects of a cluster can have the names of another cluster's keys.
    fn overlaps(&self, prefix: &[u8]) -> bool {
        let next = self.0.range::<[u8], _>((Included(prefix), Unbounded)).next();
        self.above(prefix).is_some() || next.is_some_and(|(next, _)| next.starts_with(prefix))
    }
}

/// The folders that a policy skips in the clusters beside `/registry/`.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterSkips {
    clusters: KnownClusters,
    folders: Vec<&'static [u8]>,
    /// The lowest revision at which their keys can be read.
    pub(crate) begins: Revision,
}

impl ClusterSkips {
    pub(crate) fn new(clusters: &KnownClusters, skip: &[Key], begins: Revision) -> ClusterSkips {
        let is_skipped =
            |folder: &&[u8]| skip.iter().any(|key| key.bytes().strip_prefix(STANDARD_PREFIX) == Some(folder));
        let folders = ROUTINE_FOLDERS.into_iter().filter(is_skipped).collect();
        ClusterSkips { clusters: clusters.clone(), folders, begins }
    }

    /// The skipped folder that contains a key.
    pub(crate) fn folder_of<'a>(&self, key: &'a [u8]) -> Option<&'a [u8]> {
        let prefix = self.clusters.above(key).filter(|prefix| **prefix != STANDARD_PREFIX)?;
        let rest = key.get(prefix.len()..)?;
        key.get(..prefix.len() + self.folders.iter().find(|folder| rest.starts_with(folder))?.len())
    }

    /// All skipped folders.
    pub(crate) fn folders(&self) -> impl Iterator<Item = Key> {
        let prefixes = self.clusters.0.keys().filter(|prefix| **prefix != STANDARD_PREFIX);
        prefixes
            .flat_map(|prefix| self.folders.iter().filter_map(move |folder| Key::new([prefix, *folder].concat()).ok()))
    }
}
