//! A revision whose events are too large for memory, and which a watch therefore reads in chunks.

use std::collections::HashMap;
use std::sync::Arc;

use crate::engine::shared::{Shared, View};
use crate::engine::watch::catch_up::CatchUpReader;
use crate::engine::watch::events::EventCache;
use crate::engine::watch::mailbox::{Mailbox, Watch};
use crate::engine::watch::{Event, STEP_BYTES, WatchStream};
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair, WatchId};

/// Every change weighs more than this.
const CHANGE_BYTES_MIN: usize = 256;
/// The changes of one read. Few, because one previous version may fill a chunk.
const READ_CHANGES_MAX: usize = 64;

/// The events of one large revision for one watch; at least one. See [`WatchStream::catch_up_in_pieces`].
#[derive(Debug)]
pub struct LargeRevision {
    id: WatchId,
    mailbox: Arc<Mailbox>,
    events: u64,
    start: RevisionReader,
}

/// Reads the events of a [`LargeRevision`] in order.
#[derive(Clone, Debug)]
pub struct RevisionReader {
    shared: Arc<Shared>,
    watch: CatchUpReader,
    /// The oldest revision that the events are read from.
    needed: Revision,
    /// The revision pairs of the next change to read, and of the watch's last change.
    next: RevisionPair,
    last: RevisionPair,
}

/// The watches that have events at `revision`, in the order of their ids. Reads the changes in chunks.
pub(super) fn find(
    stream: &WatchStream,
    view: &View,
    revision: Revision,
    readers: &HashMap<WatchId, CatchUpReader>,
) -> Result<Vec<LargeRevision>, Error> {
    let begin = |id: WatchId, watch: &CatchUpReader, first: RevisionPair| {
        let has_previous = watch.spec.prev_kv && view.compacted < revision;
        let needed = Revision(revision.0 - i64::from(has_previous));
        let shared = Arc::clone(&stream.shared);
        let start = RevisionReader { shared, watch: watch.clone(), needed, next: first, last: first };
        LargeRevision { id, mailbox: Arc::clone(&stream.mailbox), events: 0, start }
    };

    let mut found = HashMap::new();
    let mut from = RevisionPair { main: revision, sub: 0 };
    loop {
        let changes = view.sources.changes_cut(from, revision, STEP_BYTES, STEP_BYTES)?;
        let Some(last) = changes.last() else { break };
        from = after(last);
        for change in &changes {
            for (id, watch) in readers.iter().filter(|(_, watch)| watch.takes(change)) {
                let large = found.entry(*id).or_insert_with(|| begin(*id, watch, change.at));
                large.start.last = change.at;
                large.events += 1;
            }
        }
    }

    let mut found: Vec<LargeRevision> = found.into_values().collect();
    found.sort_unstable_by_key(LargeRevision::id);
    Ok(found)
}

fn after(change: &Change) -> RevisionPair {
    RevisionPair { sub: change.at.sub + 1, ..change.at }
}

impl LargeRevision {
    /// The watch.
    pub fn id(&self) -> WatchId {
        self.id
    }

    /// The revision.
    pub fn revision(&self) -> Revision {
        self.start.last.main
    }

    /// False if the watch has ended, or has got this revision in another way.
    pub fn is_awaited(&self) -> bool {
        self.mailbox.lock().watches.get(&self.id).is_some_and(|watch| self.is_awaited_by(watch))
    }

    /// A reader at the first event. Every reader gives the same events.
    pub fn reader(&self) -> RevisionReader {
        self.start.clone()
    }

    /// Lets the watch go on behind this revision. Without this call it comes to the revision again.
    pub fn finish(self) {
        if let Some(watch) = self.mailbox.lock().watches.get_mut(&self.id).filter(|watch| self.is_awaited_by(watch)) {
            watch.next = self.revision().next();
            watch.mark_active();
            self.start.shared.meters.events_taken.add(self.events);
        }
    }

    fn is_awaited_by(&self, watch: &Watch) -> bool {
        watch.behind && watch.serial == self.start.watch.serial && watch.next <= self.revision()
    }
}

impl RevisionReader {
    /// True once the last event was read.
    pub fn is_done(&self) -> bool {
        self.next > self.last
    }

    /// The next events, of about 512 KiB. Only a reader that is done gives none. May block on the disk.
    ///
    /// Errors: `Compacted` if a compaction has passed the revision or its previous versions; `Corrupt`, `Io`.
    pub fn next_piece(&mut self) -> Result<Vec<Arc<Event>>, Error> {
        let view = self.shared.view();
        if view.compacted > self.needed {
            return Err(Error::Compacted { asked: self.needed.0, compacted: view.compacted.0 });
        }

        let mut events = Vec::new();
        let mut bytes = 0;
        while bytes < STEP_BYTES && !self.is_done() {
            for change in self.next_changes(&view)? {
                if bytes >= STEP_BYTES {
                    break;
                }
                self.next = after(&change);
                if self.watch.takes(&change) {
                    let event = EventCache::default().event(&change, self.watch.spec.prev_kv, &view)?;
                    bytes += change.weight() + event.previous_weight();
                    events.push(event);
                }
            }
        }
        Ok(events)
    }

    /// At least one change, and none behind the watch's last.
    fn next_changes(&self, view: &View) -> Result<Vec<Arc<Change>>, Error> {
        let left = usize::try_from(self.last.sub - self.next.sub + 1).unwrap_or(usize::MAX);
        let cut_bytes = left.min(READ_CHANGES_MAX) * CHANGE_BYTES_MIN;
        let changes = view.sources.changes_cut(self.next, self.last.main, cut_bytes, cut_bytes)?;
        if changes.is_empty() {
            let reason = format!("revision {} ends before its change {}", self.last.main.0, self.last.sub);
            return Err(Error::corrupt("the stored changes", reason));
        }
        Ok(changes)
    }
}
