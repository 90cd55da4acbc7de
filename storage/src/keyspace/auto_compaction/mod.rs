//! The thread that compacts and defragments a keyspace without a server.

use std::sync::MutexGuard;
use std::time::Duration;

use crate::api::error::Error;
use crate::api::types::Revision;
use crate::keyspace::auto_compaction::ages::RevisionAges;
use crate::keyspace::auto_compaction::defragmenter::Defragmenter;
use crate::keyspace::auto_compaction::space_guard::{SpaceGuard, SpaceVerdict};
use crate::keyspace::pending::block_on;
use crate::keyspace::{Keyspace, open};
use crate::locks::lock;

mod ages;
mod defragmenter;
pub(crate) mod early;
pub(crate) mod shrink;
pub(crate) mod space_guard;

/// The pause between two looks at the store.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
/// `open` waits for at most so many looks until a full store takes puts again.
const LOOKS_AT_OPEN_MAX: u32 = 25;
/// Compactions by age come ten times per retention, within bounds.
const ROUNDS_PER_RETENTION: u32 = 10;
const ROUND_MIN: Duration = Duration::from_secs(1);
const ROUND_MAX: Duration = Duration::from_secs(300);
/// A compaction may be parked behind a write that waits for it. After this time the write is refused.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The work of [automatic compaction](crate::KeyspaceBuilder::auto_compact) since the keyspace was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AutoCompactionStats {
    /// Compactions of revisions that were older than the retention.
    pub compactions: u64,
    /// Compactions of a nearly full store, regardless of the retention. A larger quota or volume avoids them.
    pub early_compactions: u64,
    /// Rewrites of the database file.
    pub defragmentations: u64,
    /// The error of the latest step that failed. Such a step is tried again later.
    pub last_error: Option<Error>,
}

struct AutoCompactor {
    keyspace: Keyspace,
    retention: Duration,
    /// When the next compaction by age is due.
    next_round: Duration,
    ages: RevisionAges,
    space: SpaceGuard,
    defragmenter: Defragmenter,
}

impl Keyspace {
    /// The work of [automatic compaction](crate::KeyspaceBuilder::auto_compact); all zero if it is off.
    pub fn auto_compaction_stats(&self) -> AutoCompactionStats {
        lock(&self.inner.auto_compaction).clone()
    }

    /// Errors: `Io` if the thread cannot start.
    pub(super) fn start_auto_compaction(&self, retention: Duration, segment_bytes: u64) -> Result<(), Error> {
        let mut compactor = AutoCompactor {
            keyspace: self.unowned(),
            retention,
            next_round: Duration::ZERO,
            ages: RevisionAges::default(),
            space: SpaceGuard::default(),
            defragmenter: Defragmenter::new(segment_bytes),
        };
        self.expect_compaction(true);

        // A program that runs only for a moment compacts too.
        let first = compactor.compact_by_age(self.inner.shared.clock.monotonic());
        compactor.note(first);
        compactor.free_a_full_store();

        let thread = open::spawn("compactor", &self.inner.shared, move || compactor.run(), |_| ())?;
        lock(&self.inner.held).compactor = Some(thread);
        Ok(())
    }
}

impl AutoCompactor {
    fn run(mut self) {
        let shared = self.keyspace.inner.shared.clone();
        while !shared.queue.is_ending() {
            let outcome = self.compact_by_age(shared.clock.monotonic());
            self.note(outcome);

            self.guard_space();

            let is_done = self.defragmenter.look(&self.keyspace, shared.clock.monotonic());
            self.note(is_done.map(|is_done| self.stats().defragmentations += u64::from(is_done)));

            std::thread::park_timeout(LOOK_INTERVAL);
        }
    }

    /// Puts do not wait while the alarm is raised, so the first put after `open` would be refused.
    fn free_a_full_store(&mut self) {
        for _ in 0..LOOKS_AT_OPEN_MAX {
            if !self.keyspace.space_use().writes_wait || !self.guard_space() {
                return;
            }
            std::thread::sleep(LOOK_INTERVAL);
        }
    }

    /// Takes one look at the space. Returns true if a compaction may still help a put that lacks some.
    fn guard_space(&mut self) -> bool {
        let outcome = self.compact_for_space(self.keyspace.inner.shared.clock.monotonic());
        let may_help = matches!(outcome, Ok(true) | Err(Error::TooManyRequests { .. }));

        self.keyspace.expect_compaction(may_help);
        self.note(outcome.map(drop));
        may_help
    }

    fn compact_by_age(&mut self, now: Duration) -> Result<(), Error> {
        if now < self.next_round {
            return Ok(());
        }
        self.next_round = now + (self.retention / ROUNDS_PER_RETENTION).clamp(ROUND_MIN, ROUND_MAX);

        let age_ms = u64::try_from(self.retention.as_millis()).unwrap_or(u64::MAX);
        let by_date = self.keyspace.history().revision_at(self.keyspace.wall_ms().saturating_sub(age_ms))?;
        // The revision is read before the clock, so that none counts as older than it is.
        let current = self.keyspace.revision();
        self.ages.sample(self.keyspace.inner.shared.clock.monotonic(), current);
        let Some(aged) = by_date.max(self.ages.newest_older_than(self.retention, now)) else { return Ok(()) };

        // A watch may fall behind at any revision that the hub has not reached. It also needs the previous values.
        let delivered = aged.min(self.keyspace.inner.hub.reached());
        let compacted = self.keyspace.status().compacted;
        let awaited = self.keyspace.oldest_awaited(compacted);
        let target = awaited.map_or(delivered, |awaited| delivered.min(Revision(awaited.0 - 1)));
        if target > compacted.max(Revision::FIRST) && self.compact(target)? {
            self.stats().compactions += 1;
        }
        Ok(())
    }

    /// Returns true if a put that lacks space should wait for this thread.
    fn compact_for_space(&mut self, now: Duration) -> Result<bool, Error> {
        match self.space.look(&self.keyspace, now)? {
            SpaceVerdict::Wait => Ok(true),
            SpaceVerdict::NoGain => Ok(false),
            SpaceVerdict::Compact(target) => {
                let is_done = self.compact(target)?;
                self.stats().early_compactions += u64::from(is_done);
                Ok(is_done)
            }
        }
    }

    /// Returns true once the revision is compacted, and false after the timeout.
    fn compact(&self, target: Revision) -> Result<bool, Error> {
        let deadline = self.keyspace.inner.timers.sleep(COMPACTION_TIMEOUT);
        match block_on(deadline.limit(self.keyspace.compact(target.0))) {
            // The program was first.
            Err(Error::Compacted { .. }) => Ok(true),
            outcome => outcome.map(|reply| reply.is_some()),
        }
    }

    fn note(&self, outcome: Result<(), Error>) {
        if let Some(error) = outcome.err().filter(|error| *error != Error::Stopped) {
            self.stats().last_error = Some(error);
        }
    }

    fn stats(&self) -> MutexGuard<'_, AutoCompactionStats> {
        lock(&self.keyspace.inner.auto_compaction)
    }
}
