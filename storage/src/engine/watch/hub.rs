//! The hub delivers each published change to the synced watches that match it.
//!
//! As in etcd, a watch is *synced* if it has all events so far, and waits for new ones. An *unsynced* watch is still
//! reading stored changes: it started in the past, or its client was slow. A *stream* is the watches of one client,
//! and its `Mailbox` has their bounded queue of events. The hub never waits for a client, so none can delay another.
//!
//! The hub is handed no events. It works in *steps*: each takes a `View` of the published state, as any read does, and
//! reads the changes that follow the last step. So a watch sees only published revisions, which are durable.
//!
//! Two revisions keep the order. The hub's `reached` says that every event up to it is queued for the synced watches. A
//! watch's `next` says that the watch takes no event below it.
//!
//! - **No event is reordered.** Each step begins at `reached + 1`, and takes whole revisions in order. Only one step
//!   runs at a time (the lock `viewing`), and each stream has one FIFO queue.
//! - **No event is lost.** A step queues its events and raises `reached` under one lock of the hub. If a stream's queue
//!   is full, the watch becomes unsynced (`behind`) with `next` at the revision that did not fit. It then reads the
//!   stored changes from there (`catch_up.rs`), or is cancelled with `Compacted` if they are gone.
//! - **No event is repeated.** The hub skips unsynced watches, and a catch-up reads only up to `reached`. A watch
//!   becomes synced only under the hub's lock, and only if `next > reached`. A new watch follows the same rule
//!   (`stream.rs`).
//!
//! A compaction waits until the hub has reached its revision (`keyspace/compaction.rs`), so it cancels no synced watch.
//! `skip_to` is only the safeguard behind that rule.
//!
//! The hub's thread runs `run`. For a small step, the thread that applies the writes (the *committer*) calls
//! `deliver_if_small` instead of waking it.
//!
//! Locks are taken in this order: `viewing`, `inner`, a mailbox.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::watch;

use crate::engine::shared::{Shared, View};
use crate::engine::watch::bulk_revision::{self, BULK_BYTES};
use crate::engine::watch::deferred::DeferredCalls;
use crate::engine::watch::events::{EventCache, RevisionEvents};
use crate::engine::watch::known_events::KnownEvents;
use crate::engine::watch::mailbox::Mailbox;
use crate::engine::watch::registry::WatcherRegistry;
use crate::engine::watch::wake_list::WakeList;
use crate::engine::watch::{STEP_BYTES, small_step};
use crate::locks::lock;
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::metrics::Watches;
use crate::model::types::{Revision, RevisionPair};

/// All watches of a keyspace, which is one open store.
#[derive(Debug)]
pub(crate) struct Hub {
    /// Held from taking a step's view until the step ends, so that steps never overlap.
    pub(crate) viewing: Mutex<()>,
    /// True if the committer may wake clients. Only a server sets it: the waker of a library's caller may wait for a
    /// write, which would deadlock on the committer's thread.
    pub(crate) wakers_never_block: AtomicBool,
    inner: Mutex<HubInner>,
    /// Streams that were dropped. The next thread that locks `inner` removes them.
    closed: Mutex<Vec<Arc<Mailbox>>>,
    /// A copy of `HubInner::reached` and `ended`, which can be read and awaited without the lock.
    reached: watch::Sender<(Revision, bool)>,
    /// Compactions that wait until the hub has reached their revision.
    pub(crate) deferred: DeferredCalls,
    /// What the catch-ups of all streams have found. The hub itself does not use it.
    pub(super) known_events: KnownEvents,
    /// The capacity of each stream's queue.
    queue_bytes: usize,
}

#[derive(Debug)]
pub(super) struct HubInner {
    /// Every event up to this revision is queued for the synced watches.
    pub(super) reached: Revision,
    /// Finds the watches that match a key.
    pub(super) registry: WatcherRegistry,
    pub(super) streams: HashMap<u64, Arc<Mailbox>>,
    /// The streams that have requested progress, each with the revision that the hub must reach before it answers.
    awaiting_progress: BTreeMap<u64, Revision>,
    next_stream: u64,
    ended: bool,
}

