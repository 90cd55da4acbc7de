//! A frame whose deletions do not fit beside the changes in memory waits until those are flushed and freed.

use std::sync::Weak;
use std::time::Duration;

use crate::engine::commit::planner::{Action, Awaited, FrameOrigin, Store, StoreState, Wait};
use crate::memtable::Memtable;

/// The pause between two checks of a flush, and of the memory that it frees.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The most pauses for the readers of a flushed memtable. A reply that nobody awaits keeps its memtable in memory for
/// ever.
const READER_POLLS_MAX: usize = 200;

/// The wait of one frame.
#[derive(Debug)]
pub(super) struct DeletionWait {
    bytes: usize,
    origin: FrameOrigin,
    /// The last memtable whose flush was awaited.
    memtable: Weak<Memtable>,
    reader_polls: usize,
}

impl DeletionWait {
    pub(super) fn new(bytes: usize, origin: FrameOrigin) -> DeletionWait {
        DeletionWait { bytes, origin, memtable: Weak::new(), reader_polls: 0 }
    }

    /// The next action; `None` if the deletions fit now, or if the flush finds no space.
    pub(super) fn next(&mut self, store: &impl Store, state: &StoreState) -> Option<Action> {
        if store.has_space_for_deletions(self.bytes, self.origin) {
            self.reader_polls += 1;
            if self.memtable.strong_count() == 0 || self.reader_polls > READER_POLLS_MAX {
                return None;
            }
        } else {
            let Some(frozen) = &state.frozen else { return Some(Action::Flush) };
            if state.is_flush_stuck() {
                return None;
            }
            self.memtable = Weak::clone(frozen);
        }

        Some(Action::Wait(Wait { awaited: Awaited::DeletionSpace(self.origin), timeout: Some(POLL_INTERVAL) }))
    }
}
