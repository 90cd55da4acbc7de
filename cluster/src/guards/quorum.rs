//! Decides when a member may leave service to resync without costing the quorum.

use std::time::Duration;

use storage::MemberId;

use crate::table::MemberTable;

/// A permitted member leaves within this many election timeouts. After that, the leader sees it as silent.
const LEAVING_ELECTIONS: u32 = 5;

/// Permits members to leave service for a snapshot transfer, one at a time. Only the leader uses it.
#[derive(Debug, Default)]
pub struct LeavePermits {
    term: u64,
    /// Until this time a permitted member may still be leaving, so no other is permitted.
    closed_until: Duration,
}

/// A member's request to leave service.
#[derive(Clone, Copy, Debug)]
pub struct LeaveRequest {
    /// The member.
    pub from: MemberId,
    /// The leader's term.
    pub term: u64,
    /// The time on the leader's monotonic clock.
    pub now: Duration,
    /// The election timeout.
    pub election: Duration,
}

impl LeavePermits {
    /// Grants the request if the other voters are all healthy and form a quorum, and no recent permit is still open.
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
