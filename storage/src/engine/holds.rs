//! Snapshots in progress keep the sweep and flushes from dropping the versions that they need.
//!
//! A compaction still takes effect for all readers at once. Only the removal waits.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use crate::api::types::Revision;
use crate::engine::shared::Published;
use crate::locks::lock;

/// A snapshot that delays a compaction ends after this time without a step.
const HOLD_IDLE_MAX: Duration = Duration::from_secs(30);

/// Keeps a revision stored. Dropping it releases the revision.
#[derive(Debug)]
pub(crate) struct RevisionHold {
    revision: Revision,
    last_step: Mutex<Duration>,
}

impl Published {
    /// Holds the current revision. A flush or sweep that is under way drops nothing of it.
    pub(crate) fn hold(&mut self, now: Duration) -> Arc<RevisionHold> {
        let hold = Arc::new(RevisionHold { revision: self.revision, last_step: Mutex::new(now) });
        self.holds.push(Arc::downgrade(&hold));
        hold
    }

    /// Notes a step of the holder. False if the hold has ended.
    pub(crate) fn renew(&self, hold: &Arc<RevisionHold>, now: Duration) -> bool {
        *lock(&hold.last_step) = now;
        self.holds.iter().any(|known| known.as_ptr() == Arc::as_ptr(hold))
    }

    /// The revision up to which compacted versions may be dropped.
    pub(crate) fn droppable(&self) -> Revision {
        self.holds.iter().filter_map(Weak::upgrade).map(|hold| hold.revision).fold(self.compacted, Revision::min)
    }

    /// Ends the holds below the compacted revision that have stalled, and all of them if puts lack space.
    pub(crate) fn end_holds(&mut self, now: Duration) {
        let scarce = self.puts_lack_space();
        let stays = |hold: Arc<RevisionHold>| {
            hold.revision >= self.compacted || (!scarce && now < *lock(&hold.last_step) + HOLD_IDLE_MAX)
        };
        self.holds.retain(|hold| hold.upgrade().is_some_and(stays));
    }
}
