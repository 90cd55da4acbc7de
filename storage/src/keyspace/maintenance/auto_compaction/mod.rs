//! The thread that compacts and defragments a keyspace automatically, for the library and the server alike.
//!
//! It polls three tasks in a loop. The crate `compaction` has their rules. They compact and defragment
//! as a client could.
//!
//! | file | task |
//! |---|---|
//! | `by_age.rs` | compacts the revisions that are older than the retention |
//! | `for_space.rs` | compacts earlier than that if the store is full |
//! | `defragmenter.rs` | defragments the database file if much of it is free |

use std::time::Duration;

use compaction::Policy;

use crate::keyspace::Keyspace;
use crate::keyspace::handles::MaintenanceHandle;
use crate::keyspace::lifecycle::open;
use crate::keyspace::maintenance::auto_compaction::by_age::AgeCompactor;
use crate::keyspace::maintenance::auto_compaction::defragmenter::Defragmenter;
use crate::keyspace::maintenance::auto_compaction::for_space::SpaceCompactor;
use crate::keyspace::maintenance::auto_compaction::settings::{EarlyCompaction, UpkeepEvent, UpkeepSettings};
use crate::keyspace::pending::{Pending, block_on};
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::permit::ToTheEnd;
use crate::model::types::Revision;

mod by_age;
mod defragmenter;
mod for_space;
pub(crate) mod settings;

/// The pause between two polls.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The pause while the store is nearly full. A put may then have to wait for the next poll.
const POLL_INTERVAL_NEAR_LIMIT: Duration = Duration::from_millis(25);
/// The library's timeout for one compaction. A server passes its own `UpkeepSettings`.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the library checks whether to defragment.
const DEFRAGMENT_INTERVAL: Duration = Duration::from_secs(10);

impl Keyspace {
    /// Spawns the thread. It runs until the keyspace ends, and passes what each task has done to `report`.
    fn spawn_upkeep(
        &self,
        settings: UpkeepSettings,
        mut by_age: AgeCompactor,
        report: impl Fn(UpkeepEvent) + Send + 'static,
    ) -> Result<(), Error> {
        let keyspace = self.unowned();
        let mut for_space = SpaceCompactor::new(settings);
        let mut defragmenter = Defragmenter::new(settings, self.now());
        let run = move || {
            while !keyspace.inner.shared.queue.is_ending() {
                let events =
                    [by_age.poll_once(&keyspace), for_space.poll_once(&keyspace), defragmenter.poll_once(&keyspace)];
                events.into_iter().flatten().for_each(&report);

                let pause = keyspace.poll_interval().min(settings.defragment_interval.unwrap_or(POLL_INTERVAL));
                std::thread::park_timeout(pause);
            }
        };

        self.maintenance().expect_compaction(settings.early != EarlyCompaction::Never);
        let thread = open::spawn("compactor", &self.inner.shared, run, |_| ())?;
        let earlier = lock(&self.inner.resources).compactor.replace(thread);
        assert!(earlier.is_none(), "a keyspace has one upkeep thread");
        Ok(())
    }

    /// The work of [automatic compaction](crate::KeyspaceBuilder::auto_compact); all zero if it is off.
    pub fn auto_compaction_stats(&self) -> AutoCompactionStats {
        lock(&self.inner.auto_compaction).clone()
    }

    /// Starts the thread with the library's settings. Errors: `Io` if it cannot start.
    pub(crate) fn start_auto_compaction(&self, retention: Duration, segment_bytes: u64) -> Result<(), Error> {
        let settings = UpkeepSettings {
            retention: Policy::Age(retention),
            spares_watches: true,
            early: EarlyCompaction::Always,
            timeout: COMPACTION_TIMEOUT,
            defragment_interval: Some(DEFRAGMENT_INTERVAL),
            segment_bytes,
        };
        let keyspace = self.unowned();
        let report = move |event| lock(&keyspace.inner.auto_compaction).count(event);

        // The first round runs before the open returns, so that a short-lived program compacts too.
        let mut by_age = AgeCompactor::new(settings);
        if let Some(event) = by_age.poll_once(self) {
            report(event);
        }
        self.spawn_upkeep(settings, by_age, report)
    }

