//! The machines, their network and their clients, moved on tick by tick.

use std::time::{Duration, Instant};

use cluster::guards::identity::ServerIdentity;
use kit::Rng;
use storage::{Error, MemberId, Revision};

use crate::callers::{ClientCall, Load};
use crate::clock::{WorldTime, seconds};
use crate::flags::{Replacer, ServerFlags};
use crate::ledger::{Ledger, is_foreign};
use crate::machine::{Condition, Machine, Phase};
use crate::network::{Address, Delivery, Network};
use crate::process::Process;
use crate::threads::{HANG, OtherThreads};

/// The indexes of the machines of the cluster under test. A member that replaces another takes its index.
pub(crate) const ALL: [usize; 3] = [0, 1, 2];
/// A tail of the log that a member misses after some seconds of absence.
pub(crate) const SHORT_TAIL: u64 = 128 << 10;
/// A tail that no member misses.
pub(crate) const LONG_TAIL: u64 = 1 << 30;
/// A member with a full volume must say so, or show no leader, once it lacks a write of this age.
const STALE: Duration = seconds(5);
const CLUSTER_ID: u64 = 7;
const TOKEN: &str = "production";

pub(crate) fn others(nth: usize) -> [usize; 2] {
    [(nth + 1) % 3, (nth + 2) % 3]
}

pub(crate) struct World {
    pub(crate) time: WorldTime,
    pub(crate) network: Network,
    /// Those of a second cluster follow [`ALL`].
    pub(crate) machines: Vec<Machine>,
    pub(crate) ledger: Ledger,
    pub(crate) load: Load,
    pub(crate) keeps_lease: bool,
    pub(crate) calls: Vec<ClientCall>,
    /// Chooses calls, and what a power cut leaves. The faults have a generator of their own.
    pub(crate) calls_rng: Rng,
    /// The last id that a new member got.
    pub(crate) last_id: MemberId,
    pub(crate) tail_bytes: u64,
    diary: Vec<String>,
    threads: OtherThreads,
}

