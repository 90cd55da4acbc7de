//! Turns the changes of one revision into events, which watches share.
//!
//! Thousands of watches may match one change. So each change becomes at most two events, with and without its previous
//! version. Watches of the same key or range form a group, and those with the same options share one list of events.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use crate::engine::shared::View;
use crate::engine::watch::registry::{Watcher, WatcherRegistry};
use crate::engine::watch::watcher_set::WatcherSet;
use crate::engine::watch::{Event, REVISION_BYTES, WatchSpec, weight};
use crate::model::change::{Change, ChangeKind};
use crate::model::change_selection::LoadedChange;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::read::{FoundVersion, Sources};

/// All events of one revision.
pub(super) struct RevisionEvents<'a> {
    changes: &'a [Arc<Change>],
    /// The events made so far, one entry for each of `changes`.
    caches: Vec<EventCache>,
    /// The memory of the previous versions in `caches`.
    previous_bytes: usize,
    view: &'a View,
    groups: Vec<EventGroup<'a>>,
}

impl<'a> RevisionEvents<'a> {
    /// `cached` has the events that were made before the hub was locked.
    pub(super) fn new(
        registry: &'a WatcherRegistry,
        changes: &'a [Arc<Change>],
        cached: &mut HashMap<RevisionPair, EventCache>,
        view: &'a View,
    ) -> RevisionEvents<'a> {
        let caches: Vec<_> = changes.iter().map(|change| cached.remove(&change.at).unwrap_or_default()).collect();
        let previous_bytes = caches.iter().map(EventCache::previous_weight).sum();
        RevisionEvents { changes, caches, previous_bytes, view, groups: groups(registry, changes) }
    }

    /// The watches that match a change of this revision, each with the index of its group. Sorted by stream, so that
    /// the hub locks each stream once.
    pub(super) fn watchers(&self) -> Vec<(Watcher, usize)> {
        let mut watchers = Vec::new();
        for (number, group) in self.groups.iter().enumerate() {
            watchers.extend(group.watchers.iter().map(|watcher| (*watcher, number)));
        }
        watchers.sort_unstable();
        watchers
    }

    /// The events for a watch of `group` with the options in `spec`. The first such watch makes the list.
    pub(super) fn delivery(&mut self, group: usize, spec: &WatchSpec) -> Result<&Delivery, Error> {
        let kind = usize::from(spec.no_put) | usize::from(spec.no_delete) << 1 | usize::from(spec.prev_kv) << 2;
        let Some(group) = self.groups.get_mut(group) else { return Ok(&Delivery::Nothing) };
        let Some(list) = group.lists.get_mut(kind) else { return Ok(&Delivery::Nothing) };
        if let Some(known) = list {
            return Ok(known);
        }

        let mut events = Vec::with_capacity(group.changes.len());
        for number in &group.changes {
            if let (Some(change), Some(cache)) = (self.changes.get(*number), self.caches.get_mut(*number))
                && spec.passes(change.is_tombstone())
            {
                let must_read = spec.prev_kv && cache.with_previous.is_none();
                if must_read && self.previous_bytes > REVISION_BYTES {
                    return Ok(list.insert(Delivery::TooLarge));
                }
                events.push(cache.event(change, spec.prev_kv, self.view)?);
                if must_read {
                    self.previous_bytes += cache.previous_weight();
                }
            }
        }

        Ok(list.insert(if events.is_empty() {
            Delivery::Nothing
        } else {
            Delivery::Events(EventList { weight: weight(&events), events: events.into() })
        }))
    }
}

/// What the hub has for a watch at one revision.
#[derive(Debug)]
pub(super) enum Delivery {
    Events(EventList),
    /// The filters leave out every change.
    Nothing,
    /// The revision's previous versions are too large for the hub's memory. The watch must read them in a catch-up.
    TooLarge,
}

/// Events that one or more watches get, with the memory that they take in a queue.
#[derive(Debug)]
pub(super) struct EventList {
    pub(super) events: Arc<[Arc<Event>]>,
    pub(super) weight: usize,
}

/// The watches of one key or range, with the changes that match it.
struct EventGroup<'a> {
    watchers: &'a WatcherSet<Watcher>,
    /// Indexes into the revision's changes, ascending.
    changes: Vec<usize>,
    /// One list for each combination of `no_put`, `no_delete` and `prev_kv`; made when first asked for.
    lists: [Option<Delivery>; 8],
}

/// One group for each watched key or range that contains a changed key.
fn groups<'a>(registry: &'a WatcherRegistry, changes: &[Arc<Change>]) -> Vec<EventGroup<'a>> {
    let mut groups: Vec<EventGroup<'a>> = Vec::new();
    let mut known: HashMap<*const WatcherSet<Watcher>, usize> = HashMap::new();
    for (number, change) in changes.iter().enumerate() {
        registry.matching(&change.key, &mut |watchers| {
            let at = *known.entry(std::ptr::from_ref(watchers)).or_insert_with(|| {
                groups.push(EventGroup { watchers, changes: Vec::new(), lists: Default::default() });
                groups.len() - 1
            });
            if let Some(group) = groups.get_mut(at) {
                group.changes.push(number);
            }
        });
    }
    groups
}

/// The two events of one change. Each is made when a watch first needs it.
#[derive(Debug, Default)]
pub(super) struct EventCache {
    plain: Option<Arc<Event>>,
    with_previous: Option<Arc<Event>>,
}

impl EventCache {
    /// A cache that need not read the previous version, if that was loaded with the change.
    pub(super) fn of(loaded: &LoadedChange) -> EventCache {
        let with_previous = loaded.previous.clone().map(|previous| new_event(&loaded.change, Some(previous)));
        EventCache { plain: None, with_previous }
    }

    pub(super) fn event(&mut self, change: &Arc<Change>, prev_kv: bool, view: &View) -> Result<Arc<Event>, Error> {
        if prev_kv {
            return self.event_with_previous(change, view);
        }
        Ok(self.plain.get_or_insert_with(|| new_event(change, None)).clone())
    }

    pub(super) fn event_with_previous(&mut self, change: &Arc<Change>, view: &View) -> Result<Arc<Event>, Error> {
        if let Some(event) = &self.with_previous {
            return Ok(event.clone());
        }
        let previous = previous(&view.sources, view.compacted, change)?;
        Ok(self.with_previous.insert(new_event(change, previous)).clone())
    }

    /// The memory of the previous version, if that was read, in bytes.
    pub(super) fn previous_weight(&self) -> usize {
        self.with_previous.as_ref().map_or(0, |event| event.previous_weight())
    }
}

fn new_event(change: &Arc<Change>, prev: Option<Arc<Change>>) -> Arc<Event> {
    Arc::new(Event { change: change.clone(), prev, wire: OnceLock::new() })
}

/// The version of the key at the revision before the change. `None` if the change creates the key, or if that revision
/// is compacted.
fn previous(sources: &Sources, compacted: Revision, change: &Change) -> Result<Option<Arc<Change>>, Error> {
    let main = Revision(change.at.main.0 - 1);
    if main < compacted || change.creates_key() {
        return Ok(None);
    }

    match sources.get_live(&change.key, RevisionPair::last_of(main))? {
        None => Ok(None),
        Some(FoundVersion::Memtables(change)) => Ok(Some(change)),
        Some(found) => {
            let kv = sources.key_value(&found)?;
            let kind = ChangeKind::Put {
                create: Revision(kv.create_revision),
                version: kv.version,
                lease: kv.lease,
                value: kv.value,
            };
            Ok(Some(Arc::new(Change { key: kv.key, at: found.revision_pair(), kind })))
        }
    }
}
