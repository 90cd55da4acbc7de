//! The tasks beside a running member's raft, at the server's intervals. A question and its answer take no time.

use std::time::Duration;

use cluster::guards::defect::Defect;
use cluster::guards::health::{HealthAction, HealthRules, HealthTable, PeerHealth, Stall};
use cluster::guards::identity::{PeerGreeting, PeerRefusal, Reception};
use cluster::guards::quorum::{LeavePermits, LeaveRequest};
use cluster::{LOG_VERSION, MemberChange, Publication};
use storage::{Alarm, AlarmKind, Keyspace, MemberId, Pending};

use crate::clock::{ELECTION, HEARTBEAT};
use crate::machine::{Condition, Phase};
use crate::network::Address;
use crate::process::{Process, ProcessEnd};
use crate::threads::at_once;
use crate::world::{ALL, World, others};

/// What the tasks of one process remember.
pub(crate) struct Duties {
    /// The first read of the process; `None` once it has caught up.
    arrival: Option<Pending<()>>,
    has_had_leader: bool,
    /// A read has met a corrupt row.
    pub(crate) has_met_corruption: bool,
    /// When it was permitted to leave service.
    leave_granted: Option<Duration>,
    leave_permits: LeavePermits,
    rules: HealthRules,
    pub(crate) stall: Option<Stall>,
}

impl Duties {
    pub(crate) fn new(keyspace: &Keyspace) -> Duties {
        Duties {
            arrival: Some(keyspace.replica().caught_up()),
            has_had_leader: false,
            has_met_corruption: false,
            leave_granted: None,
            leave_permits: LeavePermits::default(),
            rules: HealthRules::default(),
            stall: None,
        }
    }
}

/// The outcome of a call in a member's name.
pub(crate) enum Answer {
    Silence,
    Refused(PeerRefusal),
    /// By the machine with this index.
    Accepted(usize),
}

impl World {
    pub(crate) fn greet(&self, nth: usize, address: Address, greeting: &PeerGreeting) -> Answer {
        let Some(other) = self.reached_from(nth, address) else { return Answer::Silence };
        match &self.machines[other].phase {
            Phase::Running(process) => process.refusal_of(greeting).map_or(Answer::Accepted(other), Answer::Refused),
            Phase::Searching(_) => Answer::Refused(PeerRefusal::Stranger),
            _ => Answer::Silence,
        }
    }

    fn ask(&self, nth: usize, to: MemberId) -> Answer {
        let process = self.process(nth);
        if to == process.id() {
            return Answer::Accepted(nth);
        }
        process.peers.route_to(to).map_or(Answer::Silence, |(address, greeting)| self.greet(nth, address, &greeting))
    }

    /// The index of a member that takes questions from the one at `nth`.
    fn peer(&self, nth: usize, id: MemberId) -> Option<usize> {
        if let Answer::Accepted(other) = self.ask(nth, id) { Some(other) } else { None }
    }

    fn leader_of(&self, nth: usize) -> Option<usize> {
        self.peer(nth, self.process(nth).leader()?)
    }

    fn duties(&mut self, nth: usize) -> &mut Duties {
        &mut self.machines[nth].process_mut().expect("the member runs").duties
    }

    /// One tick of a running member's tasks. Returns its end, if it leaves to resync.
    pub(crate) fn do_duties(&mut self, nth: usize) -> Option<ProcessEnd> {
        self.arrive(nth);
        if self.time.is_at_multiple_of(HEARTBEAT) {
            self.follow_health_rules(nth);
        }
        if self.time.is_at_multiple_of(ELECTION / 2) {
            self.heed_refusals(nth);
        }
        if self.time.is_at_multiple_of(ELECTION) {
            self.compare(nth);
            self.ask_for_leave(nth);
        }

        // The permission travels for a moment, and a leader waits for its successor.
        let process = self.process(nth);
        let delay = if process.leads() { ELECTION } else { HEARTBEAT };
        let steps_out = process.duties.leave_granted.is_some_and(|granted| granted + delay <= self.time.now());
        steps_out.then(|| ProcessEnd { defect: Some(Defect::CorruptRows), reason: "it has a corrupt row".to_owned() })
    }

    /// A member that has caught up publishes its directory, and then asks for its vote.
    fn arrive(&mut self, nth: usize) -> Option<()> {
        let arrival = &mut self.duties(nth).arrival;
        if let Some(read) = arrival
            && at_once(read).is_some()
        {
            *arrival = None;
        }

        let process = self.process(nth);
        if process.duties.arrival.is_some() || process.is_established() {
            return None;
        }

        let leader = self.process(self.leader_of(nth)?);
        let change = match process.peers.own.is_published_in(&leader.table()) {
            true => MemberChange::Promote,
            false => MemberChange::Publish(publication(process)),
        };
        at_once(leader.handle.change(process.id(), change)).map(drop)
    }

