//! Three machines, their network and their clients, moved on tick by tick.

use std::time::{Duration, Instant};

use cluster::{Departure, MemberTable};
use kit::Rng;
use storage::{MemberId, Revision};

use crate::callers::{Call, Load};
use crate::clock::{WorldTime, seconds};
use crate::copies::{StateCopy, Transfer, TransferStep};
use crate::ledger::Ledger;
use crate::machine::{Condition, Machine, Phase};
use crate::network::{Delivery, Network};
use crate::process::{Launch, Process};
use crate::threads::{HANG, OtherThreads, at_once};

/// The places of the machines. A member that replaces another takes its place.
pub(crate) const ALL: [usize; 3] = [0, 1, 2];
/// A tail of the log that a member misses after some seconds of absence.
pub(crate) const SHORT_TAIL: u64 = 128 << 10;
/// A tail that no member misses.
pub(crate) const LONG_TAIL: u64 = 1 << 30;
/// A member with a full volume must say so, or show no leader, once it lacks a write of this age.
const STALE: Duration = seconds(5);
/// The pause before a member that could not get a copy asks again.
const FETCH_PAUSE: Duration = Duration::from_millis(500);

pub(crate) fn others(nth: usize) -> [usize; 2] {
    [(nth + 1) % 3, (nth + 2) % 3]
}

pub(crate) struct World {
    pub(crate) time: WorldTime,
    pub(crate) network: Network,
    pub(crate) machines: [Machine; 3],
    pub(crate) ledger: Ledger,
    pub(crate) load: Load,
    pub(crate) keeps_lease: bool,
    pub(crate) calls: Vec<Call>,
    /// Chooses calls, and what a power cut leaves. The faults have a generator of their own.
    pub(crate) calls_rng: Rng,
    founders: MemberTable,
    tail_bytes: u64,
    diary: Vec<String>,
    threads: OtherThreads,
}

impl World {
    /// Three machines that are off.
    pub(crate) fn new(seed: u64, tail_bytes: u64) -> World {
        let time = WorldTime::default();
        let mut calls_rng = Rng::new(!seed);
        let machines = [1, 2, 3].map(|id| Machine::new(MemberId(id), &time, calls_rng.number()));
        World {
            founders: MemberTable::founding(machines.iter().map(|machine| (machine.id, Vec::new()))),
            time,
            network: Network::default(),
            machines,
            ledger: Ledger::default(),
            load: Load::NONE,
            keeps_lease: false,
            calls: Vec::new(),
            calls_rng,
            tail_bytes,
            diary: Vec::new(),
            threads: OtherThreads::take_turn(),
        }
    }

    pub(crate) fn note(&mut self, event: impl AsRef<str>) {
        self.diary.push(format!("{:8.3} s  {}", self.time.now().as_secs_f64(), event.as_ref()));
    }

    pub(crate) fn id(&self, nth: usize) -> MemberId {
        self.machines[nth].id
    }

    /// The process of a member that runs.
    #[track_caller]
    pub(crate) fn process(&self, nth: usize) -> &Process {
        self.machines[nth].process().expect("the member runs")
    }

    pub(crate) fn run_for(&mut self, time: Duration) {
        let end = self.time.now() + time;
        while self.time.now() < end {
            self.step();
        }
    }

    /// Runs until `find` answers. Fails with the words `expected` if that takes longer than `patience`.
    #[track_caller]
    pub(crate) fn run_until<T>(
        &mut self,
        expected: &str,
        patience: Duration,
        mut find: impl FnMut(&mut World) -> Option<T>,
    ) -> T {
        let end = self.time.now() + patience;
        loop {
            if let Some(found) = find(self) {
                return found;
            }
            assert!(self.time.now() < end, "not within {patience:?}: {expected}");
            self.step();
        }
    }

    /// One tick, and one hop for the messages.
    fn step(&mut self) {
        let deliveries = self.network.carry();
        self.time.tick();
        self.begin_calls();
        for Delivery { from, to, messages } in deliveries {
            if let Some(process) = self.process_of(to) {
                for message in messages {
                    at_once(process.handle.deliver(from, message));
                }
            }
        }
        self.machines.iter().filter_map(Machine::process).for_each(Process::tick);
        self.settle();
        ALL.into_iter().for_each(|nth| self.observe(nth));
        self.end_calls();
        if self.ledger.has_write_turning_late(self.time.now()) {
            ALL.into_iter().for_each(|nth| self.show_log(nth));
        }
        ALL.into_iter().for_each(|nth| self.supervise(nth));
    }

    /// Waits until the members have done all that they can. A flush may rest in real time, and is waited for.
    fn settle(&mut self) {
        let begun = Instant::now();
        let is_flushing = |machine: &Machine| {
            let with_room = machine.process().filter(|_| machine.condition != Condition::Full);
            with_room.is_some_and(|process| process.keyspace.part_waits() && process.departure().is_none())
        };
        self.threads.await_sleep();
        while self.machines.iter().any(is_flushing) {
            assert!(begun.elapsed() < HANG, "a flush never ends");
            std::thread::sleep(Duration::from_millis(1));
            self.threads.await_sleep();
        }
    }

    fn process_of(&self, id: MemberId) -> Option<&Process> {
        self.machines.iter().find(|machine| machine.id == id)?.process()
    }

