//! Selects what the hub delivers of a revision with very many changes, such as a mass deletion.

use std::collections::HashMap;
use std::sync::Arc;

use crate::api::change::Change;
use crate::api::error::Error;
use crate::api::types::{Revision, RevisionPair};
use crate::read::Sources;
use crate::watch::registry::{Watcher, WatcherRegistry};
use crate::watch::watcher_set::WatcherSet;
use crate::watch::{REVISION_BYTES, STEP_BYTES};

/// The most bytes of changes that the hub makes events of at once.
pub(super) const BULK_BYTES: usize = 16 << 20;

/// A revision, reduced to the changes for watches that get few of them.
#[derive(Default)]
pub(super) struct BulkRevision {
    /// Has every change for each watch that is not in `overflowed`.
    pub(super) changes: Vec<Arc<Change>>,
    /// The watches that must read the revision by catching up.
    pub(super) overflowed: Vec<Watcher>,
}

impl BulkRevision {
    /// Reads the revision in pieces. Errors: `Io`, `Corrupt`.
    pub(super) fn read(sources: &Sources, revision: Revision, registry: &WatcherRegistry) -> Result<Self, Error> {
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
