//! The catch-up: unsynced watches read stored changes until they are synced again.
//!
//! It runs on the client's thread, one bounded step at a time:
//! 1. Cancel the watches whose next revision is compacted, and choose the revision to read from.
//! 2. Without a lock, read whole revisions from there, but none above the hub's `reached`.
//! 3. Under the hub's lock, queue the events and raise each watch's `next`. A watch with `next > reached` is synced,
//!    and the hub delivers its next event.

use std::collections::HashMap;
use std::sync::Arc;

use crate::engine::shared::View;
use crate::engine::watch::events::EventCache;
use crate::engine::watch::large_revision::{self, LargeRevision};
use crate::engine::watch::mailbox::{MailboxInner, Watch};
use crate::engine::watch::stream::WatchStream;
use crate::engine::watch::{Event, REVISION_BYTES, STEP_BYTES, WatchMessage, WatchSpec};
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair, WatchId};

/// The size of a step's first read. Each further read is as large as the step so far. Reads begin small because large
/// previous versions may fill the step after a few changes.
const FIRST_READ_BYTES: usize = 4 << 10;

impl WatchStream {
    /// Reads one chunk of stored changes for the watches that are behind, and queues its events. A chunk is smaller
    /// than 4 MiB, or is a single revision. It is queued even if the queue is full, so call this only when `take` has
    /// returned nothing. May block on the disk.
    ///
    /// Errors: `Corrupt` and `Io` from reading stored changes.
    pub fn catch_up(&self) -> Result<(), Error> {
        self.step(usize::MAX).map(drop)
    }

    /// Like [`catch_up`](WatchStream::catch_up), but never loads a large revision whole. Returns one [`LargeRevision`]
    /// for each watch that has reached such a revision. That watch gets no further message until the caller has read
    /// the revision in chunks, and has called [`LargeRevision::finish`].
    pub fn catch_up_in_pieces(&self) -> Result<Vec<LargeRevision>, Error> {
        self.step(REVISION_BYTES)
    }

    /// Runs one step. A revision of `whole_bytes_max` or more is not loaded, but returned for the caller to read.
    fn step(&self, whole_bytes_max: usize) -> Result<Vec<LargeRevision>, Error> {
        failpoint!(CatchUp, Err);
        let reached = self.hub.reached();
        let view = self.shared.view();
        let Some((from, mut readers)) = self.begin(view.compacted) else { return Ok(Vec::new()) };

        let mut step = CatchUpStep { events: HashMap::new(), bytes: 0, upto: Revision(from.0 - 1), complete: false };
        let mut large = Vec::new();
        if let Some(revision) = step.read(&view, reached, &readers, whole_bytes_max)? {
            large = self.leave_to_caller(&view, revision, &mut readers)?;
            step.upto = revision;
        }

        failpoint!(CaughtUp, Err);
        self.queue_and_rejoin(&mut step, &readers);
        Ok(large)
    }

    /// Chooses the step's first revision, and the watches that take part; `None` if no watch is behind. The mailbox
    /// stays locked throughout, so that no watch with a compacted next revision can slip in.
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
            self.mailbox.push(inner, WatchMessage::Compacted { id, compacted });
        }
    }

    /// Queues the events of a step, and makes each watch synced that has reached the hub's revision.
    ///
    /// The hub is locked, so it cannot deliver a revision between that comparison and the watch's return.
    fn queue_and_rejoin(&self, step: &mut CatchUpStep, readers: &HashMap<WatchId, CatchUpReader>) {
        let hub = self.hub.lock();
        let mut inner = self.mailbox.lock();

        let mut rejoined = 0;
        let mut messages = Vec::new();
        for (id, watch) in inner.watches.iter_mut().filter(|(_, watch)| watch.behind) {
            // Skip a watch that took no part, was replaced under the same id, or was advanced by another thread.
            if readers.get(id).is_none_or(|reader| (reader.serial, reader.next) != (watch.serial, watch.next)) {
                continue;
            }

            if let Some(events) = step.events.remove(id) {
                watch.mark_active();
                // The message names `step.upto`, not the store's revision: a later step may bring events between the
                // two.
                messages.push(WatchMessage::Events { id: *id, revision: step.upto, events: events.into() });
            }
            watch.next = watch.next.max(step.upto.next());

            // The hub may have advanced during the read. Then the watch needs another step.
            if step.complete && watch.next > hub.reached {
                watch.behind = false;
                rejoined += 1;
            }
        }

        inner.behind -= rejoined;
        for message in messages {
            self.mailbox.push(&mut inner, message);
        }
    }

    /// Takes the watches that have events at a large revision out of `readers`, and returns that revision for each of
    /// them. The watches that remain in `readers` have no event there, and may skip it.
    fn leave_to_caller(
        &self,
        view: &View,
        revision: Revision,
        readers: &mut HashMap<WatchId, CatchUpReader>,
    ) -> Result<Vec<LargeRevision>, Error> {
        let found = large_revision::find(self, view, revision, readers)?;
        for large in &found {
            readers.remove(&large.id());
        }
        Ok(found)
    }
}

