//! Drops the plaintext that a compaction has left in this member's kept history.
//!
//! The member that gets a compaction searches only its own history. That may begin later than this member's, and a
//! member of 0.8.0 does not search at all. So after each compaction, every member searches for itself too.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::keyspace::Keyspace;
use crate::keyspace::maintenance::auto_compaction::settings::UpkeepEvent;
use crate::model::error::Error;
use crate::model::permit::ReadPermit;
use crate::model::types::Revision;

/// The steps of the search in one poll. The first search reads all kept history, and the other tasks must not wait.
const POLL_STEPS: usize = 16;
/// The search waits until the compacted revision has stood still for this long. A plan's commands may lie in several
/// frames, and a `Forget` that follows them would drop more history than theirs.
const SETTLE_TIME: Duration = Duration::from_millis(500);

pub(super) struct PlaintextRemover {
    /// The compacted revision at the last search, or at the open.
    searched: Revision,
    /// The compacted revision at the last poll, and when it was first seen.
    seen: (Revision, Duration),
    timeout: Duration,
}

impl PlaintextRemover {
    pub(super) fn new(keyspace: &Keyspace, timeout: Duration) -> PlaintextRemover {
        let searched = keyspace.inner.compacted_at_open;
        PlaintextRemover { searched, seen: (searched, Duration::ZERO), timeout }
    }

    /// Goes on with the search if there was a compaction, and drops what it has found. Reports only a failure: the
    /// plan itself records what it drops.
    pub(super) fn poll_once(&mut self, keyspace: &Keyspace) -> Option<UpkeepEvent> {
        let compacted = keyspace.inner.shared.published().compacted;
        let now = keyspace.pause_time();
        if compacted != self.seen.0 {
            self.seen = (compacted, now);
        }
        if compacted == self.searched || now < self.seen.1 + SETTLE_TIME {
            return None;
        }

        let plan = keyspace.plan_plaintext_removal(&StepLimit::default());
        match plan.and_then(|plan| keyspace.run_within(plan, self.timeout)) {
            Err(Error::Stopped) => None,
            outcome => {
                self.searched = compacted;
                outcome.err().map(UpkeepEvent::PlaintextRemovalFailed)
            }
        }
    }
}

/// Interrupts a search with `Stopped` after `POLL_STEPS` steps.
#[derive(Default)]
struct StepLimit {
    steps: AtomicUsize,
}

impl ReadPermit for StepLimit {
    fn go_on(&self, _: usize) -> Result<(), Error> {
        if self.steps.fetch_add(1, Ordering::Relaxed) < POLL_STEPS { Ok(()) } else { Err(Error::Stopped) }
    }
}
