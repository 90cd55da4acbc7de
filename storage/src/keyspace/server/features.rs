//! Stores a feature in the database file before the WAL gets a command that needs it.
//!
//! An earlier release then refuses the directory by that name, also if it would first meet the command in the WAL.

use std::time::Duration;

use crate::db::Feature;
use crate::keyspace::handles::ServerHandle;
use crate::wal::LogVersion;

/// A stalled disk must not hold a command beyond its own timeout.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(5);

impl ServerHandle<'_> {
    /// True if `OnBehalf::commit_undo` may be used. That is so once all members know its command, and the database file
    /// announces it. The first call blocks for that commit; on a full disk the answer is false.
    pub fn prepare_undo_mark(self) -> bool {
        self.0.inner.shared.sequencer.knows(LogVersion::UNDO_MARKS) && self.announce(Feature::UndoMarks)
    }

    /// Blocks until the database file has the feature. Returns false if the disk is full or stalled, or the keyspace has ended.
    pub(super) fn announce(self, feature: Feature) -> bool {
        let shared = &self.0.inner.shared;
        shared.publish_db(|head| {
            head.features_asked = head.features_asked.with(feature, !head.sources.db.has_feature(feature));
        });

        let deadline = shared.clock.monotonic() + ANNOUNCEMENT_TIMEOUT;
        loop {
            let outcome = shared.wait_for_db_at_most(ANNOUNCEMENT_TIMEOUT, |head| {
                let is_announced = head.sources.db.has_feature(feature);
                let is_hopeless = shared.over().is_some() || head.disk.is_commit_blocked();
                if is_announced || is_hopeless { Some(is_announced) } else { None }
            });
            if outcome.is_some() || shared.clock.monotonic() >= deadline {
                return outcome.unwrap_or(false);
            }
        }
    }
}