    /// Shows the ledger what a member has applied.
    fn observe(&mut self, nth: usize) {
        let now = self.time.now();
        let machine = &mut self.machines[nth];
        let Phase::Running(process) = &machine.phase else { return };
        let revision = process.keyspace.revision();
        while machine.observed < revision && machine.condition != Condition::Odd {
            let changes = process.keyspace.stored_changes(Revision(machine.observed.0 + 1), revision, 1 << 20).unwrap();
            self.ledger.observe(machine.id, &changes, now);
            machine.observed = changes.last().expect("each revision has a change").at.main;
        }
        if machine.condition == Condition::Full && process.leader().is_some() && !process.says_full() {
            let is_stale = revision < self.ledger.revision_at(now.saturating_sub(STALE));
            assert!(!is_stale, "member {} has applied nothing for {STALE:?}, and looks alive", machine.id.0);
        }
    }

    fn show_log(&mut self, nth: usize) {
        for frame in self.machines[nth].process().map(Process::unapplied_frames).unwrap_or_default() {
            self.ledger.note_logged(&frame, self.time.now());
        }
    }

    pub(crate) fn start(&mut self, nth: usize) {
        self.start_with(nth, None);
    }

    fn start_with(&mut self, nth: usize, copy: Option<StateCopy>) {
        let machine = &mut self.machines[nth];
        let launch = Launch {
            id: machine.id,
            tail_bytes: self.tail_bytes,
            disk: machine.disk.clone(),
            environment: machine.environment(),
            network: self.network.clone(),
            founders: Some(self.founders.clone()).filter(|founders| founders.members.contains_key(&machine.id)),
            copy,
        };
        machine.phase = Phase::Starting(std::thread::spawn(move || launch.run()));
    }

    /// Cuts a member's power. What it has sent may still arrive.
    pub(crate) fn stop(&mut self, nth: usize) {
        self.observe(nth);
        self.show_log(nth);
        self.hang_up(nth);
        self.network.break_connections_to(self.id(nth));
        self.machines[nth].cut_power(self.calls_rng.number());
    }

    /// Does for a member what the server does around its keyspace.
    fn supervise(&mut self, nth: usize) {
        let departure = self.machines[nth].process().and_then(Process::departure);
        if let Some(departure) = departure {
            return self.depart(nth, departure);
        }
        if self.time.now().subsec_millis() == 0 {
            self.hand_over_if_full(nth);
            self.compare(nth);
        }
        match std::mem::replace(&mut self.machines[nth].phase, Phase::Off) {
            Phase::Starting(start) if start.is_finished() => match start.join().unwrap() {
                Ok(process) => self.machines[nth].phase = Phase::Running(process),
                Err(departure) => self.depart(nth, departure),
            },
            Phase::Behind(due) if due <= self.time.now() => self.begin_fetch(nth),
            Phase::Fetching(transfer) => self.fetch(nth, transfer),
            unchanged => self.machines[nth].phase = unchanged,
        }
    }

    fn hand_over_if_full(&self, nth: usize) {
        if let Some(process) = self.machines[nth].process().filter(|process| process.says_full()) {
            at_once(process.handle.hand_over(None));
        }
    }

    /// A member starts over if both others have another fingerprint. Only an odd member may ever differ.
    fn compare(&self, nth: usize) {
        let machine = &self.machines[nth];
        let Some(process) = machine.process() else { return };
        let position = process.keyspace.status().applied;
        let own = process.keyspace.fingerprint(position);
        let differs = |other: usize| {
            let other = &self.machines[other];
            let theirs = other.process().and_then(|process| process.keyspace.fingerprint(position));
            let differs = theirs.is_some() && theirs != own;
            let is_excused = [machine, other].iter().any(|machine| machine.condition == Condition::Odd);
            assert!(is_excused || !differs, "members {} and {} differ at {position}", machine.id.0, other.id.0);
            differs && self.network.connects(machine.id, other.id)
        };
        if others(nth).map(differs) == [true; 2] {
            process.handle.start_over("the others have another state");
        }
    }

    fn depart(&mut self, nth: usize, departure: Departure) {
        self.note(format!("member {} departs: {departure}", self.id(nth).0));
        self.stop(nth);
        let machine = &mut self.machines[nth];
        if departure == Departure::Behind {
            machine.phase = Phase::Behind(self.time.now() + FETCH_PAUSE);
        } else {
            assert!(machine.condition != Condition::Sound, "sound member {} ends: {departure}", machine.id.0);
            machine.phase = Phase::Ended(departure);
        }
    }

    /// Asks the leader if it answers, or else the other member. Without a copy the member starts as it is.
    fn begin_fetch(&mut self, nth: usize) {
        let id = self.id(nth);
        let reached = others(nth).map(|other| self.id(other)).into_iter().filter(|to| self.network.connects(id, *to));
        let sources = reached.filter_map(|source| Some((source, self.process_of(source)?)));
        match sources.max_by_key(|(source, process)| process.leader() == Some(*source)) {
            Some((source, process)) => self.machines[nth].phase = Phase::Fetching(Transfer::begin(source, process, id)),
            None => self.start(nth),
        }
    }

    fn fetch(&mut self, nth: usize, mut transfer: Transfer) {
        let id = self.id(nth);
        let step = match self.process_of(transfer.source) {
            Some(_) => transfer.step(self.network.bytes_per_tick(transfer.source, id)),
            None => TransferStep::Failed,
        };
        match step {
            TransferStep::Going => self.machines[nth].phase = Phase::Fetching(transfer),
            TransferStep::Failed => self.start(nth),
            TransferStep::Arrived(copy) => {
                self.note(format!(
                    "member {} has the state at {} of member {}",
                    id.0, copy.point.index, transfer.source.0
                ));
                self.machines[nth].copies += 1;
                self.start_with(nth, Some(copy));
            }
        }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.note("the end");
            self.diary.iter().for_each(|line| println!("{line}"));
            self.machines.iter().for_each(|machine| println!("{}", machine.describe()));
        }
        self.calls.clear();
        self.machines.iter_mut().for_each(|machine| machine.cut_power(0));
    }
}