    fn poll_interval(&self) -> Duration {
        // `u64::MAX` means that this thread has not yet counted what an early compaction would free.
        let may_be_awaited = self.inner.shared.published().retention.compactable == u64::MAX;
        if may_be_awaited && compaction::is_near_limit(&self.maintenance().space_use()) {
            POLL_INTERVAL_NEAR_LIMIT
        } else {
            POLL_INTERVAL
        }
    }

    fn now(&self) -> Duration {
        self.inner.shared.clock.monotonic()
    }

    /// Like `now`, for the pauses that a put waits for. It advances under a fixed clock too.
    fn pause_time(&self) -> Duration {
        self.inner.pause_clock.monotonic()
    }

    /// The oldest revision that an unsynced watch still needs, among those whose next revision is at least `from`. It
    /// is the revision before the watch's next event, which has the previous values.
    fn oldest_watched(&self, from: Revision) -> Option<Revision> {
        self.maintenance().oldest_awaited(from).map(|awaited| Revision(awaited.0 - 1))
    }

    /// Compacts at `target`, and waits for the outcome. It is no error if a client has compacted that far already.
    /// Errors: `OutcomeUnknown` after the timeout; the others of `compact`.
    fn compact_within(&self, target: Revision, timeout: Duration) -> Result<(), Error> {
        let prelude = self.server().prepare_compaction(target, &ToTheEnd)?.of_automatic(target);
        let deadline = self.inner.timers.sleep(timeout);
        match block_on(deadline.limit(Pending::new(prelude.compact(self.unowned(), None, target)))) {
            Ok(Some(_)) | Err(Error::Compacted { .. }) => Ok(()),
            Ok(None) => Err(Error::OutcomeUnknown),
            Err(error) => Err(error),
        }
    }
}

impl MaintenanceHandle<'_> {
    /// Starts the thread with a server's settings. It ends with the keyspace. `report` must not block. Errors: `Io` if
    /// the thread cannot start.
    ///
    /// # Panics
    ///
    /// If the keyspace has that thread already.
    pub fn start_upkeep(
        self,
        settings: UpkeepSettings,
        report: impl Fn(UpkeepEvent) + Send + 'static,
    ) -> Result<(), Error> {
        self.0.spawn_upkeep(settings, AgeCompactor::new(settings).after_grace(self.0), report)
    }
}

/// The work of [automatic compaction](crate::KeyspaceBuilder::auto_compact) since the keyspace was opened.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AutoCompactionStats {
    /// Compactions of revisions that were older than the retention.
    pub compactions: u64,
    /// Compactions of a full store, regardless of the retention. A larger quota or volume avoids them.
    pub early_compactions: u64,
    /// Defragmentations of the database file.
    pub defragmentations: u64,
    /// The error of the latest compaction or defragmentation that failed. It is tried again later.
    pub last_error: Option<Error>,
}

impl AutoCompactionStats {
    fn count(&mut self, event: UpkeepEvent) {
        match event {
            UpkeepEvent::Compacted(_) => self.compactions += 1,
            UpkeepEvent::CompactedEarly { .. } => self.early_compactions += 1,
            UpkeepEvent::Defragmented(Ok(_), _) | UpkeepEvent::DefragmentedEarly(..) => self.defragmentations += 1,
            UpkeepEvent::Swept(_) | UpkeepEvent::Defragmenting(..) => {}
            UpkeepEvent::Defragmented(Err(Error::Stopped), _) => {}
            UpkeepEvent::CompactionFailed(_, error)
            | UpkeepEvent::EarlyCompactionFailed(error)
            | UpkeepEvent::Defragmented(Err(error), _) => self.last_error = Some(error),
        }
    }
}
