//! The unsynced watches of a stream, copied for one step of the catch-up, which reads without a lock.

use crate::engine::watch::WatchSpec;
use crate::engine::watch::registry::WatcherRegistry;
use crate::model::change_selection::{Candidate, Choice};
use crate::model::types::{Revision, WatchId};

/// An unsynced watch as a step has found it.
#[derive(Clone, Debug)]
pub(super) struct CatchUpReader {
    pub(super) id: WatchId,
    pub(super) serial: u64,
    pub(super) next: Revision,
    pub(super) spec: WatchSpec,
    /// False if the step must leave this watch as it is.
    pub(super) takes_part: bool,
}

impl CatchUpReader {
    /// True if a change within the watch's range is an event for it.
    pub(super) fn takes(&self, change: Candidate<'_>) -> bool {
        self.takes_part && change.at.main >= self.next && self.spec.passes(change.is_tombstone)
    }

    /// What to load of a change that the watch takes.
    pub(super) fn choice(&self, change: Candidate<'_>, compacted: Revision) -> Choice {
        if self.spec.prev_kv && change.at.main > compacted { Choice::LoadWithPrevious } else { Choice::Load }
    }
}

/// The watches of a step, in the order of their ids.
#[derive(Debug)]
pub(super) struct Readers {
    pub(super) all: Vec<CatchUpReader>,
    /// Finds the indexes into `all` for a key.
    registry: WatcherRegistry<usize>,
}

impl Readers {
    /// Takes over the registry of the `last` step if that had the same watches, as most steps do.
    pub(super) fn new(all: Vec<CatchUpReader>, last: Option<Readers>) -> Readers {
        let serial = |reader: &CatchUpReader| reader.serial;
        if let Some(last) = last
            && last.all.iter().map(serial).eq(all.iter().map(serial))
        {
            return Readers { all, registry: last.registry };
        }

        let mut registry = WatcherRegistry::new();
        all.iter().enumerate().for_each(|(index, reader)| registry.add(&reader.spec.range, index));
        Readers { all, registry }
    }

    /// Calls `visit` with each watch for which the change is an event.
    pub(super) fn each_taking<'a>(&'a self, change: Candidate<'_>, mut visit: impl FnMut(usize, &'a CatchUpReader)) {
        self.registry.matching(change.key, &mut |indexes| {
            for index in indexes.iter() {
                visited!(1);
                if let Some(reader) = self.all.get(*index)
                    && reader.takes(change)
                {
                    visit(*index, reader);
                }
            }
        });
    }
}
