//! The thread that compacts and defragments a keyspace without a server.

use std::sync::MutexGuard;
use std::time::Duration;

use crate::api::error::Error;
use crate::api::types::Revision;
use crate::keyspace::auto_compaction::defragmenter::Defragmenter;
use crate::keyspace::auto_compaction::space_guard::{SpaceGuard, SpaceVerdict};
use crate::keyspace::pending::block_on;
use crate::keyspace::{Keyspace, open};
use crate::locks::lock;

mod defragmenter;
pub(crate) mod early;
pub(crate) mod shrink;
pub(crate) mod space_guard;

/// The pause between two looks at the store.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);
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
            space: SpaceGuard::default(),
            defragmenter: Defragmenter::new(segment_bytes),
        };
        self.expect_compaction(true);

        // A program that runs only for a moment compacts too.
        let first = compactor.compact_by_age(self.inner.shared.clock.monotonic());
        compactor.note(first);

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

            let may_help = self.compact_for_space(shared.clock.monotonic());
            self.keyspace.expect_compaction(matches!(may_help, Ok(true) | Err(Error::TooManyRequests { .. })));
            self.note(may_help.map(drop));

            let is_done = self.defragmenter.look(&self.keyspace, shared.clock.monotonic());
            self.note(is_done.map(|is_done| self.stats().defragmentations += u64::from(is_done)));

            std::thread::park_timeout(LOOK_INTERVAL);
        }
    }

    fn compact_by_age(&mut self, now: Duration) -> Result<(), Error> {
        if now < self.next_round {
            return Ok(());
        }
        self.next_round = now + (self.retention / ROUNDS_PER_RETENTION).clamp(ROUND_MIN, ROUND_MAX);

        let age_ms = u64::try_from(self.retention.as_millis()).unwrap_or(u64::MAX);
        let Some(aged) = self.keyspace.history().revision_at(self.keyspace.wall_ms().saturating_sub(age_ms))? else {
            return Ok(());
        };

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
