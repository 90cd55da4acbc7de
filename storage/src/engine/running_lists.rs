//! The revisions at which clients have lately read a page of a list, so that an early compaction can spare them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::types::Revision;

/// A list has ended if its client reads no page for this time.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// Beyond this number the newest revisions are forgotten, which a compaction reaches last.
const REVISIONS_MAX: usize = 256;

/// The time of the last read of each revision, on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct RunningLists(BTreeMap<Revision, Duration>);

impl RunningLists {
    pub(super) fn record(&mut self, revision: Revision, now: Duration) {
        self.0.insert(revision, now);
        if self.0.len() > REVISIONS_MAX {
            self.0.retain(|_, read| now < *read + IDLE_MAX);
        }
        if self.0.len() > REVISIONS_MAX {
            self.0.pop_last();
        }
    }

    /// The lowest revision from `from` on of a list that still runs.
    pub(crate) fn oldest(&self, from: Revision, now: Duration) -> Option<Revision> {
        self.0.range(from..).find(|(_, read)| now < **read + IDLE_MAX).map(|(revision, _)| *revision)
    }
}
