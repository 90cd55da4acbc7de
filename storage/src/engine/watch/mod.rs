//! Watches: every change of a range from a start revision on, exactly once and in revision order.
//!
//! As in etcd, a watch is synced or unsynced. The code calls an unsynced watch `behind`.
//!
//! - A **synced** watch gets its events from the hub, which takes the published changes in order and queues one message
//!   per watch and revision. A write visits only the streams that have a matching watch, or that await progress.
//! - An **unsynced** watch reads stored changes itself, at its client's pace, and then becomes synced again. A watch is
//!   unsynced if it starts in the past, or if its stream's queue was full. So a slow client delays no writer.
//!
//! | file | contains |
//! |---|---|
//! | `stream.rs` | the calls of a client: create, cancel, take messages |
//! | `hub.rs` | delivery to synced watches, and why no event is lost, repeated or reordered |
//! | `mailbox.rs` | the watches and the bounded queue of one stream |
//! | `catch_up.rs` | the steps of unsynced watches |
//! | `readers.rs`, `search.rs` | the watches of such a step; finding their changes, by revision or by key |
//! | `known_events.rs` | the results of long searches, which streams share |
//! | `registry.rs`, `events.rs` | finding the watches of a key; making their events |
//! | `small_step.rs` | the few events that a server's committer delivers itself, instead of the hub's thread |
//! | `prev_kv.rs` | reading previous versions outside the hub's lock |
//! | `bulk_revision.rs`, `large_revision.rs` | revisions that are too large for memory |
//!
//! Two limits bound the memory for one revision. The hub loads a revision whole only below 16 MiB. An unsynced watch
//! reads a revision above 3,200 KiB in chunks, if its caller uses `catch_up_in_pieces`. The server does, and sends the
//! chunks as fragments or as one message. `catch_up` and `recv` load any revision whole.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::request::KeyRange;
use crate::model::types::{Revision, WatchId};

mod awaiting;
mod bulk_revision;
mod catch_up;
mod constructors;
mod deferred;
mod events;
pub(crate) mod hub;
mod known_events;
mod large_revision;
mod mailbox;
mod prev_kv;
mod range_tree;
mod readers;
mod registry;
mod search;
mod small_step;
mod stream;
mod wake_list;
mod watcher_set;

pub(crate) use awaiting::Received;
pub use large_revision::{LargeRevision, RevisionReader};
pub use stream::WatchStream;

/// The size of one step of the hub or of a catch-up. Once its changes and previous versions take this many bytes, the
/// step begins no further revision.
const STEP_BYTES: usize = 512 << 10;
/// A revision is large if its events take more memory than this. A catch-up reads it in a step of its own. The limit
/// leaves space for an update of the largest value that etcd accepts by default, with its previous version.
const REVISION_BYTES: usize = 3200 << 10;

// An event weighs more than its encoding, so a message of several revisions fits the default limit of gRPC clients.
const _: () = assert!(STEP_BYTES + REVISION_BYTES < 4 << 20);

/// A change as it is delivered, shared by all watches that get it.
#[derive(Debug)]
pub struct Event {
    /// The change.
    pub change: Arc<Change>,
    /// The key's previous version. `None` if the watch did not ask for it, if the change creates the key, or if the
    /// preceding revision is compacted.
    pub prev: Option<Arc<Change>>,
    /// A cache in which the server keeps the encoded event, so that it is encoded once for all watches.
    pub wire: OnceLock<Bytes>,
}

impl Event {
    /// The memory of the previous version, in bytes.
    fn previous_weight(&self) -> usize {
        self.prev.as_ref().map_or(0, |prev| prev.weight())
    }
}

/// Where a watch starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartAt {
    /// With the next change.
    Now,
    /// With the changes of this revision; past, present or future.
    Revision(i64),
}

/// Which changes to watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchSpec {
    /// The keys.
    pub range: KeyRange,
    /// The first revision to deliver.
    pub start: StartAt,
    /// Leave out puts.
    pub no_put: bool,
    /// Leave out deletions.
    pub no_delete: bool,
    /// Deliver the key's previous version too.
    pub prev_kv: bool,
    /// Take part in periodic progress (`WatchStream::tick`).
    pub progress_notify: bool,
    /// The watch's id. With `None`, the stream chooses an unused one, counting up from 0.
    pub id: Option<WatchId>,
}

impl WatchSpec {
    /// Every change of a range from now on.
    pub fn new(range: KeyRange) -> WatchSpec {
        WatchSpec {
            range,
            start: StartAt::Now,
            no_put: false,
            no_delete: false,
            prev_kv: false,
            progress_notify: false,
            id: None,
        }
    }

    /// True unless `no_put` or `no_delete` filters such a change out.
    pub(crate) fn passes(&self, is_tombstone: bool) -> bool {
        if is_tombstone { !self.no_delete } else { !self.no_put }
    }
}

/// A message of a stream of watches. A stream delivers its messages in order.
#[derive(Clone, Debug)]
pub enum WatchMessage {
    /// A watch was created. This is its first message.
    Created {
        /// Its id.
        id: WatchId,
        /// The store's revision.
        revision: Revision,
    },
    /// A watch was not created. The stream stays open.
    Refused {
        /// Why: `WatchRangeEmpty`, `WatchIdTaken` or `WatchStartNegative`.
        error: Error,
        /// The store's revision.
        revision: Revision,
    },
    /// The events of one or more whole revisions, in order.
    Events {
        /// The watch.
        id: WatchId,
        /// The watch now has all its events up to this revision.
        revision: Revision,
        /// The events. Watches that get the same events share this list.
        events: Arc<[Arc<Event>]>,
    },
    /// All events up to this revision are delivered: for one watch, or with `id: None` for all watches of the stream.
    Progress {
        /// The watch.
        id: Option<WatchId>,
        /// The revision.
        revision: Revision,
    },
    /// A watch was cancelled.
    Canceled {
        /// The watch.
        id: WatchId,
        /// The store's revision.
        revision: Revision,
    },
    /// A watch ended because its next revision is compacted.
    Compacted {
        /// The watch.
        id: WatchId,
        /// The compacted revision: the lowest at which a new watch can start.
        compacted: Revision,
    },
    /// The keyspace ended; nothing follows.
    Ended,
}

impl WatchMessage {
    /// The number of events in the message.
    pub(crate) fn events(&self) -> u64 {
        if let WatchMessage::Events { events, .. } = self { events.len() as u64 } else { 0 }
    }

    /// The memory a message takes while it waits, in bytes.
    pub(crate) fn weight(&self) -> usize {
        if let WatchMessage::Events { events, .. } = self { weight(events) } else { MESSAGE_BYTES }
    }
}

/// The memory of a message without its events, in bytes.
const MESSAGE_BYTES: usize = 64;

/// The memory that a message with these events takes while it waits, in bytes.
fn weight(events: &[Arc<Event>]) -> usize {
    MESSAGE_BYTES + events.iter().map(|event| event.change.weight() + event.previous_weight()).sum::<usize>()
}
