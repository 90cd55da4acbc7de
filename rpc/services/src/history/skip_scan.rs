//! Skips the objects of other namespaces, so that the history of one costs the same in a store of any size.
//!
//! A namespace's keys lie in one range of each type's folder. The folders are not known, so each key that is met tells
//! how far to jump. Only keys that cannot be in the namespace are skipped, whichever keys exist.

use bytes::Bytes;
use objects::keys::{KubeRegistry, NAMESPACES};
use storage::{Error, HistoryView, Key, KeyRange, RangeEnd, ReadPermit};

/// A folder takes up to three seeks, and each key that is no object's takes one. Then the rest is read whole.
const SEEKS_MAX: usize = 10_000;

pub(super) struct NamespaceScan {
    registry: KubeRegistry,
    name: String,
}

impl NamespaceScan {
    /// `None` unless the key is that of a namespace, and the range is the prefix of its cluster.
    pub(super) fn of(range: &KeyRange, namespace_key: &[u8]) -> Option<NamespaceScan> {
        let registry = KubeRegistry::new(str::from_utf8(range.start.bytes()).ok()?);
        let name = registry.parse(namespace_key)?.name.to_owned();
        let is_cluster = *range == KeyRange::prefix(Key::new(registry.prefix().to_owned()).ok()?);
        (is_cluster && registry.key(NAMESPACES, &name) == namespace_key).then_some(NamespaceScan { registry, name })
    }

    /// For an object outside the namespace: the next key that may be within.
    pub(super) fn skip(&self, key: &[u8]) -> Option<Bytes> {
        let object = self.registry.parse(key)?;
        if object.own_namespace() == Some(&self.name) {
            return None;
        }

        let itself = self.registry.key(NAMESPACES, &self.name);
        let contents = self.registry.key(object.folder, &format!("{}/", self.name));
        Some(if object.folder == NAMESPACES && *key < *itself {
            itself
        } else if *key < *contents {
            contents
        } else {
            behind(&self.registry.key(object.folder, ""))
        })
    }

    /// The parts of the cluster's range that remain after skipping, in order.
    pub(super) fn ranges(
        &self,
        view: &HistoryView,
        cluster: &KeyRange,
        permit: &dyn ReadPermit,
    ) -> Result<Vec<KeyRange>, Error> {
        let mut ranges = Vec::new();
        let mut rest = cluster.clone();
        let mut unseen = cluster.clone();
        for _ in 0..SEEKS_MAX {
            permit.go_on(0)?;
            let (found, next) = view.scan(&unseen, view.current(), 1)?;
            let Some(key) = found.first().map(|found| found.key().clone()).or(next) else { break };

            if let Some(target) = self.skip(&key) {
                ranges.push(KeyRange { start: rest.start, end: RangeEnd::Before(key) });
                rest.start = Key::new(target)?;
                unseen.start = rest.start.clone();
            } else if let Some(object) = self.registry.parse(&key).filter(|object| object.namespace.is_some()) {
                unseen.start = Key::new(behind(&self.registry.key(object.folder, &format!("{}/", self.name))))?;
            } else {
                unseen.start = Key::new([key.as_ref(), &[0]].concat())?;
            }
        }
        ranges.push(rest);
        Ok(ranges)
    }
}

/// The first key behind all those in a folder, which ends with a slash.
fn behind(folder: &[u8]) -> Bytes {
    [folder.strip_suffix(b"/").expect("a folder ends with a slash"), b"0"].concat().into()
}