impl MailboxInner {
    /// The revision at which the next step begins. Odd steps begin at the watch that is furthest behind, and serve
    /// every watch that they pass. Even steps take the watches round-robin, so that one slow watch starves no other.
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

    /// Copies the state of the unsynced watches, so that the step can read without a lock.
    fn readers(&self) -> HashMap<WatchId, CatchUpReader> {
        let behind = self.watches.iter().filter(|(_, watch)| watch.behind);
        let reader = |watch: &Watch| CatchUpReader { serial: watch.serial, next: watch.next, spec: watch.spec.clone() };
        behind.map(|(id, watch)| (*id, reader(watch))).collect()
    }
}

/// A watch that takes part in a step.
#[derive(Clone, Debug)]
pub(super) struct CatchUpReader {
    pub(super) serial: u64,
    pub(super) next: Revision,
    pub(super) spec: WatchSpec,
}

impl CatchUpReader {
    /// True if the change is an event for this watch.
    pub(super) fn takes(&self, change: &Change) -> bool {
        change.at.main >= self.next && self.spec.range.contains(&change.key) && self.spec.passes(change)
    }
}

/// The events read in one step.
struct CatchUpStep {
    events: HashMap<WatchId, Vec<Arc<Event>>>,
    /// The memory of the changes and their previous versions.
    bytes: usize,
    /// The events are complete up to this revision.
    upto: Revision,
    /// True if the step has read up to the revision that the hub had reached when the step began.
    complete: bool,
}

impl CatchUpStep {
    /// Adds whole revisions up to `reached`, until the step is full. Only the first revision may exceed
    /// `REVISION_BYTES`. If it does not fit into `whole_bytes_max` either, adds nothing and returns that revision.
    fn read(
        &mut self,
        view: &View,
        reached: Revision,
        readers: &HashMap<WatchId, CatchUpReader>,
        whole_bytes_max: usize,
    ) -> Result<Option<Revision>, Error> {
        let step_bytes = small!(STEP_BYTES, 1);
        while self.bytes < step_bytes && self.upto < reached {
            let from = RevisionPair { main: self.upto.next(), sub: 0 };
            let read_bytes = self.bytes.max(FIRST_READ_BYTES).min(step_bytes - self.bytes);
            let cut_bytes = if self.bytes == 0 { whole_bytes_max } else { REVISION_BYTES };
            let changes = view.sources.changes_cut(from, reached, read_bytes, cut_bytes)?;
            if changes.is_empty() {
                self.upto = reached;
            }

            // The read stops at `cut_bytes`, even within a revision. So the revision that uses up those bytes may be
            // incomplete, and must not be added.
            let mut unread_bytes = cut_bytes;
            for revision in changes.chunk_by(|a, b| a.at.main == b.at.main) {
                let is_first = self.bytes == 0;
                let bytes_max = if is_first { whole_bytes_max } else { REVISION_BYTES };
                unread_bytes = unread_bytes.saturating_sub(revision.iter().map(|change| change.weight()).sum());
                if self.bytes >= step_bytes || unread_bytes == 0 || !self.add(view, revision, readers, bytes_max)? {
                    return Ok(if is_first { revision.first().map(|change| change.at.main) } else { None });
                }
            }
        }

        self.complete = self.upto >= reached;
        self.upto = self.upto.min(reached);
        Ok(None)
    }

    /// Adds the changes of one revision. Returns false, and adds nothing, if they and their previous versions take more
    /// than `bytes_max`.
    fn add(
        &mut self,
        view: &View,
        changes: &[Arc<Change>],
        readers: &HashMap<WatchId, CatchUpReader>,
        bytes_max: usize,
    ) -> Result<bool, Error> {
        let mut events = Vec::new();
        let mut bytes = 0;
        for change in changes {
            let mut cache = EventCache::default();
            for (id, reader) in readers.iter().filter(|(_, reader)| reader.takes(change)) {
                events.push((*id, cache.event(change, reader.spec.prev_kv, view)?));
            }
            bytes += change.weight() + cache.previous_weight();
            if bytes > bytes_max {
                return Ok(false);
            }
        }

        events.into_iter().for_each(|(id, event)| self.events.entry(id).or_default().push(event));
        self.bytes += bytes;
        self.upto = changes.last().map_or(self.upto, |change| change.at.main);
        Ok(true)
    }
}