impl World {
    /// Three machines that are off.
    pub(crate) fn new(seed: u64, tail_bytes: u64, replacer: Replacer) -> World {
        let time = WorldTime::default();
        let mut calls_rng = Rng::new(!seed);
        let identity = |nth| ServerIdentity { token: TOKEN.to_owned(), name: format!("m{nth}") };
        let initial_members =
            ServerFlags::of_initial_members(CLUSTER_ID, &ALL.map(|nth| (identity(nth), Address(nth))), replacer);
        let machines =
            initial_members.into_iter().map(|flags| Machine::new(flags, &time, calls_rng.number())).collect();

        World {
            last_id: MemberId(3),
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

    pub(crate) fn log_event(&mut self, event: impl AsRef<str>) {
        self.diary.push(format!("{:8.3} s  {}", self.time.now().as_secs_f64(), event.as_ref()));
    }

    pub(crate) fn id(&self, nth: usize) -> MemberId {
        self.machines[nth].id
    }

    pub(crate) fn address(&self, nth: usize) -> Address {
        self.machines[nth].flags.address
    }

    pub(crate) fn unused_id(&mut self) -> MemberId {
        self.last_id.0 += 1;
        self.last_id
    }

    /// The index of the server that listens at an address.
    fn occupant(&self, address: Address) -> Option<usize> {
        let listens = |machine: &Machine| matches!(machine.phase, Phase::Running(_) | Phase::Searching(_));
        self.machines.iter().position(|machine| machine.flags.address == address && listens(machine))
    }

    /// The same, if a question from the machine at `nth` and its answer pass.
    pub(crate) fn reached_from(&self, nth: usize, address: Address) -> Option<usize> {
        self.occupant(address).filter(|_| self.network.connects(self.address(nth), address))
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

    /// Runs until `find` answers. Fails with the words `expected` if that takes longer than `time_limit`.
    #[track_caller]
    pub(crate) fn run_until<T>(
        &mut self,
        expected: &str,
        time_limit: Duration,
        mut find: impl FnMut(&mut World) -> Option<T>,
    ) -> T {
        let end = self.time.now() + time_limit;
        loop {
            if let Some(found) = find(self) {
                return found;
            }
            assert!(self.time.now() < end, "not within {time_limit:?}: {expected}");
            self.step();
        }
    }

    /// One tick, and one hop for the messages.
    fn step(&mut self) {
        let deliveries = self.network.transmit();
        self.time.tick();
        self.begin_calls();
        deliveries.into_iter().for_each(|delivery| self.deliver(delivery));
        self.machines.iter().filter_map(Machine::process).for_each(Process::tick);
        self.settle();
        (0..self.machines.len()).for_each(|nth| self.observe(nth));
        self.end_calls();
        if self.ledger.has_write_turning_late(self.time.now()) {
            ALL.into_iter().for_each(|nth| self.show_log(nth));
        }
        (0..self.machines.len()).for_each(|nth| self.supervise(nth));
    }

    fn deliver(&mut self, Delivery { to, envelopes }: Delivery) {
        let Some(nth) = self.occupant(to) else { return };
        let machine = &mut self.machines[nth];
        for envelope in envelopes {
            match &mut machine.phase {
                Phase::Running(process) => process.receive(envelope),
                Phase::Searching(search) => search.hear(&machine.flags.identity, &envelope.greeting, self.time.now()),
                _ => unreachable!("an occupant listens"),
            }
        }
    }

    /// Waits until the members have done all that they can. A flush may rest in real time, and is waited for.
    fn settle(&mut self) {
        let begun = Instant::now();
        let is_flushing = |machine: &Machine| {
            let with_space = machine.process().filter(|_| machine.condition != Condition::Full);
            with_space.is_some_and(|process| process.keyspace.hooks().memtable_awaits_flush() && !process.has_ended())
        };
        self.threads.await_sleep();
        while self.machines.iter().any(is_flushing) {
            assert!(begun.elapsed() < HANG, "a flush never ends");
            std::thread::sleep(Duration::from_millis(1));
            self.threads.await_sleep();
        }
    }

    /// Shows the ledger what a member has applied, and checks that no key has crossed between clusters.
    pub(crate) fn observe(&mut self, nth: usize) {
        let now = self.time.now();
        let machine = &mut self.machines[nth];
        let Phase::Running(process) = &mut machine.phase else { return };
        let revision = process.keyspace.revision();
        let is_outsider = matches!(machine.condition, Condition::Foreign | Condition::Leftover);

        while machine.observed < revision && machine.condition != Condition::Odd && !process.duties.has_met_corruption {
            let changes = process.keyspace.server().stored_changes(Revision(machine.observed.0 + 1), revision, 1 << 20);
            if machine.has_corrupt_row && matches!(changes, Err(Error::Corrupt { .. })) {
                process.duties.has_met_corruption = true;
                break;
            }

            let changes = changes.unwrap();
            let crossed = changes.iter().map(|change| &change.key).find(|key| is_foreign(key.as_ref()) != is_outsider);
            assert!(
                crossed.is_none(),
                "a key has crossed between clusters, to {:?}: {crossed:?}",
                machine.flags.address
            );
            if !is_outsider {
                self.ledger.observe(machine.id, &changes, now);
            }
            machine.observed = changes.last().expect("each revision has a change").at.main;
        }

        if machine.condition == Condition::Full && process.leader().is_some() && !process.says_full() {
            let is_stale = revision < self.ledger.revision_at(now.saturating_sub(STALE));
            assert!(!is_stale, "member {} has applied nothing for {STALE:?}, and looks alive", machine.id.0);
        }
    }

    pub(crate) fn show_log(&mut self, nth: usize) {
        for frame in self.machines[nth].process().map(Process::unapplied_frames).unwrap_or_default() {
            self.ledger.record_logged(&frame, self.time.now());
        }
    }
}

impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.log_event("the end");
            self.diary.iter().for_each(|line| println!("{line}"));
            self.machines.iter().for_each(|machine| println!("{}", machine.describe()));
        }
        self.calls.clear();
        self.machines.iter_mut().for_each(|machine| machine.cut_power(0));
    }
}
