//! The mailbox of a stream: its watches, and a bounded queue of messages that the hub fills and the client empties.
//!
//! The hub never waits for a client, and never drops an event. If an event does not fit into the queue, its watch
//! becomes unsynced at that revision, and reads the event from the store later.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Mutex, MutexGuard};

use tokio::sync::Notify;

use crate::engine::watch::events::{Delivery, EventList, RevisionEvents};
use crate::engine::watch::registry::Watcher;
use crate::engine::watch::{StartAt, WatchMessage, WatchSpec};
use crate::locks::{CountedCondvar, lock};
use crate::model::error::Error;
use crate::model::metrics::Watches;
use crate::model::types::{Revision, WatchId};

/// One watch of a stream.
#[derive(Debug)]
pub(super) struct Watch {
    pub(super) spec: WatchSpec,
    /// The watch takes no event below this revision. An unsynced watch continues to read here. The hub does not raise
    /// it for a synced watch, until that watch falls behind.
    pub(super) next: Revision,
    /// True if the watch is unsynced: it reads stored changes, and the hub skips it.
    pub(super) behind: bool,
    /// True if the watch's next revision is compacted, or the keyspace has ended. The watch gets no more events, but
    /// its id stays taken until it is cancelled.
    pub(super) dead: bool,
    /// True if an event was queued since the last `tick`.
    active: bool,
    /// Distinguishes this watch from an earlier one with the same id.
    pub(super) serial: u64,
}

/// The queue of one stream, shared by hub and client.
#[derive(Debug)]
pub(crate) struct Mailbox {
    /// The key by which the hub finds this stream.
    pub(super) number: u64,
    inner: Mutex<MailboxInner>,
    /// Wakes an async client.
    notify: Notify,
    /// Wakes a client that blocks its thread.
    wake: CountedCondvar,
    limit_bytes: usize,
}

#[derive(Debug, Default)]
pub(super) struct MailboxInner {
    pub(super) watches: BTreeMap<WatchId, Watch>,
    queue: VecDeque<WatchMessage>,
    queued_bytes: usize,
    next_id: i64,
    /// The unsynced watches.
    pub(super) behind: BTreeSet<WatchId>,
    /// The number of watches created so far, which is the newest `serial`.
    created: u64,
    /// The number of catch-up steps so far.
    pub(super) steps: u64,
    /// The `serial` of the watch that the last round-robin step of the catch-up has served.
    pub(super) served: u64,
    pub(super) ended: bool,
}

impl Mailbox {
    pub(super) fn new(number: u64, limit_bytes: usize) -> Mailbox {
        Mailbox { number, inner: Mutex::default(), notify: Notify::new(), wake: CountedCondvar::default(), limit_bytes }
    }

    /// Queues one revision's events for the synced watches among `watchers`, each given with the index of its group in
    /// `revision_events`. A watch falls behind instead if the queue is full, or if its events are too large.
    ///
    /// The caller must wake an async client, with `notify`.
    pub(super) fn deliver(
        &self,
        revision: Revision,
        watchers: &[(Watcher, usize)],
        revision_events: &mut RevisionEvents<'_>,
    ) -> Result<(), Error> {
        let inner = &mut *self.lock();
        for (Watcher { id, .. }, group) in watchers {
            let Some(watch) = inner.watches.get_mut(id) else { continue };
            if !watch.is_synced() || revision < watch.next {
                continue;
            }

            let EventList { events, weight } = match revision_events.delivery(*group, &watch.spec)? {
                Delivery::Events(list) => list,
                Delivery::Nothing => continue,
                Delivery::TooLarge => {
                    watch.fall_behind(*id, revision, &mut inner.behind);
                    continue;
                }
            };

            // An empty queue accepts a message of any size.
            let is_full = !inner.queue.is_empty() && inner.queued_bytes + weight > self.limit_bytes;
            if is_full {
                watch.fall_behind(*id, revision, &mut inner.behind);
                continue;
            }

            watch.mark_active();
            inner.queued_bytes += weight;
            inner.queue.push_back(WatchMessage::Events { id: *id, revision, events: events.clone() });
        }

        self.wake.notify_all();
        Ok(())
    }

    /// Empties the queue.
    pub(super) fn take(&self) -> Vec<WatchMessage> {
        let mut inner = self.lock();
        inner.queued_bytes = 0;
        inner.queue.drain(..).collect()
    }

    /// Makes a watch unsynced at `revision`, unless it starts later.
    pub(super) fn put_behind(&self, id: WatchId, revision: Revision) {
        let inner = &mut *self.lock();
        if let Some(watch) = inner.watches.get_mut(&id)
            && revision >= watch.next
        {
            watch.fall_behind(id, revision, &mut inner.behind);
            self.notify();
            self.wake.notify_all();
        }
    }

