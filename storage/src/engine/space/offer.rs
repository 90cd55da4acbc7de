//! Space that the server can free on the volume, as the last step before a put is refused.
//!
//! While an offer holds, a put that the volume would refuse waits. The server sees that, deletes its files, and withdraws
//! the offer. The withdrawal counts from the next measurement on, so no put is refused by the figures from before.

use crate::engine::shared::{Published, Shared};
use crate::engine::space::Admission;

/// The state of the server's offer.
#[derive(Debug, Default)]
pub(crate) struct SpaceOffer {
    is_open: bool,
    /// The first measurement after the last withdrawal.
    measurement: u64,
}

impl Published {
    /// True if a put that is refused for lack of space is to wait instead.
    pub(super) fn has_space_offer(&self) -> bool {
        let disk = &self.disk;
        (disk.offer.is_open || self.has_unmeasured_space()) && (disk.out_of_room || disk.limit().by_volume)
    }

    /// True from a withdrawal until the next measurement. A flush that has lacked space is tried again first.
    pub(crate) fn has_unmeasured_space(&self) -> bool {
        self.disk.measurements_done < self.disk.offer.measurement
    }
}

/// Makes or withdraws the offer. True if the space is needed now.
pub(crate) fn offer_space(shared: &Shared, is_open: bool) -> bool {
    let mut head = shared.published();
    let disk = &mut head.disk;
    let was_open = std::mem::replace(&mut disk.offer.is_open, is_open);
    if was_open && !is_open {
        disk.measurements_asked += 1;
        disk.offer.measurement = disk.measurements_asked;
        drop(head);
        shared.wake_maintenance();
        return false;
    }

    let wanted = disk.parked_bytes.max(1);
    !head.has_unmeasured_space()
        && head.has_space_offer()
        && matches!(head.admit_unaided(wanted, 0), Admission::Full(_))
}
