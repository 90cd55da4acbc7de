//! Decides whether the committer delivers a step itself, which saves waking the hub's thread.
//!
//! All writes wait while the committer delivers. So a step is small only if it has few changes, makes few events, and
//! needs nothing from the disk.

use std::sync::Arc;

use crate::engine::shared::View;
use crate::engine::watch::registry::WatcherRegistry;
use crate::model::change::Change;
use crate::model::types::{Revision, RevisionPair};

/// The most changes in a small step. More are a sign of load, under which the hub's thread should work in parallel.
const CHANGES_MAX: usize = 8;
/// The most events in a small step, for all watches together. Queueing them takes about as long as waking a thread.
const EVENTS_MAX: usize = 32;

/// All changes of the view above `reached`, if they are a small step.
pub(super) fn changes_after(reached: Revision, view: &View, registry: &WatcherRegistry) -> Option<Vec<Arc<Change>>> {
    let changes = {
        let active = view.sources.active.read();
        let newest = active.changes.iter().rev().take_while(|change| change.at.main > reached);
        let count = newest.take(CHANGES_MAX + 1).count();
        active.changes.get(active.changes.len() - count..)?.to_vec()
    };

    // Some of the changes may be in the frozen memtable, or already flushed.
    let is_whole =
        changes.first()?.at == RevisionPair { main: reached.next(), sub: 0 } && changes.last()?.at.main == view.current;
    if !is_whole || changes.len() > CHANGES_MAX || view.compacted > reached {
        return None;
    }

    if are_cheap_to_deliver(&changes, view, registry) { Some(changes) } else { None }
}

/// True if the changes make few events, and no watch needs a previous version from the disk.
fn are_cheap_to_deliver(changes: &[Arc<Change>], view: &View, registry: &WatcherRegistry) -> bool {
    let mut events = 0;
    for change in changes {
        let mut wants_previous = false;
        registry.matching(&change.key, &mut |watchers| {
            for watcher in watchers.iter().take(EVENTS_MAX + 1) {
                events += 1;
                wants_previous |= watcher.prev_kv;
            }
        });
        if events > EVENTS_MAX || (wants_previous && has_previous_on_disk(change, view)) {
            return false;
        }
    }
    true
}

fn has_previous_on_disk(change: &Change, view: &View) -> bool {
    let before = RevisionPair::last_of(Revision(change.at.main.0 - 1));
    !change.creates_key() && view.sources.memtables().all(|memtable| memtable.get(&change.key, before).is_none())
}