    fn heed_refusals(&mut self, nth: usize) {
        let has_leader = self.process(nth).leader().is_some();
        self.duties(nth).has_had_leader |= has_leader;

        let process = self.process(nth);
        let reception = |id| match self.ask(nth, id) {
            Answer::Silence => Reception::Silent,
            Answer::Refused(refusal) => Reception::Refuses(refusal),
            Answer::Accepted(_) => Reception::Accepts,
        };
        let table = process.handle.store().table();
        if let Some(departure) = process.peers.own.expulsion(&table, process.duties.has_had_leader, reception) {
            process.handle.depart(departure);
        }
    }

    fn with_health_table<T>(&self, nth: usize, read: impl FnOnce(&HealthTable<'_>) -> T) -> T {
        let process = self.process(nth);
        let view = process.handle.view().borrow().clone();
        let probe = |id| self.peer(nth, id).map(|other| PeerHealth::Reported(self.process(other).health()));

        read(&HealthTable {
            id: process.id(),
            standing: view.standing,
            members: &view.table,
            own: process.health(),
            peers: view.table.members.keys().map(|id| (*id, probe(*id).unwrap_or(PeerHealth::Absent))).collect(),
            alarms: HealthTable::alarms_of(&process.keyspace, false),
            reluctant: process.handle.reluctant(),
        })
    }

    fn follow_health_rules(&mut self, nth: usize) {
        let mut rules = std::mem::take(&mut self.duties(nth).rules);
        let actions = self.with_health_table(nth, |table| rules.tick(self.time.now(), ELECTION, table));
        self.duties(nth).rules = rules;

        for action in actions {
            let Process { keyspace, handle, .. } = self.process(nth);
            match action {
                HealthAction::SetStall(stall) => self.duties(nth).stall = stall,
                HealthAction::SetVolumeNeeded(is_needed) => keyspace.replica().set_volume_needed(is_needed),
                HealthAction::ShedLog => handle.shed_log(),
                HealthAction::StepDown => drop(at_once(handle.hand_over(None))),
                HealthAction::StepDownTo(to) | HealthAction::TransferTo(to) | HealthAction::GiveWayTo(to) => {
                    at_once(handle.hand_over(Some(to)));
                }
                HealthAction::ClearAlarm(member) => {
                    at_once(keyspace.server().set_alarm(Alarm { member, kind: AlarmKind::NoSpace }, false));
                }
                HealthAction::ClearShortage(member) => drop(at_once(keyspace.replica().clear_shortage_of(member))),
            }
        }
    }

    /// A process that has left service for a corrupt row does not ask again: the server waits ten minutes.
    fn ask_for_leave(&mut self, nth: usize) {
        let duties = &self.process(nth).duties;
        let has_stepped_out = self.machines[nth].orders.defect == Some(Defect::CorruptRows);
        let wants_leave = duties.has_met_corruption && duties.leave_granted.is_none() && !has_stepped_out;
        let from = self.id(nth);

        if wants_leave && self.leader_of(nth).is_some_and(|leader| self.grant_leave(leader, from)) {
            at_once(self.process(nth).handle.hand_over(None));
            self.duties(nth).leave_granted = Some(self.time.now());
        }
    }

    fn grant_leave(&mut self, leader: usize, from: MemberId) -> bool {
        let process = self.process(leader);
        let table = process.table();
        let healthy: Vec<_> =
            self.with_health_table(leader, |health| table.voters().filter(|id| health.is_healthy(*id)).collect());

        let term = process.handle.view().borrow().standing.term;
        let request = LeaveRequest { from, term, now: self.time.now(), election: ELECTION };
        process.leads() && self.duties(leader).leave_permits.grant(request, &table, |id| healthy.contains(&id))
    }

    /// A member resyncs if both others have another fingerprint. Only an odd member may ever differ.
    fn compare(&self, nth: usize) {
        let machine = &self.machines[nth];
        let Some(process) = machine.member().filter(|_| ALL.contains(&nth)) else { return };
        let position = process.keyspace.status().applied;
        let own = process.keyspace.replica().fingerprint(position);

        let differs = |other: usize| {
            let other = &self.machines[other];
            let theirs = other.member().and_then(|process| process.keyspace.replica().fingerprint(position));
            let differs = theirs.is_some() && theirs != own;
            let is_excused = [machine, other].iter().any(|machine| machine.condition == Condition::Odd);
            assert!(is_excused || !differs, "members {} and {} differ at {position}", machine.id.0, other.id.0);
            differs && self.peer(nth, other.id).is_some()
        };
        if others(nth).map(differs) == [true; 2] {
            process.handle.start_over("the others have another state");
        }
    }
}

fn publication(process: &Process) -> Publication {
    Publication {
        name: process.peers.identity.name.clone(),
        client_urls: Vec::new(),
        directory: process.peers.own.directory,
        log_version: LOG_VERSION,
    }
}
