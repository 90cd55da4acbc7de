//! A revision whose events are too large for memory, and which a watch therefore reads in chunks.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::engine::shared::{Shared, View};
use crate::engine::watch::events::EventCache;
use crate::engine::watch::mailbox::{Mailbox, Watch};
use crate::engine::watch::readers::{CatchUpReader, Readers};
use crate::engine::watch::{Event, STEP_BYTES, WatchStream};
use crate::model::change_selection::{Choice, LoadedChange};
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair, WatchId};

/// The size of one read. It is small, because one previous version may fill a chunk.
const READ_BYTES: usize = 16 << 10;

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

/// Takes the watches that have events at `revision` out of the step. Returns that revision for each of them, in the
/// order of their ids. Loads no value.
pub(super) fn take_out(
    stream: &WatchStream,
    view: &View,
    revision: Revision,
    readers: &mut Readers,
) -> Result<Vec<LargeRevision>, Error> {
    let begin = |watch: &CatchUpReader, first: RevisionPair| {
        let has_previous = watch.spec.prev_kv && view.compacted < revision;
        let needed = Revision(revision.0 - i64::from(has_previous));
        let shared = Arc::clone(&stream.shared);
        let start = RevisionReader { shared, watch: watch.clone(), needed, next: first, last: first };
        LargeRevision { id: watch.id, mailbox: Arc::clone(&stream.mailbox), events: 0, start }
    };

    let mut found = BTreeMap::new();
    view.sources.select_changes(RevisionPair { main: revision, sub: 0 }, revision, &mut |change| {
        readers.each_taking(change, |index, watch| {
            let large = found.entry(index).or_insert_with(|| begin(watch, change.at));
            large.start.last = change.at;
            large.events += 1;
        });
        Choice::Skip
    })?;

    for (index, reader) in readers.all.iter_mut().enumerate() {
        reader.takes_part &= !found.contains_key(&index);
    }
    Ok(found.into_values().collect())
}

fn after(at: RevisionPair) -> RevisionPair {
    RevisionPair { sub: at.sub + 1, ..at }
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
            let (changes, last_read) = self.next_changes(&view)?;
            for loaded in changes {
                let change = &loaded.change;
                if bytes >= STEP_BYTES {
                    self.next = change.at;
                    return Ok(events);
                }
                let event = EventCache::of(&loaded).event(change, self.watch.spec.prev_kv, &view)?;
                bytes += change.weight() + event.previous_weight();
                events.push(event);
            }
            self.next = after(last_read);
        }
        Ok(events)
    }

    /// The watch's next changes, and the revision pair up to which they were read.
    fn next_changes(&self, view: &View) -> Result<(Vec<LoadedChange>, RevisionPair), Error> {
        let mut bytes = 0;
        let mut last_read = None;
        let changes = view.sources.select_changes(self.next, self.last.main, &mut |change| {
            if bytes >= READ_BYTES || change.at > self.last {
                return Choice::Stop;
            }
            last_read = Some(change.at);
            if !self.watch.spec.range.contains(change.key) || !self.watch.takes(change) {
                return Choice::Skip;
            }
            bytes += change.weight;
            self.watch.choice(change, view.compacted)
        })?;

        let Some(last_read) = last_read else {
            let reason = format!("revision {} ends before its change {}", self.last.main.0, self.last.sub);
            return Err(Error::corrupt("the stored changes", reason));
        };
        Ok((changes, last_read))
    }
}
