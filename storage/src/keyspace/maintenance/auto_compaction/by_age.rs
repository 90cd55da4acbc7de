//! Periodic compaction: compacts the revisions that are older than the retention.
//!
//! Each round asks `compaction::Retention` for the newest expired revision, and compacts there. Between rounds, it
//! reports when the sweep has finished that compaction.

use std::time::Duration;

use compaction::{Policy, Progress, Retention};

use crate::keyspace::Keyspace;
use crate::keyspace::maintenance::auto_compaction::settings::{UpkeepEvent, UpkeepSettings};
use crate::model::error::Error;
use crate::model::types::Revision;

/// The longest time that watches get to resume after a start. gRPC clients reconnect within two minutes.
const GRACE_MAX: Duration = Duration::from_secs(300);

pub(super) struct AgeCompactor {
    settings: UpkeepSettings,
    retention: Retention,
    progress: Progress,
    next_round: Duration,
    /// Until this time, a round only records the current revision, and compacts nothing.
    grace_end: Duration,
}

impl AgeCompactor {
    pub(super) fn new(settings: UpkeepSettings) -> AgeCompactor {
        let retention = Retention::new(settings.retention, Duration::ZERO);
        AgeCompactor {
            settings,
            retention,
            progress: Progress::default(),
            next_round: Duration::ZERO,
            grace_end: Duration::ZERO,
        }
    }

    /// Delays the first compaction, so that the watches that a restart has disconnected can resume.
    pub(super) fn after_grace(self, keyspace: &Keyspace) -> AgeCompactor {
        let grace = match self.settings.retention {
            Policy::Age(age) => age.min(GRACE_MAX),
            Policy::KeepAll | Policy::Revisions(_) => GRACE_MAX,
        };
        AgeCompactor { grace_end: keyspace.now() + grace, ..self }
    }

    /// Reports a finished sweep, or runs a round if one is due. Returns what happened, if anything.
    pub(super) fn poll_once(&mut self, keyspace: &Keyspace) -> Option<UpkeepEvent> {
        let round = self.retention.round()?;
        let now = keyspace.now();
        if self.progress.sweep(keyspace.status().swept, now) {
            return Some(UpkeepEvent::Swept(self.progress.clone()));
        }
        if now < self.next_round {
            return None;
        }

        self.next_round = now + round;
        match self.compact(keyspace) {
            Ok(true) => Some(UpkeepEvent::Compacted(self.progress.clone())),
            Ok(false) | Err(Error::Stopped) => None,
            Err(error) => {
                self.progress.fail(error.to_string());
                Some(UpkeepEvent::CompactionFailed(self.progress.clone(), error))
            }
        }
    }

    /// Runs one round. Returns true if it has compacted.
    fn compact(&mut self, keyspace: &Keyspace) -> Result<bool, Error> {
        let compacted = keyspace.status().compacted;
        let mut target = self.expired(keyspace)?;
        if self.settings.spares_watches {
            target = target.min(oldest_needed_by_watches(keyspace, compacted));
        }

        if target <= compacted.max(Revision::FIRST) || !self.may_compact(keyspace) {
            return Ok(false);
        }

        self.progress.propose(target, keyspace.now());
        keyspace.compact_within(target, self.settings.timeout)?;
        self.progress.accept(keyspace.now());
        Ok(true)
    }

    /// The newest revision that is older than the retention, or 0.
    fn expired(&mut self, keyspace: &Keyspace) -> Result<Revision, Error> {
        let dated = match self.settings.retention {
            Policy::Age(age) => keyspace.history().revision_at(keyspace.inner.shared.wall_clock.time_ago_ms(age))?,
            Policy::KeepAll | Policy::Revisions(_) => None,
        };

        // The revision is read before the clock, so that it never counts as older than it is.
        let current = keyspace.revision();
        Ok(self.retention.expired(keyspace.now(), current, dated))
    }

    /// In a cluster only the leader compacts. The other members still sample, so that a new leader knows the ages of
    /// revisions.
    fn may_compact(&self, keyspace: &Keyspace) -> bool {
        keyspace.replica().keeps_time() && keyspace.now() >= self.grace_end
    }
}

/// The highest revision at which a compaction cancels no open watch.
fn oldest_needed_by_watches(keyspace: &Keyspace, compacted: Revision) -> Revision {
    // A synced watch may still fall behind at any revision that the hub has not reached.
    let reached = keyspace.inner.hub.reached();
    keyspace.oldest_watched(compacted).map_or(reached, |watched| watched.min(reached))
}
