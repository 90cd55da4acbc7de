//! Snapshots in progress and backups keep the sweep and flushes from dropping the versions that they need.
//!
//! A compaction still takes effect for all readers at once. Only the removal waits.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use crate::engine::shared::Published;
use crate::locks::lock;
use crate::model::types::Revision;

/// A pin that delays a compaction ends after this time without progress.
const PIN_IDLE_MAX: Duration = Duration::from_secs(30);

/// Keeps a revision stored. Dropping it releases the revision.
#[derive(Debug)]
pub(crate) struct RevisionPin {
    revision: Revision,
    last_step: Mutex<Duration>,
    /// Progress that is not dated yet.
    was_used: AtomicBool,
}

/// The pins that have not ended.
#[derive(Debug, Default)]
pub(super) struct RevisionPins(Vec<Weak<RevisionPin>>);

impl RevisionPins {
    pub(super) fn add(&mut self, revision: Revision, now: Duration) -> Arc<RevisionPin> {
        let pin = Arc::new(RevisionPin { revision, last_step: Mutex::new(now), was_used: AtomicBool::new(false) });
        self.0.retain(|known| known.strong_count() > 0);
        self.0.push(Arc::downgrade(&pin));
        pin
    }

    /// Records that the pin's owner has made progress. Returns false if the pin has been ended.
    pub(super) fn renew(&self, pin: &Arc<RevisionPin>, now: Duration) -> bool {
        pin.record_progress(now);
        self.0.iter().any(|known| known.as_ptr() == Arc::as_ptr(pin))
    }

    pub(super) fn lowest(&self) -> Option<Revision> {
        self.lowest_from(Revision(i64::MIN))
    }

    pub(super) fn lowest_from(&self, from: Revision) -> Option<Revision> {
        self.0.iter().filter_map(Weak::upgrade).map(|pin| pin.revision).filter(|pinned| *pinned >= from).min()
    }

    /// Ends the pins below `compacted` that have stalled, and all of them if space is scarce.
    pub(super) fn end_below(&mut self, compacted: Revision, space_is_scarce: bool, now: Duration) {
        let stays = |pin: Arc<RevisionPin>| {
            if pin.was_used.swap(false, Ordering::Relaxed) {
                pin.record_progress(now);
            }
            pin.revision >= compacted || (!space_is_scarce && now < *lock(&pin.last_step) + PIN_IDLE_MAX)
        };
        self.0.retain(|pin| pin.upgrade().is_some_and(stays));
    }
}

impl RevisionPin {
    pub(crate) fn revision(&self) -> Revision {
        self.revision
    }

    /// Keeps the pin from counting as stalled, without a lock or a clock. The next search for stalled pins dates it.
    pub(crate) fn record_use(&self) {
        self.was_used.store(true, Ordering::Relaxed);
    }

    fn record_progress(&self, now: Duration) {
        *lock(&self.last_step) = now;
    }
}

impl Published {
    /// Pins a past revision. It must be the compacted revision or later, or another pin must keep it stored.
    pub(crate) fn pin_at(&mut self, revision: Revision, now: Duration) -> Arc<RevisionPin> {
        self.retention.pin(revision, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_stays_while_it_is_used_and_ends_once_it_has_stalled() {
        let mut pins = RevisionPins::default();
        let pin = pins.add(Revision(1), Duration::ZERO);
        let mut stays_at = |seconds| {
            pins.end_below(Revision(2), false, Duration::from_secs(seconds));
            pins.lowest().is_some()
        };

        pin.record_use();
        assert_eq!([100, 129, 130].map(&mut stays_at), [true, true, false]);
    }
}
