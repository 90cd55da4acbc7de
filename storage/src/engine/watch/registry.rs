//! Which watches wait for the changes of a key.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use bytes::Bytes;

use crate::engine::watch::range_tree::RangeTree;
use crate::engine::watch::watcher_set::WatcherSet;
use crate::model::request::{KeyRange, RangeEnd};
use crate::model::types::WatchId;

/// A watch as the hub knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Watcher {
    pub(super) stream: u64,
    pub(super) id: WatchId,
    pub(super) prev_kv: bool,
}

/// Watches, by the key or range that they watch.
#[derive(Debug)]
pub(super) struct WatcherRegistry<T = Watcher> {
    by_key: HashMap<Bytes, WatcherSet<T>>,
    by_range: RangeTree<T>,
}

impl<T: Copy + Ord> WatcherRegistry<T> {
    pub(super) fn new() -> WatcherRegistry<T> {
        WatcherRegistry { by_key: HashMap::new(), by_range: RangeTree::default() }
    }

    pub(super) fn add(&mut self, range: &KeyRange, watcher: T) {
        match &range.end {
            RangeEnd::SingleKey => {
                let watchers = self.by_key.entry(range.start.bytes().clone());
                watchers.and_modify(|watchers| watchers.insert(watcher)).or_insert(WatcherSet::One(watcher));
            }
            _ => self.by_range.insert(range, watcher),
        }
    }

    pub(super) fn remove(&mut self, range: &KeyRange, watcher: T) {
        if range.end != RangeEnd::SingleKey {
            return self.by_range.remove(range, &watcher);
        }
        if let Entry::Occupied(mut watchers) = self.by_key.entry(range.start.bytes().clone())
            && watchers.get_mut().remove(&watcher)
        {
            watchers.remove();
        }
    }

    /// True if a watch names exactly this key.
    pub(super) fn has_key(&self, key: &[u8]) -> bool {
        self.by_key.contains_key(key)
    }

    /// Calls `visit` with the watches of the key, and of each range that contains it.
    pub(super) fn matching<'a>(&'a self, key: &[u8], visit: &mut dyn FnMut(&'a WatcherSet<T>)) {
        self.by_key.get(key).into_iter().for_each(&mut *visit);
        self.by_range.stab(key, visit);
    }
}
