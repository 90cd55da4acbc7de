//! A stream of watches, as callers use it.

use std::sync::Arc;

use crate::api::error::Error;
use crate::api::types::{Revision, WatchId};
use crate::engine::shared::Shared;
use crate::watch::hub::Hub;
use crate::watch::mailbox::{Mailbox, MailboxInner};
use crate::watch::{StartAt, WatchMessage, WatchSpec};

/// Watches that share one ordered stream of messages.
#[derive(Debug)]
pub struct WatchStream {
    pub(crate) mailbox: Arc<Mailbox>,
    pub(super) hub: Arc<Hub>,
    pub(super) shared: Arc<Shared>,
}

impl WatchStream {
    pub(crate) fn open(hub: &Arc<Hub>, shared: &Arc<Shared>) -> WatchStream {
        WatchStream { mailbox: hub.open_stream(), hub: hub.clone(), shared: shared.clone() }
    }

    /// Opens a watch; answered by `Created` or `Refused` on the stream, in the order of the calls.
    pub fn create(&self, spec: WatchSpec) {
        let mut hub = self.hub.lock();
        // Read under the hub's lock: nothing above `reached` is delivered between this and the registration.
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

    /// Ends a watch; answered by `Canceled` on the stream; an unknown id is ignored.
    pub fn cancel(&self, id: WatchId) {
        let mut hub = self.hub.lock();
        let revision = self.shared.published().revision;
        let mut inner = self.mailbox.lock();
        if let Some(watch) = inner.watches.remove(&id) {
            hub.registry.remove(&watch.spec.range, self.mailbox.watcher(id, &watch.spec));
            inner.behind -= usize::from(watch.behind);
            self.mailbox.push(&mut inner, WatchMessage::Canceled { id, revision });
        }
    }

    /// Asks for `Progress { id: None }`; not answered if a watch of the stream is behind or waits for a future
    /// revision.
    pub fn request_progress(&self) {
        let mut hub = self.hub.lock();
        let current = self.shared.published().revision;
        hub.request_progress(&self.mailbox, current);
    }

    /// One period of `progress_notify` is over: each such watch that had no event since the last call and is not behind
    /// gets a `Progress`.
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

    /// True if a watch has to read stored changes: call `catch_up`.
    pub fn is_behind(&self) -> bool {
        self.mailbox.lock().behind > 0
    }

    /// The revision up to which all events are taken; `None` if messages wait, or a watch is behind.
    pub(crate) fn taken_up_to(&self) -> Option<Revision> {
        // Read first: the hub queues the events of a revision before it reaches that revision.
        let reached = self.hub.reached();
        if self.mailbox.lock().is_idle() { Some(reached) } else { None }
    }

    /// Waits until `take` has something or `is_behind` is true; after `Ended` for ever.
    pub async fn changed(&self) {
        self.mailbox.changed().await;
    }

    /// Waits for messages, catching up when needed; blocks the thread. For callers without a runtime.
    ///
    /// Errors: after `Ended` the error that ended the keyspace, `Stopped` if it was closed; `Corrupt` and `Io` of
    /// stored data.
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

/// Why a watch is refused. The order is etcd's.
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
