//! Decides when a member may stop serving to *resync* (replace its data by a snapshot), so that a quorum remains.

use std::time::Duration;

use storage::MemberId;

use crate::table::MemberTable;

/// A member that has got a permit to resync leaves service within this many election timeouts. After that, the leader
/// sees the member as silent, which by itself prevents a second permit.
const LEAVING_ELECTIONS: u32 = 5;

/// Permits members to leave service for a snapshot transfer, one at a time. Only the leader uses it.
#[derive(Debug, Default)]
pub struct LeavePermits {
    term: u64,
    /// The earliest time for the next permit. Until then, the last permitted member may still be leaving service.
    closed_until: Duration,
}

/// A member's request to the leader for a permit to stop serving and fetch a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct LeaveRequest {
    /// The member that asks for the permit.
    pub from: MemberId,
    /// The leader's term.
    pub term: u64,
    /// The time on the leader's monotonic clock.
    pub now: Duration,
    /// The election timeout.
    pub election: Duration,
}

impl LeavePermits {
    /// Returns true, and records the permit, if the member `request.from` may leave service. For that, the other voters
    /// must all be healthy and form a quorum. Also, `LEAVING_ELECTIONS` election timeouts must have passed since the
    /// last permit, and since the first request of this term.
    pub fn grant(&mut self, request: LeaveRequest, table: &MemberTable, is_healthy: impl Fn(MemberId) -> bool) -> bool {
        let leaving_until = request.now + LEAVING_ELECTIONS * request.election;
        if self.term != request.term {
            // The previous leader may have granted a permit, so wait until that would have expired.
            *self = LeavePermits { term: request.term, closed_until: leaving_until };
        }

        let can_be_spared =
            table.majority(|id| id != request.from) && table.voters().all(|id| id == request.from || is_healthy(id));
        let is_granted = can_be_spared && request.now >= self.closed_until;
        if is_granted {
            self.closed_until = leaving_until;
        }
        is_granted
    }
}
