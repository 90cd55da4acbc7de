//! Decides after which frames the maintenance thread measures the volume, beside its own checks twice a second.

use std::time::Duration;

use crate::engine::shared::Shared;

/// The shortest time between two checks. One after each frame would cost a lone put 4 % of its CPU time.
const INTERVAL: Duration = Duration::from_millis(20);
/// Space is ample while so many bytes are left below the quota and the volume's limit.
const AMPLE_BYTES: u64 = 256 << 20;
/// With ample space, a check waits for so many new bytes. That bounds the puts that pass after another program has
/// filled the volume.
const UNSEEN_BYTES_MAX: u64 = 512 << 10;

/// The last check that the committer has asked for.
#[derive(Debug, Default)]
pub(crate) struct SpaceChecks {
    not_before: Duration,
    used_bytes: u64,
}

impl SpaceChecks {
    /// Call this after each frame.
    pub(crate) fn is_due(&mut self, shared: &Shared, now: Duration) -> bool {
        if now < self.not_before {
            return false;
        }

        let head = shared.published();
        let used_bytes = head.used_bytes();
        let is_ample = head.alarms.is_empty() && head.disk.limit().bytes.saturating_sub(used_bytes) >= AMPLE_BYTES;
        if is_ample && used_bytes.abs_diff(self.used_bytes) < UNSEEN_BYTES_MAX {
            return false;
        }

        *self = SpaceChecks { not_before: now + INTERVAL, used_bytes };
        true
    }
}
