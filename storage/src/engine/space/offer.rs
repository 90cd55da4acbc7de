//! Space that the server can free on the volume, as the last step before a put is refused.
//!
//! While an offer holds, a put that the volume would refuse waits. The server sees that, deletes its files, and withdraws
//! the offer. The withdrawal counts from the next measurement on, so no put is refused by the figures from before.

use crate::engine::shared::{Published, Shared};
use crate::engine::space::Admission;

impl Published {
    /// True if a put that is refused for lack of space is to wait instead.
    pub(super) fn has_space_offer(&self) -> bool {
        let disk = &self.disk;
        (disk.waits().is_offer_open || self.has_unmeasured_space())
            && (disk.is_commit_blocked() || disk.limit().by_volume)
    }

    /// True from a withdrawal until the next measurement. A flush that has lacked space is tried again first.
    pub(crate) fn has_unmeasured_space(&self) -> bool {
        self.disk.waits().measurements_done < self.disk.waits().offer_measurement
    }
}

/// Makes or withdraws the offer. True if the space is needed now.
pub(crate) fn offer_space(shared: &Shared, is_open: bool) -> bool {
    let mut head = shared.published();
    let disk = &mut head.disk;
    if disk.record_offer(is_open) {
        drop(head);
        shared.wake_maintenance();
        return false;
    }

    let wanted = disk.waits().parked_bytes.max(1);
    !head.has_unmeasured_space()
        && head.has_space_offer()
        && matches!(head.admit_unaided(wanted, 0), Admission::Full(_))
}
