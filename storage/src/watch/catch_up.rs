//! Catching up: watches that are behind read stored changes, one bounded step at a time.

use std::collections::HashMap;
use std::sync::Arc;

use crate::api::change::Change;
use crate::api::error::Error;
use crate::api::types::{Revision, WatchId};
use crate::engine::shared::View;
use crate::watch::events::EventCache;
use crate::watch::hub::STEP_BYTES;
use crate::watch::mailbox::{MailboxInner, Watch};
use crate::watch::stream::WatchStream;
use crate::watch::{Event, WatchMessage, WatchSpec};

/// Changes read in one step.
struct CatchUpStep {
    changes: Vec<Arc<Change>>,
    /// The changes are complete up to this revision.
    upto: Revision,
    /// The step reached the hub's revision.
    complete: bool,
}

/// A watch that takes part in a step.
struct CatchUpReader {
    serial: u64,
    next: Revision,
    spec: WatchSpec,
}

impl WatchStream {
    /// Reads one bounded chunk of stored changes for the watches that are behind and queues it, however full the queue
    /// is: call it when `take` has given nothing. May block on the disk.
    ///
    /// Errors: `Corrupt` and `Io` of stored data.
    pub fn catch_up(&self) -> Result<(), Error> {
        failpoint!(CatchUp, Err);
        let reached = self.hub.reached();
        let view = self.shared.view();
        let Some((from, readers)) = self.begin(view.compacted) else { return Ok(()) };
        let step = read(&view, from, reached)?;
        let mut events = events(&view, &step, &readers)?;
        failpoint!(CaughtUp, Err);
        let all = self.hub.lock();
        let mut inner = self.mailbox.lock();
        let mut rejoined = 0;
        let mut messages = Vec::new();
        for (id, watch) in inner.watches.iter_mut().filter(|(_, watch)| watch.behind) {
            // Skips a new watch under the same id, and one that another thread has read for meanwhile.
            if readers.get(id).is_none_or(|reader| (reader.serial, reader.next) != (watch.serial, watch.next)) {
                continue;
            }
            if let Some(events) = events.remove(id).filter(|events| !events.is_empty()) {
                watch.mark_active();
                // A later chunk may hold events below the store's revision, so only the last one may carry it.
                messages.push(WatchMessage::Events { id: *id, revision: step.upto, events: events.into() });
            }
            watch.next = watch.next.max(step.upto.next());
            // The hub may have gone on meanwhile.
            if step.complete && watch.next > all.reached {
                watch.behind = false;
                rejoined += 1;
            }
        }
        inner.behind -= rejoined;
        for message in messages {
            self.mailbox.push(&mut inner, message);
        }
        Ok(())
    }

    /// Chooses a step's first revision and its watches. Holds one lock throughout, so that no watch with a compacted
    /// next revision can join.
    fn begin(&self, compacted: Revision) -> Option<(Revision, HashMap<WatchId, CatchUpReader>)> {
        let mut inner = self.mailbox.lock();
        self.end_compacted(&mut inner, compacted);
        let mut readers = inner.readers();
        let from = inner.start_of_step(&readers)?;
        readers.retain(|_, reader| reader.next >= from);
        Some((from, readers))
    }

    /// Ends the watches whose next revision is compacted.
    fn end_compacted(&self, inner: &mut MailboxInner, compacted: Revision) {
        let mut dead = Vec::new();
        for (id, watch) in &mut inner.watches {
            if watch.behind && watch.next < compacted {
                watch.behind = false;
                watch.dead = true;
                dead.push(*id);
            }
        }
        inner.behind -= dead.len();
        for id in dead {
            self.mailbox.push(inner, WatchMessage::Compacted { id, floor: compacted });
        }
    }
}

impl MailboxInner {
    /// Alternates between the watch furthest behind and each watch in turn, so that a slow watch does not starve the
    /// others. A step for the furthest one serves all watches that it passes.
    fn start_of_step(&mut self, readers: &HashMap<WatchId, CatchUpReader>) -> Option<Revision> {
        self.steps += 1;
        if self.steps % 2 == 1 {
            return readers.values().map(|reader| reader.next).min();
        }
        let after = readers.values().filter(|reader| reader.serial > self.served).min_by_key(|reader| reader.serial);
        let reader = after.or_else(|| readers.values().min_by_key(|reader| reader.serial))?;
        self.served = reader.serial;
        Some(reader.next)
    }

    fn readers(&self) -> HashMap<WatchId, CatchUpReader> {
        let behind = self.watches.iter().filter(|(_, watch)| watch.behind);
        let reader = |watch: &Watch| CatchUpReader { serial: watch.serial, next: watch.next, spec: watch.spec.clone() };
        behind.map(|(id, watch)| (*id, reader(watch))).collect()
    }
}

fn read(view: &View, from: Revision, reached: Revision) -> Result<CatchUpStep, Error> {
    let changes = view.sources.changes(from, reached, small!(STEP_BYTES, 1))?;
    let last = changes.last().map(|change| change.at.main);
    Ok(match last {
        Some(last) if last < reached => CatchUpStep { changes, upto: last, complete: false },
        _ => CatchUpStep { changes, upto: reached, complete: true },
    })
}

/// The events of a step, by watch.
fn events(
    view: &View,
    step: &CatchUpStep,
    readers: &HashMap<WatchId, CatchUpReader>,
) -> Result<HashMap<WatchId, Vec<Arc<Event>>>, Error> {
    let mut events: HashMap<WatchId, Vec<Arc<Event>>> = HashMap::new();
    for change in &step.changes {
        let mut cache = EventCache::default();
        let takes = |reader: &CatchUpReader| {
            change.at.main >= reader.next && reader.spec.range.contains(&change.key) && reader.spec.passes(change)
        };
        for (id, reader) in readers.iter().filter(|(_, reader)| takes(reader)) {
            events.entry(*id).or_default().push(cache.event(change, reader.spec.prev_kv, view)?);
        }
    }
    Ok(events)
}
