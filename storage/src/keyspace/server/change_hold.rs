//! Lets a backup read every change, even if a compaction passes the change first.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::engine::pins::RevisionPin;
use crate::keyspace::Keyspace;
use crate::keyspace::handles::ServerHandle;
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::types::{LeaseId, Revision};

/// The estimated bytes that a stored change takes beside its key and value.
const CHANGE_OVERHEAD_BYTES: u64 = 64;
/// The marks that are read in one step.
const STEP_MARKS: usize = 1024;

/// Keeps the changes from a revision on stored, whatever is compacted, skipped or forgotten meanwhile.
///
/// Once a compaction has passed the pin, the pin ends if puts lack space, or if no method was called for 30 seconds.
/// Its methods then fail with `Compacted`.
#[derive(Debug)]
pub struct ChangeHold {
    keyspace: Keyspace,
    pin: Arc<RevisionPin>,
}

impl ServerHandle<'_> {
    /// Pins the changes from the compacted revision on.
    pub fn hold_changes(self) -> ChangeHold {
        let shared = &self.0.inner.shared;
        let now = shared.clock.monotonic();
        let mut head = shared.published();
        let lowest = head.compacted.max(Revision::FIRST);
        ChangeHold { keyspace: self.0.clone(), pin: head.pin_at(lowest, now) }
    }

    /// The TTL of every lease, in seconds.
    pub fn lease_ttls(self) -> BTreeMap<LeaseId, i64> {
        let shared = &self.0.inner.shared;
        shared.lease_clock.all(shared.clock.monotonic()).into_iter().map(|lease| (lease.id, lease.ttl)).collect()
    }

    /// The TTLs of the leases that have ended since the last call; of the latest 4,096 at most.
    pub fn take_ended_lease_ttls(self) -> BTreeMap<LeaseId, i64> {
        self.0.inner.shared.lease_clock.take_gone().into_iter().rev().collect()
    }

    /// The estimated bytes by which puts have grown the stored data since the keyspace was opened.
    pub fn written_bytes(self) -> u64 {
        let meters = &self.0.inner.shared.meters;
        meters.put_bytes.get() + meters.puts.get() * CHANGE_OVERHEAD_BYTES
    }
}

impl ChangeHold {
    /// The lowest revision whose changes are all stored.
    pub fn revision(&self) -> Revision {
        self.pin.revision()
    }

    /// Keeps the pin from ending for idleness. Returns true if it delays a compaction. Errors: `Compacted`.
    pub fn renew(&self) -> Result<bool, Error> {
        let shared = &self.keyspace.inner.shared;
        let now = shared.clock.monotonic();
        let head = shared.published();
        if head.renew(&self.pin, now) { Ok(self.revision() < head.compacted) } else { Err(self.ended(head.compacted)) }
    }

    /// Releases the changes below a revision. The pin never moves back. Errors: `Compacted`.
    pub fn advance(&mut self, to: Revision) -> Result<(), Error> {
        let shared = &self.keyspace.inner.shared;
        let now = shared.clock.monotonic();
        let mut head = shared.published();
        if !head.renew(&self.pin, now) {
            return Err(self.ended(head.compacted));
        }
        self.pin = head.pin_at(to.max(self.pin.revision()), now);
        Ok(())
    }

    /// As `stored_changes`, but no change is missing. Errors: `Compacted`, also if `from` lies below the
    /// pin; `Io`, `Corrupt`.
    pub fn changes(&self, from: Revision, upto: Revision, max_bytes: usize) -> Result<Vec<Arc<Change>>, Error> {
        if from < self.revision() {
            return Err(Error::Compacted { asked: from.0, compacted: self.revision().0 });
        }
        let view = self.keyspace.inner.shared.view();
        // A pin that still lasts has lasted while the view was taken.
        self.renew()?;
        view.sources.changes(from, upto, max_bytes)
    }

    /// The marks that date the revisions from `from` to `upto`, oldest first: the time in milliseconds since 1970, and
    /// the revision that was reached then. The first marks may be of earlier revisions. Errors: `Io`, `Corrupt`.
    pub fn marks(&self, from: Revision, upto: Revision) -> Result<Vec<(u64, Revision)>, Error> {
        let sources = self.keyspace.inner.shared.view().sources;
        let mut behind = sources.last_mark_upto(from)?.and_then(|time_ms| time_ms.checked_sub(1));
        // The revisions of an undated stretch may have left before they lost their times.
        let previous_ms = sources.last_mark_upto(Revision(from.0 - 1))?.unwrap_or(0);
        let earlier = sources.undated_from(previous_ms.saturating_sub(1))?;
        if let Some((begin_ms, _)) = earlier.or(sources.undated_from(behind.unwrap_or(0))?) {
            behind = begin_ms.checked_sub(1);
        }

        let mut marks = Vec::new();
        loop {
            let step = sources.marks(behind, STEP_MARKS)?;
            let before = marks.len();
            marks.extend(step.into_iter().take_while(|(_, revision)| *revision <= upto));
            if marks.len() - before < STEP_MARKS {
                return Ok(marks);
            }
            behind = marks.last().map(|(time_ms, _)| *time_ms);
        }
    }

    fn ended(&self, compacted: Revision) -> Error {
        Error::Compacted { asked: self.revision().0, compacted: compacted.0 }
    }
}
