//! The catch-up: unsynced watches read stored changes until they are synced again.
//!
//! It runs on the client's thread, one bounded step at a time:
//! 1. Cancel the watches whose next revision is compacted, and choose the revision to read from.
//! 2. Without a lock, read the events of whole revisions from there (`search.rs`), but none above the hub's `reached`.
//! 3. Under the hub's lock, queue the events and raise each watch's `next`. A watch with `next > reached` is synced,
//!    and the hub delivers its next event.

use std::sync::Arc;

use crate::engine::shared::View;
use crate::engine::watch::events::EventCache;
use crate::engine::watch::large_revision::{self, LargeRevision};
use crate::engine::watch::mailbox::MailboxInner;
use crate::engine::watch::readers::{CatchUpReader, Readers};
use crate::engine::watch::search::ChangeSearch;
use crate::engine::watch::stream::WatchStream;
use crate::engine::watch::{Event, REVISION_BYTES, STEP_BYTES, WatchMessage};
use crate::locks::lock;
use crate::model::change_selection::{Candidate, LoadedChange};
use crate::model::error::Error;
use crate::model::types::Revision;

/// The size of a step's first read, and the least of any. It is small because large previous versions may fill the step
/// after a few changes.
const READ_BYTES_MIN: usize = 4 << 10;

impl WatchStream {
    /// Reads one chunk of stored changes for the watches that are behind, and queues its events. A chunk is smaller
    /// than 4 MiB, or is a single revision, and may have no event. It is queued even if the queue is full, so call this
    /// only when `take` has returned nothing. May block on the disk.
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
        let last_readers = lock(&self.last_readers).take();
        let Some((from, readers)) = self.begin(view.compacted) else { return Ok(Vec::new()) };
        let mut readers = Readers::new(readers, last_readers);

        let mut step = CatchUpStep::new(from, &readers);
        let mut search = ChangeSearch::new(&view, &readers, &self.hub.known_events, from, reached);
        let too_large = step.read(&mut search, &view, reached, &readers, whole_bytes_max)?;
        search.finish(&step.events, step.upto);

        let mut large = Vec::new();
        if let Some(revision) = too_large {
            // The watches that still take part have no event at that revision, and may skip it.
            large = large_revision::take_out(self, &view, revision, &mut readers)?;
            step.upto = revision;
        }

        failpoint!(CaughtUp, Err);
        self.queue_and_rejoin(step, &readers);
        if self.is_behind() {
            *lock(&self.last_readers) = Some(readers);
        }
        Ok(large)
    }

    /// Chooses the step's first revision, and the watches that take part; `None` if no watch is behind. The mailbox
    /// stays locked throughout, so that no watch with a compacted next revision can slip in.
    fn begin(&self, compacted: Revision) -> Option<(Revision, Vec<CatchUpReader>)> {
        let mut inner = self.mailbox.lock();
        let mut readers = self.readers_or_end(&mut inner, compacted);
        let from = inner.start_of_step(&readers)?;
        readers.iter_mut().for_each(|reader| reader.takes_part = reader.next >= from);
        Some((from, readers))
    }

    /// Copies the unsynced watches, so that the step can read without a lock. Ends those whose next revision is
    /// compacted instead.
    fn readers_or_end(&self, inner: &mut MailboxInner, compacted: Revision) -> Vec<CatchUpReader> {
        let mut readers = Vec::with_capacity(inner.behind.len());
        let mut dead = Vec::new();
        for &id in &inner.behind {
            let Some(watch) = inner.watches.get_mut(&id) else { continue };
            debug_assert!(watch.behind, "the set has only unsynced watches");
            if watch.next < compacted {
                watch.behind = false;
                watch.dead = true;
                dead.push(id);
            } else {
                let spec = watch.spec.clone();
                readers.push(CatchUpReader { id, serial: watch.serial, next: watch.next, spec, takes_part: true });
            }
        }

        for id in dead {
            inner.behind.remove(&id);
            self.mailbox.push(inner, WatchMessage::Compacted { id, compacted });
        }
        readers
    }

    /// Queues the events of a step, and makes each watch synced that has reached the hub's revision.
    ///
    /// The hub is locked, so it cannot deliver a revision between that comparison and the watch's return.
    fn queue_and_rejoin(&self, step: CatchUpStep, readers: &Readers) {
        let hub = self.hub.lock();
        let inner = &mut *self.mailbox.lock();

        for (reader, events) in readers.all.iter().zip(step.events).filter(|(reader, _)| reader.takes_part) {
            // Skip a watch that was cancelled, replaced under the same id, or advanced by another thread.
            let Some(watch) = inner.watches.get_mut(&reader.id) else { continue };
            if !watch.behind || (reader.serial, reader.next) != (watch.serial, watch.next) {
                continue;
            }

            watch.next = watch.next.max(step.upto.next());
            // The hub may have advanced during the read. Then the watch needs another step.
            if step.complete && watch.next > hub.reached {
                watch.behind = false;
                inner.behind.remove(&reader.id);
            }

            if !events.is_empty() {
                watch.mark_active();
                // The message names `step.upto`, not the store's revision: a later step may bring events between the
                // two.
                let message = WatchMessage::Events { id: reader.id, revision: step.upto, events: events.into() };
                self.mailbox.push(inner, message);
            }
        }
    }
}

