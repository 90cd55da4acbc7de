//! The phases of a run: what the store had to do besides the steady load, and when.

use std::time::{Duration, Instant};

/// For this long after the leader is killed, calls may fail and writes may pause. etcd blocks a call that it has passed
/// to the dead leader for 7 seconds.
pub(super) const ELECTION: Duration = Duration::from_secs(15);

/// Where phases overlap, the one that is listed last counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Steady,
    Compaction,
    KeyList,
    List,
    Snapshot,
    MemberDown,
    Election,
    Overload,
    Recovery,
    Recovered,
}

impl Phase {
    pub(super) fn name(self) -> &'static str {
        match self {
            Phase::Steady => "steady",
            Phase::Compaction => "compaction",
            Phase::KeyList => "key list",
            Phase::List => "list",
            Phase::Snapshot => "snapshot",
            Phase::MemberDown => "member down",
            Phase::Election => "election",
            Phase::Overload => "overload",
            Phase::Recovery => "recovery",
            Phase::Recovered => "recovered",
        }
    }

    /// True if the phase has conditions of its own, and does not count for the p99 of the run.
    pub(super) fn is_checked_apart(self) -> bool {
        matches!(self, Phase::Election | Phase::Overload | Phase::Recovery | Phase::Recovered)
    }
}

#[derive(Default)]
pub(super) struct PhaseLog {
    active: Vec<Phase>,
    /// From each time on, the phase that counts.
    changes: Vec<(Instant, Phase)>,
    pub(super) leader_killed: Option<Instant>,
}

impl PhaseLog {
    pub(super) fn enter(&mut self, phase: Phase, now: Instant) {
        self.active.push(phase);
        self.record_change(now);
    }

    pub(super) fn leave(&mut self, phase: Phase, now: Instant) {
        let index = self.active.iter().position(|active| *active == phase).expect("the phase was entered");
        self.active.swap_remove(index);
        self.record_change(now);
    }

    pub(super) fn at(&self, time: Instant) -> Phase {
        self.of_request(time, time)
    }

    /// A request belongs to the phase of its planned time, or to the election if the leader's death interrupted it.
    pub(super) fn of_request(&self, planned: Instant, answered: Instant) -> Phase {
        if self.leader_killed.is_some_and(|killed| killed <= answered && planned < killed + ELECTION) {
            return Phase::Election;
        }
        self.changes.iter().rfind(|(since, _)| *since <= planned).map_or(Phase::Steady, |(_, phase)| *phase)
    }

    fn record_change(&mut self, now: Instant) {
        assert!(self.changes.last().is_none_or(|(last, _)| *last <= now), "changes are noted in order");
        self.changes.push((now, self.active.iter().copied().max().unwrap_or(Phase::Steady)));
    }
}

#[cfg(test)]
mod tests {
    use super::Phase::*;
    use super::*;

    #[test]
    fn a_request_counts_where_it_was_planned_unless_the_leader_died_under_it() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut log = PhaseLog { leader_killed: Some(at(10)), ..PhaseLog::default() };
        log.enter(List, at(1));
        log.enter(Compaction, at(2));
        log.leave(List, at(3));
        log.leave(Compaction, at(4));

        let phase = |planned| log.of_request(at(planned), at(planned + 2));
        assert_eq!([0, 1, 2, 3, 4].map(phase), [Steady, List, List, Compaction, Steady]);
        assert_eq!([7, 9, 24, 25].map(phase), [Steady, Election, Election, Steady]);
    }
}