    /// Makes every synced watch unsynced at `next`.
    pub(super) fn all_behind(&self, next: Revision) {
        let inner = &mut *self.lock();
        for (id, watch) in &mut inner.watches {
            watch.fall_behind(*id, next, &mut inner.behind);
        }

        self.notify();
        self.wake.notify_all();
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, MailboxInner> {
        lock(&self.inner)
    }

    /// Wakes the task that waits in `changed`.
    pub(super) fn notify(&self) {
        self.notify.notify_one();
    }

    /// Queues a message, even if the queue is full, and wakes the client. Does nothing once the stream has ended.
    pub(super) fn push(&self, inner: &mut MailboxInner, message: WatchMessage) {
        if inner.ended {
            return;
        }
        inner.queued_bytes += message.weight();
        inner.queue.push_back(message);
        self.notify();
        self.wake.notify_all();
    }

    /// The number of threads that wait for messages.
    #[cfg(test)]
    pub(crate) fn sleeping(&self) -> usize {
        self.wake.waiters()
    }

    /// How the hub identifies a watch of this stream.
    pub(super) fn watcher(&self, id: WatchId, spec: &WatchSpec) -> Watcher {
        Watcher { stream: self.number, id, prev_kv: spec.prev_kv }
    }

    #[cfg(test)]
    pub(crate) fn while_locked<T>(&self, work: impl FnOnce() -> T) -> T {
        let _inner = self.lock();
        work()
    }

    /// The metrics of this stream.
    pub(super) fn watches(&self) -> Watches {
        let inner = self.lock();
        Watches {
            streams: 1,
            watches: inner.watches.len() as u64,
            behind: inner.behind.len() as u64,
            events_queued: inner.queue.iter().map(WatchMessage::events).sum(),
        }
    }

    /// True if the watch exists, and the hub delivers to it.
    pub(super) fn is_synced(&self, id: WatchId) -> bool {
        self.lock().watches.get(&id).is_some_and(Watch::is_synced)
    }

    /// Sends the progress of the whole stream, unless a watch is behind or has not started.
    pub(super) fn answer_progress(&self, reached: Revision) {
        let inner = &mut *self.lock();
        let waits = |watch: &Watch| watch.behind || !watch.started(reached);
        if !inner.watches.is_empty() && !inner.watches.values().any(|watch| !watch.dead && waits(watch)) {
            self.push_progress(inner, None, reached);
        }
    }

    /// Queues a progress message, unless the queue is full. Late progress is useless, and clients ask again.
    fn push_progress(&self, inner: &mut MailboxInner, id: Option<WatchId>, revision: Revision) {
        if inner.queue.is_empty() || inner.queued_bytes < self.limit_bytes {
            self.push(inner, WatchMessage::Progress { id, revision });
        }
    }

    /// Sends progress to each watch that asked for it and had no event since the last tick.
    pub(super) fn tick(&self, reached: Revision) {
        let mut inner = self.lock();
        let mut due = Vec::new();
        for (id, watch) in &mut inner.watches {
            let idle = !std::mem::take(&mut watch.active);
            if watch.spec.progress_notify && idle && watch.is_synced() && watch.started(reached) {
                due.push(*id);
            }
        }
        for id in due {
            self.push_progress(&mut inner, Some(id), reached);
        }
    }

    /// Waits until there are messages, or a watch is behind. After `Ended` it waits for ever.
    pub(super) async fn changed(&self) {
        loop {
            let notified = self.notify.notified();
            if !self.lock().is_idle() {
                return;
            }
            notified.await;
        }
    }

    /// Like `changed`, but blocks the thread. Returns false once the stream has ended and all messages are taken.
    pub(super) fn wait(&self) -> bool {
        let mut inner = self.lock();
        while inner.is_idle() {
            if inner.ended {
                return false;
            }
            inner = self.wake.wait(inner, None);
        }
        true
    }

    /// Queues `Ended` as the last message, and ends all watches.
    pub(super) fn end(&self) {
        let mut inner = self.lock();
        self.push(&mut inner, WatchMessage::Ended);
        inner.ended = true;
        inner.behind.clear();
        inner.watches.values_mut().for_each(|watch| (watch.behind, watch.dead) = (false, true));
    }
}

impl Watch {
    /// True if the hub delivers to this watch.
    fn is_synced(&self) -> bool {
        !self.behind && !self.dead
    }

    /// True if the hub has reached the watch's start, so that progress up to `reached` may be reported to it.
    fn started(&self, reached: Revision) -> bool {
        let asked = match self.spec.start {
            StartAt::Now => 0,
            StartAt::Revision(start) => start,
        };
        asked <= reached.0 && self.next <= reached.next()
    }

    /// Makes a synced watch unsynced, to read stored changes from `next` on, and adds its id to `unsynced`.
    fn fall_behind(&mut self, id: WatchId, next: Revision, unsynced: &mut BTreeSet<WatchId>) {
        if self.is_synced() {
            self.behind = true;
            self.next = self.next.max(next);
            unsynced.insert(id);
        }
    }

    /// Records that an event was queued, so that the next `tick` sends no progress.
    pub(super) fn mark_active(&mut self) {
        self.active = true;
    }
}

impl MailboxInner {
    /// Adds a watch that is to get the events from `next` on.
    pub(super) fn add(&mut self, id: WatchId, spec: WatchSpec, next: Revision, behind: bool) {
        if behind {
            self.behind.insert(id);
        }
        self.created += 1;
        self.watches.insert(id, Watch { spec, next, behind, dead: false, active: false, serial: self.created });
    }

    /// The next unused id. No id is chosen twice.
    pub(super) fn free_id(&mut self) -> WatchId {
        while self.watches.contains_key(&WatchId(self.next_id)) {
            self.next_id += 1;
        }
        let id = WatchId(self.next_id);
        self.next_id += 1;
        id
    }

    pub(super) fn has_messages(&self) -> bool {
        !self.queue.is_empty()
    }

    /// True if the client has nothing to take, and nothing to catch up on.
    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.behind.is_empty()
    }
}
