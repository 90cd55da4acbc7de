//! A stream of watches, as its client uses it: create and cancel watches, and take their messages.
//!
//! A client loops over three calls: `take` the queued messages; if there are none and `is_behind`, `catch_up`;
//! otherwise wait until `changed`. `recv` is that loop.

use std::sync::{Arc, Mutex};

use crate::engine::shared::Shared;
use crate::engine::watch::hub::Hub;
use crate::engine::watch::mailbox::{Mailbox, MailboxInner};
use crate::engine::watch::readers::Readers;
use crate::engine::watch::{StartAt, WatchMessage, WatchSpec};
use crate::model::error::Error;
use crate::model::types::{Revision, WatchId};

/// Watches that share one ordered stream of messages.
#[derive(Debug)]
pub struct WatchStream {
    pub(crate) mailbox: Arc<Mailbox>,
    pub(super) hub: Arc<Hub>,
    pub(super) shared: Arc<Shared>,
    /// The watches of the last catch-up step, if another must follow.
    pub(super) last_readers: Mutex<Option<Readers>>,
}

impl WatchStream {
    pub(crate) fn open(hub: &Arc<Hub>, shared: &Arc<Shared>) -> WatchStream {
        WatchStream {
            mailbox: hub.open_stream(),
            hub: hub.clone(),
            shared: shared.clone(),
            last_readers: Mutex::default(),
        }
    }

    /// Creates a watch. The stream answers with `Created` or `Refused`, in the order of the calls.
    ///
    /// The watch begins synced if the hub has yet to deliver its first revision. Otherwise it begins unsynced.
    pub fn create(&self, spec: WatchSpec) {
        let mut hub = self.hub.lock();
        // The hub is locked, so it delivers nothing between this read and the registration of the watch.
        let current = self.shared.published().revision;
        let mut inner = self.mailbox.lock();
        if inner.ended {
            return;
        }
        if let Some(error) = refusal(&spec, &inner) {
            return self.mailbox.push(&mut inner, WatchMessage::Refused { error, revision: current });
        }

        let id = spec.id.unwrap_or_else(|| inner.free_id());
        let next = match spec.start {
            StartAt::Now | StartAt::Revision(0) => current.next(),
            StartAt::Revision(start) => Revision(start),
        };

        failpoint!(WatchCreate);
        hub.registry.add(&spec.range, self.mailbox.watcher(id, &spec));
        let is_behind = next <= hub.reached;
        inner.add(id, spec, next, is_behind);
        self.mailbox.push(&mut inner, WatchMessage::Created { id, revision: current });
    }

    /// Cancels a watch. The stream answers with `Canceled`. An unknown id is ignored.
    pub fn cancel(&self, id: WatchId) {
        let mut hub = self.hub.lock();
        let revision = self.shared.published().revision;
        let mut inner = self.mailbox.lock();
        if let Some(watch) = inner.watches.remove(&id) {
            hub.registry.remove(&watch.spec.range, self.mailbox.watcher(id, &watch.spec));
            inner.behind.remove(&id);
            self.mailbox.push(&mut inner, WatchMessage::Canceled { id, revision });
        }
    }

    /// Asks for `Progress { id: None }`. There is no answer if the stream has no watch, if one of its watches is behind
    /// or starts at a future revision, or if its queue is full.
    pub fn request_progress(&self) {
        let mut hub = self.hub.lock();
        let current = self.shared.published().revision;
        hub.request_progress(&self.mailbox, current);
    }

    /// Ends one period of `progress_notify`. Each watch with that option gets a `Progress`, unless it is behind or had
    /// an event since the last call.
    pub fn tick(&self) {
        let hub = self.hub.lock();
        self.mailbox.tick(hub.reached);
    }

    /// Takes all messages that are ready, without waiting and without reading the disk. If there are none, call
    /// `is_behind`.
    pub fn take(&self) -> Vec<WatchMessage> {
        let taken = self.mailbox.take();
        self.shared.meters.events_taken.add(taken.iter().map(WatchMessage::events).sum());
        taken
    }

    /// True if a watch is unsynced. It gets no events until the caller runs `catch_up`.
    pub fn is_behind(&self) -> bool {
        !self.mailbox.lock().behind.is_empty()
    }

    /// The revision up to which the client has taken all events; `None` if messages are queued, or a watch is behind.
    pub(crate) fn taken_up_to(&self) -> Option<Revision> {
        // Read first: the hub queues the events of a revision before it reaches that revision.
        let reached = self.hub.reached();
        if self.mailbox.lock().is_idle() { Some(reached) } else { None }
    }

    /// Waits until `take` has a message, or `is_behind` is true. Once `Ended` is taken, it never returns.
    pub async fn changed(&self) {
        self.mailbox.changed().await;
    }

    /// Blocks the thread until there are messages, and catches up when needed. For callers without an async runtime.
    ///
    /// Errors: `Corrupt` and `Io` from reading stored changes. After `Ended`, the error that ended the keyspace, or
    /// `Stopped` if it was closed.
    pub fn recv(&self) -> Result<Vec<WatchMessage>, Error> {
        loop {
            let messages = self.take();
            if !messages.is_empty() {
                return Ok(messages);
            }
            if self.is_behind() {
                self.catch_up()?;
            } else if !self.mailbox.wait() {
                return Err(self.shared.failure().unwrap_or(Error::Stopped));
            }
        }
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.hub.close_stream(&self.mailbox);
    }
}

/// The reason to refuse a watch, if there is one. The checks have etcd's order.
fn refusal(spec: &WatchSpec, inner: &MailboxInner) -> Option<Error> {
    if let StartAt::Revision(start) = spec.start
        && start < 0
    {
        return Some(Error::WatchStartNegative(start));
    }
    if spec.range.is_empty() {
        return Some(Error::WatchRangeEmpty);
    }
    if let Some(id) = spec.id
        && inner.watches.contains_key(&id)
    {
        return Some(Error::WatchIdTaken(id));
    }
    None
}