// Delivery.
impl Hub {
    /// The hub's thread: waits for a revision above `reached`, delivers one step, and repeats until `ended`.
    pub(crate) fn run(&self, shared: &Shared, ended: &dyn Fn() -> bool) {
        loop {
            let reached = self.reached();
            let has_changes = shared.wait_for_frame(|head| {
                if ended() || shared.failure().is_some() {
                    return Some(false);
                }
                if head.revision > reached { Some(true) } else { None }
            });
            if !has_changes {
                return self.end();
            }

            // After a failure this stays locked until the hub has ended. Otherwise the committer could deliver the
            // step's first events again.
            let _viewing = lock(&self.viewing);
            if let Err(error) = self.deliver(shared) {
                shared.fail(error);
                return self.end();
            }
        }
    }

    /// One step: reads the changes that follow `reached`, and delivers them.
    fn deliver(&self, shared: &Shared) -> Result<(), Error> {
        failpoint!(HubStep, Err);
        let view = shared.view();
        let from = self.reached().next();
        if view.compacted > from {
            self.skip_to(view.compacted);
            return Ok(());
        }

        let first = RevisionPair { main: from, sub: 0 };
        let mut changes = view.sources.changes_cut(first, view.current, small!(STEP_BYTES, 1), BULK_BYTES)?;
        // A very large revision, such as the deletion of a big range, gets a step of its own.
        if let Some(bulk) = bulk_revision::split_off(&mut changes) {
            return self.deliver_bulk(&view, bulk);
        }

        // The previous values for `prev_kv` may lie on the disk, so they are read before the hub is locked.
        let cached = self.events_with_previous(&view, &mut changes)?;
        self.deliver_changes(self.lock(), &changes, cached, &view)
    }

    /// Queues the events of `changes`, which are the whole revisions that follow `reached`, and then raises `reached`.
    fn deliver_changes(
        &self,
        inner: MutexGuard<'_, HubInner>,
        changes: &[Arc<Change>],
        mut cached: HashMap<RevisionPair, EventCache>,
        view: &View,
    ) -> Result<(), Error> {
        // The hub has ended after a failed step, which may have delivered some of these changes already.
        if inner.ended {
            return Ok(());
        }

        debug_assert!(changes.iter().all(|change| change.at.main > inner.reached), "no event is delivered twice");

        // `changes` is empty only after a restore that raised the revision without a change.
        let last = changes.last().map_or(view.current, |change| change.at.main);
        let mut wakes = WakeList::default();
        for revision in changes.chunk_by(|a, b| a.at.main == b.at.main) {
            failpoint!(HubRevision, Err);
            inner.deliver_revision(revision, &mut cached, view, &mut wakes)?;
        }

        self.finish_step(inner, last, wakes);
        Ok(())
    }

    /// Ends a step whose events are queued up to `reached`. Unlocks the hub, and then wakes the clients.
    pub(super) fn finish_step(&self, mut inner: MutexGuard<'_, HubInner>, reached: Revision, wakes: WakeList) {
        self.advance(&mut inner, reached);
        inner.settle_progress();

        // A woken client may call the hub at once, and would only wait for the lock.
        drop(inner);
        wakes.wake();
    }

    /// Sets `reached`, and releases the calls that wait for it.
    fn advance(&self, inner: &mut HubInner, reached: Revision) {
        debug_assert!(reached >= inner.reached, "going back would deliver events again");
        inner.reached = reached;
        self.deferred.advance(if inner.ended { Revision(i64::MAX) } else { reached });
        self.reached.send_replace((reached, inner.ended));
    }

    /// Skips revisions that were compacted before the hub could deliver them. Every watch becomes unsynced. If it
    /// needed one of those revisions, its catch-up cancels it with `Compacted`.
    fn skip_to(&self, compacted: Revision) {
        let mut inner = self.lock();
        let next = inner.reached.next();
        inner.streams.values().for_each(|stream| stream.all_behind(next));
        self.advance(&mut inner, Revision(compacted.0 - 1));
    }

