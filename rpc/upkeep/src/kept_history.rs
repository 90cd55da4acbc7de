//! Logs that kept history is why a compaction or a defragmentation has left the size as it was.

use std::time::{Duration, Instant};

use storage::{Revision, SpaceUse};
use text::size;
use tracing::info;

/// Kept history is counted after the flush and the sweep that follow a compaction. They have this long.
const COUNT_TIME: Duration = Duration::from_secs(60);
/// An apiserver compacts every five minutes, and expects no smaller store.
const COMPACTION_PAUSE: Duration = Duration::from_secs(3600);
/// Kept history is logged from this share of the bytes in use on, and from this size.
const SHARE: u64 = 20;
const BYTES_MIN: u64 = 64 << 10;

/// Decides when the line is due: after each requested defragmentation, and after a compaction once an hour.
pub(crate) struct KeptHistoryNotice {
    retention: Duration,
    compacted: Revision,
    /// Somebody may expect a smaller store until then.
    due_until: Option<Instant>,
    logged_at: Option<Instant>,
}

impl KeptHistoryNotice {
    pub(crate) fn new(retention: Duration, compacted: Revision) -> KeptHistoryNotice {
        KeptHistoryNotice { retention, compacted, due_until: None, logged_at: None }
    }

    pub(crate) fn record_defragmentation(&mut self, now: Instant) {
        self.due_until = Some(now + COUNT_TIME);
    }

    /// Logs the line if it is due.
    pub(crate) fn log_if_due(&mut self, compacted: Revision, space: &SpaceUse, now: Instant) {
        if self.is_due(compacted, space, now) {
            let [kept, used] = [space.history_bytes, space.used_bytes].map(size::text);
            info!(
                "kept history takes {kept} of the {used} in use, and no defragmentation frees it: it stays \
                 for --history-retention={}, unless puts need the space; `sternpost forget --prefix PREFIX` erases it now",
                text::duration::flag_value(self.retention)
            );
        }
    }

    fn is_due(&mut self, compacted: Revision, space: &SpaceUse, now: Instant) -> bool {
        if compacted > self.compacted && self.logged_at.is_none_or(|at| now >= at + COMPACTION_PAUSE) {
            self.due_until = Some(now + COUNT_TIME);
        }
        self.compacted = compacted;

        let is_large = space.history_bytes >= BYTES_MIN.max(space.used_bytes / SHARE);
        if !is_large || self.due_until.is_none_or(|until| now > until) {
            return false;
        }
        self.due_until = None;
        self.logged_at = Some(now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_follows_each_defragmentation_and_a_compaction_once_an_hour() {
        let start = Instant::now();
        let mut notice = KeptHistoryNotice::new(Duration::ZERO, Revision(5));
        let is_due = |notice: &mut KeptHistoryNotice, second, compacted, history_mib: u64| {
            let mut space = SpaceUse::default();
            space.used_bytes = 100 << 20;
            space.history_bytes = history_mib << 20;
            notice.is_due(Revision(compacted), &space, start + Duration::from_secs(second))
        };

        assert!(!is_due(&mut notice, 0, 5, 90), "nobody has compacted");
        assert!(!is_due(&mut notice, 1, 9, 1), "the count lags");
        assert!(is_due(&mut notice, 2, 9, 90));
        assert!(!is_due(&mut notice, 300, 20, 90));

        notice.record_defragmentation(start + Duration::from_secs(301));
        assert!(is_due(&mut notice, 301, 20, 90));
        assert!(!is_due(&mut notice, 302, 20, 90));

        assert!(!is_due(&mut notice, 4000, 30, 1));
        assert!(!is_due(&mut notice, 4100, 30, 90), "that compaction is long ago");
        assert!(is_due(&mut notice, 4300, 40, 90));
    }
}