impl MailboxInner {
    /// The revision at which the next step begins. Odd steps begin at the watch that is furthest behind, and serve
    /// every watch that they pass. Even steps take the watches round-robin, so that one slow watch starves no other.
    fn start_of_step(&mut self, readers: &[CatchUpReader]) -> Option<Revision> {
        self.steps += 1;
        if self.steps % 2 == 1 {
            return readers.iter().map(|reader| reader.next).min();
        }
        let after = readers.iter().filter(|reader| reader.serial > self.served).min_by_key(|reader| reader.serial);
        let reader = after.or_else(|| readers.iter().min_by_key(|reader| reader.serial))?;
        self.served = reader.serial;
        Some(reader.next)
    }
}

/// The events read in one step.
struct CatchUpStep {
    /// The events of each reader, up to the revision `upto`.
    events: Vec<Vec<Arc<Event>>>,
    /// The memory of those events' changes and previous versions.
    bytes: usize,
    /// The events are complete up to this revision.
    upto: Revision,
    /// True if the step has read up to the revision that the hub had reached when the step began.
    complete: bool,
    /// The events of the revision after `upto`, each with the index of its reader, and their memory. More may follow,
    /// so they are dropped if the step ends here.
    open: Vec<(usize, Arc<Event>)>,
    open_bytes: usize,
}

impl CatchUpStep {
    fn new(from: Revision, readers: &Readers) -> CatchUpStep {
        let events = vec![Vec::new(); readers.all.len()];
        CatchUpStep { events, bytes: 0, upto: Revision(from.0 - 1), complete: false, open: Vec::new(), open_bytes: 0 }
    }

    /// Adds whole revisions up to `reached`, until the step is full or its search is spent. Only the first revision
    /// with events may exceed `REVISION_BYTES`. If it does not fit into `whole_bytes_max` either, adds nothing and
    /// returns that revision.
    fn read(
        &mut self,
        search: &mut ChangeSearch<'_>,
        view: &View,
        reached: Revision,
        readers: &Readers,
        whole_bytes_max: usize,
    ) -> Result<Option<Revision>, Error> {
        let step_bytes = small!(STEP_BYTES, 1);
        let from = self.upto.next();
        let mut changes_bytes = 0;

        while self.bytes < step_bytes && !search.is_done() && !(search.is_spent() && self.upto >= from) {
            // Read the changes that will fill the step, if previous versions take the same share of it as so far.
            let bytes = self.bytes + self.open_bytes;
            let read_bytes = step_bytes.saturating_sub(bytes).saturating_mul(changes_bytes) / bytes.max(1);
            for loaded in search.read(read_bytes.max(READ_BYTES_MIN))? {
                let change = &loaded.change;
                self.close_upto(Revision(change.at.main.0 - 1));
                if self.bytes >= step_bytes {
                    return Ok(None);
                }

                self.add(view, &loaded, readers)?;
                changes_bytes += change.weight();
                let is_first = self.bytes == 0;
                if self.open_bytes > if is_first { whole_bytes_max } else { REVISION_BYTES } {
                    return Ok(if is_first { Some(change.at.main) } else { None });
                }
            }
            self.close_upto(search.complete_upto());
        }

        self.complete = self.upto >= reached;
        self.upto = self.upto.min(reached);
        Ok(None)
    }

    /// Adds the events of a change to the open revision.
    fn add(&mut self, view: &View, loaded: &LoadedChange, readers: &Readers) -> Result<(), Error> {
        let change = &loaded.change;
        debug_assert_eq!(change.at.main, self.upto.next(), "only one revision is open");
        let mut cache = EventCache::of(loaded);
        let mut outcome = Ok(());
        readers.each_taking(Candidate::of(change), |index, reader| {
            if outcome.is_ok() {
                outcome = cache.event(change, reader.spec.prev_kv, view).map(|event| self.open.push((index, event)));
            }
        });
        self.open_bytes += change.weight() + cache.previous_weight();
        outcome
    }

    /// Records that no further event will come up to `revision`. If that includes the open one, its events count.
    fn close_upto(&mut self, revision: Revision) {
        if revision <= self.upto {
            return;
        }
        for (index, event) in self.open.drain(..) {
            self.events.get_mut(index).expect("each reader has a list").push(event);
        }
        self.bytes += std::mem::take(&mut self.open_bytes);
        self.upto = revision;
    }
}
