//! Chooses whom a member asks to renew a lease.
//!
//! A member learns of a new leader only after its vote is on the disk, and a renewal must not wait for that. So it asks
//! the member that renewed last. If that one refuses or is slow, it asks all members, again and again. Only a leader renews.

use std::collections::BTreeMap;
use std::time::Duration;

use storage::MemberId;

/// The heartbeats for which only the first member is asked.
const HEAD_START: u32 = 2;

/// The search of one renewal. Times count from its beginning.
#[derive(Debug)]
pub struct RenewerSearch {
    heartbeat: Duration,
    /// When each member without an open question is asked next.
    due: BTreeMap<MemberId, Duration>,
    has_met_refusal: bool,
}

impl RenewerSearch {
    /// `first` need not be among the voters: the table may be old.
    pub fn new(first: MemberId, voters: impl Iterator<Item = MemberId>, heartbeat: Duration) -> RenewerSearch {
        let due = voters.map(|id| (id, HEAD_START * heartbeat)).chain([(first, Duration::ZERO)]).collect();
        RenewerSearch { heartbeat, due, has_met_refusal: false }
    }

    /// The members to ask now. Call this after each refusal, and once per heartbeat.
    pub fn take_due(&mut self, now: Duration) -> Vec<MemberId> {
        let asked = self.due.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect();
        self.due.retain(|_, at| *at > now);
        asked
    }

    /// Records that a member has refused, or has not answered in time.
    pub fn record_refusal(&mut self, of: MemberId, now: Duration) {
        if !std::mem::replace(&mut self.has_met_refusal, true) {
            self.due.values_mut().for_each(|at| *at = now);
        }
        self.due.insert(of, now + self.heartbeat);
    }
}