    /// Delivers up to the revision `published` on the committer's thread, if that is cheaper than waking the hub's
    /// thread. Returns false if it is not, or if the hub is busy. The caller must then wake the hub's thread.
    pub(crate) fn deliver_if_small(&self, shared: &Shared, published: Revision) -> bool {
        // Every write waits for the committer, so the committer must not wait for a lock here.
        let Ok(_no_step_under_way) = self.viewing.try_lock() else { return false };
        let Ok(mut inner) = self.inner.try_lock() else { return false };
        self.forget_closed(&mut inner);

        if inner.streams.is_empty() || inner.reached == published {
            self.advance(&mut inner, published);
            return true;
        }
        if !self.wakers_never_block.load(Ordering::Relaxed) {
            return false;
        }

        let view = shared.view();
        let Some(changes) = small_step::changes_after(inner.reached, &view, &inner.registry) else { return false };
        if let Err(error) = self.deliver_changes(inner, &changes, HashMap::new(), &view) {
            shared.fail(error);
            self.end();
        }
        true
    }
}

impl HubInner {
    /// Queues one revision's events: one message for each matching watch, so that a client sees a transaction whole.
    /// Locks each stream once.
    pub(super) fn deliver_revision(
        &self,
        changes: &[Arc<Change>],
        cached: &mut HashMap<RevisionPair, EventCache>,
        view: &View,
        wakes: &mut WakeList,
    ) -> Result<(), Error> {
        let Some(revision) = changes.first().map(|change| change.at.main) else { return Ok(()) };
        let mut events = RevisionEvents::new(&self.registry, changes, cached, view);
        for watchers in events.watchers().chunk_by(|(a, _), (b, _)| a.stream == b.stream) {
            let stream = watchers.first().and_then(|(watcher, _)| self.streams.get(&watcher.stream));
            if let Some(stream) = stream {
                stream.deliver(revision, watchers, &mut events)?;
                wakes.add(stream, watchers.len());
            }
        }

        wakes.wake_if_many();
        Ok(())
    }
}

// The streams, and what other threads ask the hub.
impl Hub {
    pub(crate) fn new(reached: Revision, queue_bytes: usize) -> Hub {
        let inner = HubInner {
            reached,
            registry: WatcherRegistry::new(),
            streams: HashMap::new(),
            awaiting_progress: BTreeMap::new(),
            next_stream: 0,
            ended: false,
        };
        Hub {
            viewing: Mutex::default(),
            wakers_never_block: AtomicBool::new(false),
            inner: Mutex::new(inner),
            closed: Mutex::default(),
            reached: watch::Sender::new((reached, false)),
            deferred: DeferredCalls::new(reached),
            known_events: KnownEvents::default(),
            queue_bytes,
        }
    }

    /// Locks the hub, and removes the streams that were dropped meanwhile.
    pub(super) fn lock(&self) -> MutexGuard<'_, HubInner> {
        let mut inner = lock(&self.inner);
        self.forget_closed(&mut inner);
        inner
    }

    /// The revision up to which every event is in the queues.
    pub(crate) fn reached(&self) -> Revision {
        self.reached.borrow().0
    }

    /// Waits until the hub has reached `revision`, or has ended.
    pub(crate) async fn wait_for(&self, revision: Revision) {
        let mut reached = self.reached.subscribe();
        // The sender lives as long as the hub, so this cannot fail.
        drop(reached.wait_for(|(reached, ended)| *ended || *reached >= revision).await);
    }

    /// The metrics of all streams together.
    pub(crate) fn watches(&self) -> Watches {
        // Cloned, so that counting delays no delivery.
        let streams: Vec<Arc<Mailbox>> = self.lock().streams.values().cloned().collect();
        streams.iter().map(|stream| stream.watches()).fold(Watches::default(), |all, one| Watches {
            streams: all.streams + one.streams,
            watches: all.watches + one.watches,
            behind: all.behind + one.behind,
            events_queued: all.events_queued + one.events_queued,
        })
    }

    /// True if a watch names exactly this key.
    pub(crate) fn is_watched(&self, key: &[u8]) -> bool {
        self.lock().registry.has_key(key)
    }

    /// The lowest next revision of any unsynced watch, ignoring those below `from`.
    pub(crate) fn oldest_awaited(&self, from: Revision) -> Option<Revision> {
        let streams: Vec<Arc<Mailbox>> = self.lock().streams.values().cloned().collect();
        let oldest_of = |stream: &Arc<Mailbox>| {
            let inner = stream.lock();
            inner.watches.values().filter(|watch| watch.behind && watch.next >= from).map(|watch| watch.next).min()
        };
        streams.iter().filter_map(oldest_of).min()
    }

    /// Opens a stream without watches.
    pub(super) fn open_stream(&self) -> Arc<Mailbox> {
        let mut inner = self.lock();
        let mailbox = Arc::new(Mailbox::new(inner.next_stream, self.queue_bytes));
        inner.next_stream += 1;
        inner.streams.insert(mailbox.number, mailbox.clone());
        if inner.ended {
            mailbox.end();
        }
        mailbox
    }

    /// Removes a stream and its watches. It must not wait for the hub's lock: a waker that runs under that lock may
    /// drop a stream.
    pub(super) fn close_stream(&self, mailbox: &Arc<Mailbox>) {
        lock(&self.closed).push(Arc::clone(mailbox));
        if let Ok(mut inner) = self.inner.try_lock() {
            self.forget_closed(&mut inner);
        }
    }

    fn forget_closed(&self, inner: &mut HubInner) {
        let closed = std::mem::take(&mut *lock(&self.closed));
        for mailbox in closed {
            inner.streams.remove(&mailbox.number);
            inner.awaiting_progress.remove(&mailbox.number);
            let watches = std::mem::take(&mut mailbox.lock().watches);
            for (id, watch) in watches {
                inner.registry.remove(&watch.spec.range, mailbox.watcher(id, &watch.spec));
            }
        }
    }

    /// Ends all streams.
    pub(crate) fn end(&self) {
        let mut inner = self.lock();
        inner.ended = true;
        let reached = inner.reached;
        self.advance(&mut inner, reached);
        inner.streams.values().for_each(|stream| stream.end());
    }
}

