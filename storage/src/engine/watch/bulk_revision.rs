//! Selects what the hub delivers of a revision with very many changes, such as a mass deletion.

use std::collections::HashMap;
use std::sync::Arc;

use crate::engine::shared::View;
use crate::engine::watch::hub::Hub;
use crate::engine::watch::registry::{Watcher, WatcherRegistry};
use crate::engine::watch::wake_list::WakeList;
use crate::engine::watch::watcher_set::WatcherSet;
use crate::engine::watch::{REVISION_BYTES, STEP_BYTES};
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::read::Sources;

/// The most bytes of changes that the hub makes events of at once.
pub(super) const BULK_BYTES: usize = 16 << 20;

/// Removes the last revision from `changes` if their read may have stopped within it, at `BULK_BYTES`. Returns that
/// revision if no other is left. Otherwise the hub's next step begins with it.
pub(super) fn split_off(changes: &mut Vec<Arc<Change>>) -> Option<Revision> {
    let bytes: usize = changes.iter().map(|change| change.weight()).sum();
    if bytes < BULK_BYTES {
        return None;
    }

    let bulk = changes.last()?.at.main;
    changes.retain(|change| change.at.main < bulk);
    if changes.is_empty() { Some(bulk) } else { None }
}

impl Hub {
    /// Delivers a revision that is too large for memory. A watch with many events in it falls behind, and reads them
    /// when it catches up. The other watches get their events as usual.
    pub(super) fn deliver_bulk(&self, view: &View, revision: Revision) -> Result<(), Error> {
        let inner = self.lock();
        let bulk = BulkRevision::read(&view.sources, revision, &inner.registry)?;
        for watcher in bulk.overflowed {
            if let Some(stream) = inner.streams.get(&watcher.stream) {
                stream.put_behind(watcher.id, revision);
            }
        }

        let mut wakes = WakeList::default();
        inner.deliver_revision(&bulk.changes, &mut HashMap::new(), view, &mut wakes)?;
        self.finish_step(inner, revision, wakes);
        Ok(())
    }
}

/// A revision, reduced to the changes for watches that get few of them.
#[derive(Default)]
struct BulkRevision {
    /// Has every change for each watch that is not in `overflowed`.
    changes: Vec<Arc<Change>>,
    /// The watches that must read the revision by catching up.
    overflowed: Vec<Watcher>,
}

impl BulkRevision {
    /// Reads the revision in chunks. Errors: `Io`, `Corrupt`.
    fn read(sources: &Sources, revision: Revision, registry: &WatcherRegistry) -> Result<Self, Error> {
        let mut bulk = BulkRevision::default();
        let mut kept_bytes = 0;
        // The bytes of the changes for each watched key or range; `None` once it has overflowed.
        let mut matched: HashMap<*const WatcherSet<Watcher>, Option<usize>> = HashMap::new();

        let mut from = RevisionPair { main: revision, sub: 0 };
        loop {
            let chunk = sources.changes_cut(from, revision, STEP_BYTES, STEP_BYTES)?;
            let Some(last) = chunk.last() else { return Ok(bulk) };
            from.sub = last.at.sub + 1;

            for change in chunk {
                let mut is_needed = false;
                registry.matching(&change.key, &mut |watchers| {
                    let entry = matched.entry(std::ptr::from_ref(watchers)).or_insert(Some(0));
                    let Some(bytes) = entry.map(|bytes| bytes + change.weight()) else { return };
                    let fits = bytes <= REVISION_BYTES && kept_bytes < BULK_BYTES;
                    *entry = fits.then_some(bytes);
                    is_needed |= fits;
                    if !fits {
                        bulk.overflowed.extend(watchers.iter());
                    }
                });

                if is_needed {
                    kept_bytes += change.weight();
                    bulk.changes.push(change);
                }
            }
        }
    }
}
