//! The hub takes published changes in order and delivers each to the watches that wait for it. The committer does that
//! itself for a small step (`small_step.rs`), and the hub's thread for all others.
//!
//! The hub has a revision of its own: every event up to it is in the queues. A watch gets no event below its `next`. A
//! watch that falls behind reads stored changes at its client's pace, and rejoins under the hub's lock.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::watch;

use crate::api::change::Change;
use crate::api::error::Error;
use crate::api::metrics::Watches;
use crate::api::types::{Revision, RevisionPair};
use crate::engine::shared::{Shared, View};
use crate::locks::lock;
use crate::watch::bulk_revision::{BULK_BYTES, BulkRevision};
use crate::watch::deferred::DeferredCalls;
use crate::watch::events::{EventCache, RevisionEvents};
use crate::watch::mailbox::Mailbox;
use crate::watch::registry::WatcherRegistry;
use crate::watch::{REVISION_BYTES, STEP_BYTES, small_step};

/// Messages queued before streams are woken in the middle of a step. With few it is cheaper to wake them once, at its
/// end.
const WAKE_AFTER: usize = 4096;

/// All watches of a keyspace.
#[derive(Debug)]
pub(crate) struct Hub {
    /// Held while the hub has a view.
    pub(crate) viewing: Mutex<()>,
    /// Set by a server. The waker of a library's caller may wait for a write, so it must not run on the committer.
    pub(crate) wakers_never_block: AtomicBool,
    inner: Mutex<HubInner>,
    /// Streams that were dropped, for the next holder of the lock to forget.
    closed: Mutex<Vec<Arc<Mailbox>>>,
    /// `reached` and `ended`, readable without the lock.
    reached: watch::Sender<(Revision, bool)>,
    pub(crate) deferred: DeferredCalls,
    queue_bytes: usize,
}

#[derive(Debug)]
pub(super) struct HubInner {
    /// Every event up to here is in the queues.
    pub(super) reached: Revision,
    pub(super) registry: WatcherRegistry,
    streams: HashMap<u64, Arc<Mailbox>>,
    /// The streams whose request for progress waits, each with the revision that the hub must reach first.
    awaiting_progress: BTreeMap<u64, Revision>,
    next_stream: u64,
    ended: bool,
}

impl Hub {
    pub(crate) fn new(reached: Revision, queue_bytes: usize) -> Hub {
        let inner = HubInner {
            reached,
            registry: WatcherRegistry::default(),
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
            queue_bytes,
        }
    }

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

    /// The counts of all streams.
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

    /// The lowest revision from `from` on that a watch has yet to read from stored data.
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

    /// Forgets a stream and its watches. It never waits for the hub: a waker that runs under its lock may drop a stream.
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

    /// Delivers published changes until `ended`.
    pub(crate) fn run(&self, shared: &Shared, ended: &dyn Fn() -> bool) {
        loop {
            let reached = self.reached();
            let go_on = shared.wait_for_frame(|head| {
                if ended() || shared.failure().is_some() {
                    return Some(false);
                }
                (head.revision > reached).then_some(true)
            });
            if !go_on {
                return self.end();
            }

            // Held until the end after a failure, so that the committer cannot repeat a part of the step.
            let _viewing = lock(&self.viewing);
            if let Err(error) = self.deliver(shared) {
                shared.fail(error);
                return self.end();
            }
        }
    }

