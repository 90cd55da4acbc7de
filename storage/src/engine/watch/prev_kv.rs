//! Reads previous versions for the watches with `prev_kv`, before the hub locks itself for a step.
//!
//! These reads may block on the disk. Under the hub's lock they would delay every call that creates or cancels a watch.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use crate::engine::shared::View;
use crate::engine::watch::events::EventCache;
use crate::engine::watch::hub::Hub;
use crate::engine::watch::{REVISION_BYTES, STEP_BYTES};
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::types::RevisionPair;

impl Hub {
    /// Makes the events, with their previous versions, of the changes that match a synced watch with `prev_kv`.
    /// Shortens `changes` to the revisions whose previous versions fit into one step.
    pub(super) fn events_with_previous(
        &self,
        view: &View,
        changes: &mut Vec<Arc<Change>>,
    ) -> Result<HashMap<RevisionPair, EventCache>, Error> {
        let wanted = self.changes_wanting_previous(changes);

        let mut cached = HashMap::new();
        let mut step_bytes = 0;
        let mut step_len = 0;
        for revision in changes.chunk_by(|a, b| a.at.main == b.at.main) {
            if step_bytes >= STEP_BYTES {
                break;
            }
            let mut bytes = 0;
            for change in revision.iter().filter(|change| wanted.contains(&change.at)) {
                if bytes > REVISION_BYTES {
                    break;
                }
                let mut cache = EventCache::default();
                cache.event_with_previous(change, view)?;
                bytes += cache.previous_weight();
                cached.insert(change.at, cache);
            }
            step_bytes += bytes;
            step_len += revision.len();
        }

        changes.truncate(step_len);
        Ok(cached)
    }

    fn changes_wanting_previous(&self, changes: &[Arc<Change>]) -> HashSet<RevisionPair> {
        let mut wanted = HashSet::new();
        let inner = self.lock();
        for change in changes {
            let mut wants = false;
            inner.registry.matching(&change.key, &mut |watchers| {
                wants = wants
                    || watchers.iter().filter(|watcher| watcher.prev_kv).any(|watcher| {
                        inner.streams.get(&watcher.stream).is_some_and(|stream| stream.is_synced(watcher.id))
                    });
            });
            if wants {
                wanted.insert(change.at);
            }
        }
        wanted
    }
}
