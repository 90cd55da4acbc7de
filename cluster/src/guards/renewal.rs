//! Chooses which members to ask for a lease renewal.
//!
//! Only the leader renews leases. A member's view shows a new leader only after the member has fsynced the new term,
//! and a renewal must not wait for a disk. So the member first asks the member that performed the last renewal. If that
//! one refuses or is slow, it asks all voters repeatedly.
//!
//! Without a quorum, thousands of renewals wait at once. So the pause before a member is asked again doubles with each
//! of its refusals, from one heartbeat up to half an election timeout. A new leader is asked without a pause.

use std::collections::BTreeMap;
use std::time::Duration;

use storage::MemberId;

/// For this many heartbeat intervals, only one member is asked to renew a lease, unless that member refuses sooner.
const HEAD_START: u32 = 2;

/// Schedules whom to ask for one lease renewal, until the leader is found. Times count from the start of the search.
#[derive(Debug)]
pub struct RenewerSearch {
    heartbeat: Duration,
    pause_max: Duration,
    /// When to ask each member next. A member is left out while its answer is pending.
    due: BTreeMap<MemberId, Duration>,
    /// For each member that has refused, the latest delay before it is asked again.
    pauses: BTreeMap<MemberId, Duration>,
}

impl RenewerSearch {
    /// Starts a search that asks `first` at once. `first` need not be in `voters`, which may be out of date.
    pub fn new(
        first: MemberId,
        voters: impl Iterator<Item = MemberId>,
        heartbeat: Duration,
        election: Duration,
    ) -> RenewerSearch {
        let due = voters.map(|id| (id, HEAD_START * heartbeat)).chain([(first, Duration::ZERO)]).collect();
        RenewerSearch { heartbeat, pause_max: election / 2, due, pauses: BTreeMap::new() }
    }

    /// Returns the members to ask at `now`, and treats their answers as pending. Call this after each `record_` method,
    /// and at the time that `next_due` returns.
    pub fn take_due(&mut self, now: Duration) -> Vec<MemberId> {
        let asked = self.due.iter().filter(|(_, at)| **at <= now).map(|(id, _)| *id).collect();
        self.due.retain(|_, at| *at > now);
        asked
    }

    /// When the next member is to be asked; `None` while the answers of all members are pending.
    pub fn next_due(&self) -> Option<Duration> {
        self.due.values().min().copied()
    }

    /// Records that the member `of` has refused to renew a client's lease, or has not answered in time. It is asked
    /// again after an exponential backoff. After the first refusal, the other voters are asked at once, because one of
    /// them may be the leader.
    pub fn record_refusal(&mut self, of: MemberId, now: Duration) {
        if self.pauses.is_empty() {
            self.due.values_mut().for_each(|at| *at = now);
        }

        let pause = self.pauses.get(&of).map_or(self.heartbeat, |last| self.pause_max.min(2 * *last));
        self.pauses.insert(of, pause);
        self.due.insert(of, now + pause);
    }

    /// Records that `leader` is now known to lead, and resets its backoff. It is due at once, unless its answer is
    /// pending.
    pub fn record_leader(&mut self, leader: MemberId, now: Duration) {
        self.pauses.remove(&leader);
        self.due.entry(leader).and_modify(|at| *at = now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: MemberId = MemberId(1);
    const B: MemberId = MemberId(2);

    fn search() -> RenewerSearch {
        RenewerSearch::new(A, [A, B].into_iter(), Duration::from_millis(100), Duration::from_secs(1))
    }

    /// Lets each member refuse at once. Returns the milliseconds at which `member` is asked, up to `end_ms`.
    fn times_asked(search: &mut RenewerSearch, member: MemberId, end_ms: u128) -> Vec<u128> {
        let mut times = Vec::new();
        while let Some(now) = search.next_due().filter(|due| due.as_millis() <= end_ms) {
            for asked in search.take_due(now) {
                search.record_refusal(asked, now);
                if asked == member {
                    times.push(now.as_millis());
                }
            }
        }
        times
    }

    #[test]
    fn the_pause_of_each_member_doubles_up_to_half_an_election_timeout() {
        for member in [A, B] {
            assert_eq!(times_asked(&mut search(), member, 2500), [0, 100, 300, 700, 1200, 1700, 2200]);
        }
    }

    #[test]
    fn a_new_leader_is_asked_at_once_and_then_after_short_pauses() {
        let mut search = search();
        times_asked(&mut search, B, 1200);

        search.record_leader(B, Duration::from_millis(1250));
        assert_eq!(times_asked(&mut search, B, 1600), [1250, 1350, 1550]);
    }

    #[test]
    fn a_new_leader_with_an_open_question_gets_no_second_one() {
        let mut search = search();
        assert_eq!(search.take_due(Duration::ZERO), [A]);

        search.record_leader(A, Duration::ZERO);
        assert_eq!(search.take_due(Duration::ZERO), []);
    }
}