    /// Delivers up to a published revision, if that takes less than waking the thread. Otherwise returns false, and the
    /// thread must be woken.
    pub(crate) fn deliver_if_small(&self, shared: &Shared, published: Revision) -> bool {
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

    /// Delivers one step of published changes.
    fn deliver(&self, shared: &Shared) -> Result<(), Error> {
        failpoint!(HubStep, Err);
        let view = shared.view();
        let from = self.reached().next();
        if view.compacted > from {
            // The changes between are gone. A watch that needed them is told when it catches up.
            self.skip_to(view.compacted);
            return Ok(());
        }
        let first = RevisionPair { main: from, sub: 0 };
        let mut changes = view.sources.changes_cut(first, view.current, small!(STEP_BYTES, 1), BULK_BYTES)?;
        let is_cut = changes.iter().map(|change| change.weight()).sum::<usize>() >= BULK_BYTES;
        if let Some(bulk) = changes.last().filter(|_| is_cut).map(|change| change.at.main) {
            changes.retain(|change| change.at.main < bulk);
            if changes.is_empty() {
                return self.deliver_bulk(&view, bulk);
            }
        }
        let cached = self.events_with_previous(&view, &mut changes)?;
        self.deliver_changes(self.lock(), &changes, cached, &view)
    }

    /// Delivers the whole revisions that follow the hub's.
    fn deliver_changes(
        &self,
        mut inner: MutexGuard<'_, HubInner>,
        changes: &[Arc<Change>],
        mut cached: HashMap<RevisionPair, EventCache>,
        view: &View,
    ) -> Result<(), Error> {
        // A step that failed may have delivered a part of its changes.
        if inner.ended {
            return Ok(());
        }

        // Revisions without a change can only come from a restore that jumped ahead.
        let last = changes.last().map_or(view.current, |change| change.at.main);
        let mut wakes = WakeList::default();
        for revision in changes.chunk_by(|a, b| a.at.main == b.at.main) {
            failpoint!(HubRevision, Err);
            inner.deliver_revision(revision, &mut cached, view, &mut wakes)?;
        }
        self.advance(&mut inner, last);
        inner.settle_progress();
        drop(inner);
        wakes.wake();
        Ok(())
    }

    /// Delivers a revision that is too large to hold. A watch with many events in it falls behind, and reads it itself.
    fn deliver_bulk(&self, view: &View, revision: Revision) -> Result<(), Error> {
        let mut inner = self.lock();
        let bulk = BulkRevision::read(&view.sources, revision, &inner.registry)?;
        for watcher in bulk.overflowed {
            inner.streams.get(&watcher.stream).iter().for_each(|stream| stream.put_behind(watcher.id, revision));
        }

        let mut wakes = WakeList::default();
        inner.deliver_revision(&bulk.changes, &mut HashMap::new(), view, &mut wakes)?;
        self.advance(&mut inner, revision);
        inner.settle_progress();
        drop(inner);
        wakes.wake();
        Ok(())
    }

    /// Events with the key's previous version, for the changes that a watch with `prev_kv` waits for. Read without the
    /// hub's lock. Shortens `changes` to the revisions whose previous versions fit into one step.
    fn events_with_previous(
        &self,
        view: &View,
        changes: &mut Vec<Arc<Change>>,
    ) -> Result<HashMap<RevisionPair, EventCache>, Error> {
        let mut wanted = HashSet::new();
        {
            let inner = self.lock();
            for change in changes.iter() {
                let mut wants = false;
                inner.registry.matching(&change.key, &mut |watchers| {
                    wants = wants
                        || watchers.iter().filter(|watcher| watcher.prev_kv).any(|watcher| {
                            inner.streams.get(&watcher.stream).is_some_and(|stream| stream.is_live(watcher.id))
                        });
                });
                if wants {
                    wanted.insert(change.at);
                }
            }
        }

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

    fn skip_to(&self, compacted: Revision) {
        let mut inner = self.lock();
        let next = inner.reached.next();
        inner.streams.values().for_each(|stream| stream.all_behind(next));
        self.advance(&mut inner, Revision(compacted.0 - 1));
    }

    fn advance(&self, inner: &mut HubInner, reached: Revision) {
        inner.reached = reached;
        self.deferred.advance(if inner.ended { Revision(i64::MAX) } else { reached });
        self.reached.send_replace((reached, inner.ended));
    }
}

impl HubInner {
    /// Answers a request for progress now if the hub has reached the store's revision, otherwise once it has.
    pub(super) fn request_progress(&mut self, stream: &Mailbox, current: Revision) {
        if self.reached >= current {
            stream.answer_progress(self.reached);
        } else {
            self.awaiting_progress.insert(stream.number, current);
        }
    }

    /// Answers the requests that waited for the hub's revision. It runs after each write, so it visits no other stream.
    fn settle_progress(&mut self) {
        self.awaiting_progress.retain(|number, wanted| {
            let is_due = *wanted <= self.reached;
            if is_due {
                self.streams.get(number).expect("a closed stream awaits nothing").answer_progress(self.reached);
            }
            !is_due
        });
    }

    /// Delivers all changes of one revision: one message for each watch, and one lock for each stream.
    fn deliver_revision(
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

/// Streams that have new messages and are still to be woken.
#[derive(Debug, Default)]
struct WakeList {
    streams: BTreeMap<u64, Arc<Mailbox>>,
    messages: usize,
}

impl WakeList {
    fn add(&mut self, stream: &Arc<Mailbox>, messages: usize) {
        self.streams.entry(stream.number).or_insert_with(|| stream.clone());
        self.messages += messages;
    }

    fn wake_if_many(&mut self) {
        if self.messages >= WAKE_AFTER {
            std::mem::take(self).wake();
        }
    }

    fn wake(self) {
        self.streams.values().for_each(|stream| stream.notify());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::request::KeyRange;
    use crate::api::types::WatchId;
    use crate::watch::{WatchMessage, WatchSpec};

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