// Requests for progress. An answer promises that the stream has every event up to its revision. So it names
// `reached`, and not the store's revision, whose events may not be queued yet.
impl HubInner {
    /// Answers a request for progress now if the hub has reached the store's revision, otherwise once it has.
    pub(super) fn request_progress(&mut self, stream: &Mailbox, current: Revision) {
        if self.reached >= current {
            stream.answer_progress(self.reached);
        } else {
            self.awaiting_progress.insert(stream.number, current);
        }
    }

    /// Answers the requests whose revision the hub has now reached. It runs after every step, so it visits only the
    /// streams that have asked.
    fn settle_progress(&mut self) {
        self.awaiting_progress.retain(|number, wanted| {
            let is_due = *wanted <= self.reached;
            if is_due {
                self.streams
                    .get(number)
                    .expect("closing a stream removes its progress request")
                    .answer_progress(self.reached);
            }
            !is_due
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::watch::{WatchMessage, WatchSpec};
    use crate::model::request::KeyRange;
    use crate::model::types::WatchId;

    fn watching(hub: &Hub) -> Arc<Mailbox> {
        let stream = hub.open_stream();
        stream.lock().add(WatchId(0), WatchSpec::new(KeyRange::all()), Revision(2), false);
        stream
    }

    fn progress_of(stream: &Mailbox) -> Vec<i64> {
        let revision = |message| match message {
            WatchMessage::Progress { id: None, revision } => revision.0,
            other => panic!("{other:?}"),
        };
        stream.take().into_iter().map(revision).collect()
    }

    fn reach(hub: &Hub, revision: i64) {
        let mut inner = hub.lock();
        hub.advance(&mut inner, Revision(revision));
        inner.settle_progress();
    }

    #[test]
    fn a_request_for_progress_is_answered_once_when_the_hub_has_its_revision() {
        let hub = Hub::new(Revision(1), 1 << 20);
        let [early, late, closed] = [(); 3].map(|()| watching(&hub));
        for (stream, current) in [(&early, 3), (&late, 2), (&late, 5), (&closed, 3)] {
            hub.lock().request_progress(stream, Revision(current));
        }
        hub.close_stream(&closed);

        let answers = [2, 4, 5, 6].map(|revision| {
            reach(&hub, revision);
            (progress_of(&early), progress_of(&late))
        });
        assert_eq!(answers, [(vec![], vec![]), (vec![4], vec![]), (vec![], vec![5]), (vec![], vec![])]);
        assert!(hub.lock().awaiting_progress.is_empty());
    }
}
