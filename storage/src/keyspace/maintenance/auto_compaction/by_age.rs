//! Periodic compaction: compacts the revisions that are older than the retention.
//!
//! Each round asks a `CompactionSchedule` for the newest expired revision, and compacts there. Between rounds, it
//! reports when the sweep has finished that compaction.

use std::ops::Bound;
use std::time::Duration;

use compaction::{CompactionSchedule, Policy, Progress};

use crate::keyspace::Keyspace;
use crate::keyspace::kept_history::history_view::HistoryView;
use crate::keyspace::maintenance::auto_compaction::settings::{UpkeepEvent, UpkeepSettings};
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};
use crate::mvcc::apply::command::BUMP_UNIT;

/// The longest time that watches get to resume after a start. gRPC clients reconnect within two minutes.
const GRACE_MAX: Duration = Duration::from_secs(300);

pub(super) struct AgeCompactor {
    settings: UpkeepSettings,
    retention: CompactionSchedule,
    progress: Progress,
    next_round: Duration,
    /// Until this time, a round only records the current revision, and compacts nothing.
    grace_end: Duration,
}

impl AgeCompactor {
    pub(super) fn new(settings: UpkeepSettings) -> AgeCompactor {
        let retention = CompactionSchedule::new(settings.retention, Duration::ZERO);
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
            Policy::Revisions(keep) => return written_before(&keyspace.server().uneven_history(), keep),
            Policy::KeepAll => None,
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

/// The revision that has `count` written revisions above it, or 0. The revisions that a bump has skipped do not count.
///
/// A bump ends at a multiple of `BUMP_UNIT`, so only those revisions need a look. A recovery skips revisions too, but
/// compacts them.
fn written_before(view: &HistoryView, count: i64) -> Result<Revision, Error> {
    let mut top = view.current().0;
    let mut left = count;
    loop {
        let boundary = top - top % BUMP_UNIT;
        if top - boundary > left {
            return Ok(Revision(top - left));
        }
        left -= top - boundary;

        let upto_boundary = (Bound::Unbounded, Bound::Included(RevisionPair::last_of(Revision(boundary))));
        let Some(last) = view.changes_in_order(upto_boundary, true, 1, &mut |_, _| {})? else { return Ok(Revision(0)) };
        if left == 0 {
            return Ok(last.main);
        }
        top = last.main.0 - 1;
        left -= 1;
    }
}

/// The highest revision at which a compaction cancels no open watch.
fn oldest_needed_by_watches(keyspace: &Keyspace, compacted: Revision) -> Revision {
    // A synced watch may still fall behind at any revision that the hub has not reached.
    let reached = keyspace.inner.hub.reached();
    keyspace.oldest_watched(compacted).map_or(reached, |watched| watched.min(reached))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::leases::done;
    use crate::model::request::Put;
    use crate::mvcc::apply::command::Command;

    #[test]
    fn a_retention_by_number_counts_only_written_revisions() {
        let dir = tempfile::tempdir().expect("a directory");
        let keyspace = Keyspace::builder(dir.path()).open().expect("it opens");
        let mut written = Vec::new();

        // Bumps follow each other, are followed by writes, and end the history.
        for (writes, units) in [(3, 1), (0, 5), (2, 6), (4, 700_000)] {
            for _ in 0..writes {
                keyspace.put(Put::new("a", "1").expect("a key")).wait().expect("it is written");
                written.push(keyspace.revision());
            }
            keyspace.send(Command::Bump(units * BUMP_UNIT), done).wait().expect("it is raised");
            if units == 5 {
                keyspace.flush().expect("it is flushed");
            }

            for (count, expected) in (1..).zip(written.iter().rev().skip(1).chain(&[Revision::FIRST, Revision(0)])) {
                assert_eq!(written_before(&keyspace.history(), count), Ok(*expected), "{count} of {written:?}");
            }
        }
    }
}
