//! Takes a server from phase to phase: its starts, its ends, and the remedy that each end leads to.

use std::time::Duration;

use cluster::guards::defect::Defect;
use cluster::guards::identity::PeerGreeting;
use storage::dir::inspect;

use crate::clock::ELECTION;
use crate::duties::Answer;
use crate::entry_search::EntrySearch;
use crate::launch::{Fetched, Inquiry, Launch, NoStart, StartOrders, data_dir};
use crate::machine::{Condition, Phase};
use crate::network::Address;
use crate::process::{Process, ProcessEnd};
use crate::transfers::{Transfer, TransferProgress};
use crate::world::World;

/// The pause before a member asks for a snapshot.
const FETCH_PAUSE: Duration = Duration::from_millis(500);

impl World {
    pub(crate) fn start(&mut self, nth: usize) {
        self.start_with(nth, Fetched::NotAsked);
    }

    /// Starts an initial member that knows the other initial members to be empty.
    pub(crate) fn start_initial_member(&mut self, nth: usize) {
        let machine = &mut self.machines[nth];
        machine.orders.member_entry = Some(machine.flags.entry.clone());
        self.start(nth);
    }

    fn start_with(&mut self, nth: usize, fetched: Fetched) {
        let machine = &mut self.machines[nth];
        let launch = Launch {
            flags: machine.flags.clone(),
            orders: machine.orders.clone(),
            fetched,
            tail_bytes: self.tail_bytes,
            disk: machine.disk.clone(),
            environment: machine.environment(),
            network: self.network.clone(),
        };
        machine.phase = Phase::Starting(std::thread::spawn(move || launch.run()));
    }

    /// Cuts a server's power. What it has sent may still arrive.
    pub(crate) fn stop(&mut self, nth: usize) {
        self.end_process(nth);
        self.machines[nth].orders = StartOrders::default();
    }

    /// For the files, a restart in place counts as a power cut too.
    fn end_process(&mut self, nth: usize) {
        self.observe(nth);
        self.show_log(nth);
        self.hang_up(nth);
        self.network.break_connections_to(self.address(nth));
        self.machines[nth].cut_power(self.calls_rng.number());
    }

    /// Does for a member what the server does around its keyspace.
    pub(crate) fn supervise(&mut self, nth: usize) {
        let machine = &self.machines[nth];
        if let Some(process) = machine.process() {
            let end = process.conclude(&machine.disk).or_else(|| self.do_duties(nth));
            return end.into_iter().for_each(|end| self.remedy(nth, end));
        }

        match std::mem::replace(&mut self.machines[nth].phase, Phase::Off) {
            Phase::Starting(start) if start.is_finished() => match start.join().unwrap() {
                Ok(process) => self.begin_to_run(nth, process),
                Err(why) => self.follow_up(nth, why),
            },
            Phase::Searching(search) if self.time.is_at_multiple_of(ELECTION / 4) => self.search(nth, search),
            Phase::Behind(due, inquiry) if due <= self.time.now() => self.begin_fetch(nth, &inquiry),
            Phase::Fetching(transfer) => self.fetch(nth, transfer),
            unchanged => self.machines[nth].phase = unchanged,
        }
    }

    fn begin_to_run(&mut self, nth: usize, process: Process) {
        let machine = &mut self.machines[nth];
        machine.orders.member_entry = None;
        machine.orders.later_sources.clear();
        machine.id = process.id();
        machine.phase = Phase::Running(Box::new(process));
    }

    fn follow_up(&mut self, nth: usize, why: NoStart) {
        match why {
            NoStart::Ended(end) => self.remedy(nth, end),
            NoStart::WantsMemberEntry => {
                let search = EntrySearch::new(self.unused_id(), self.time.now());
                self.machines[nth].phase = Phase::Searching(search);
            }
            NoStart::WantsSnapshot(inquiry) => {
                self.end_process(nth);
                let machine = &mut self.machines[nth];
                // The start has set the unusable files aside.
                let is_replaced = machine.orders.defect.take_if(|defect| defect.needs_new_id()).is_some();
                if is_replaced && machine.condition == Condition::Leftover {
                    machine.condition = Condition::Sound;
                }
                machine.phase = Phase::Behind(self.time.now() + FETCH_PAUSE, inquiry);
            }
        }
    }

    /// Restarts the server if that can heal it. Only a member with an excuse may end, or lose its id.
    fn remedy(&mut self, nth: usize, ProcessEnd { defect, reason }: ProcessEnd) {
        self.log_event(format!("member {} departs ({defect:?}): {reason}", self.id(nth).0));
        self.end_process(nth);

        let machine = &mut self.machines[nth];
        let keeps_id = defect.is_some_and(|defect| !Defect::needs_new_id(defect));
        assert!(keeps_id || machine.condition.may_end(), "sound member {} ends: {reason}", machine.id.0);

        let can_replace = machine.flags.of_member().can_replace(&inspect(&machine.disk, data_dir()));
        machine.orders = StartOrders { defect: defect.filter(|_| keeps_id || can_replace), ..StartOrders::default() };
        match machine.orders.defect {
            Some(_) => self.start(nth),
            None => machine.phase = Phase::Ended(reason),
        }
    }

    fn search(&mut self, nth: usize, search: EntrySearch) {
        let Some(member_entry) = self.search_member_entry(nth, &search) else {
            self.machines[nth].phase = Phase::Searching(search);
            return;
        };

        self.log_event(format!(
            "{:?} becomes member {} of cluster {}",
            self.address(nth),
            member_entry.id.0,
            member_entry.cluster
        ));
        self.machines[nth].id = member_entry.id;
        self.machines[nth].orders.member_entry = Some(member_entry);
        self.start(nth);
    }

    /// Asks the members that accept this one, the leader first.
    fn begin_fetch(&mut self, nth: usize, Inquiry { own, table }: &Inquiry) {
        if !self.machines[nth].orders.later_sources.is_empty() {
            return self.fetch_from_next(nth);
        }

        let token = &self.machines[nth].flags.identity.token;
        let mut sources = Vec::new();
        for (id, row) in table.members.iter().filter(|(id, _)| **id != own.from) {
            let greeting = PeerGreeting { edition: 0, ..own.addressed(*id, table, token) };
            match self.greet(nth, Address::of(&row.peer_urls).unwrap(), &greeting) {
                Answer::Accepted(source) => sources.push(source),
                Answer::Refused(refusal) => {
                    if let Some(departure) = own.departure_after(refusal, table) {
                        return self.follow_up(nth, departure.into());
                    }
                }
                Answer::Silence => {}
            }
        }

        sources.sort_by_key(|source| self.process(*source).leads());
        self.machines[nth].orders.later_sources = sources;
        self.fetch_from_next(nth);
    }

    fn fetch_from_next(&mut self, nth: usize) {
        while let Some(source) = self.machines[nth].orders.later_sources.pop() {
            if let Some(process) = self.machines[source].process() {
                self.machines[nth].phase = Phase::Fetching(Transfer::begin(source, process, self.id(nth)));
                return;
            }
        }
        self.start_with(nth, Fetched::Nothing);
    }

    fn fetch(&mut self, nth: usize, mut transfer: Transfer) {
        let source = transfer.source;
        let step = match self.machines[source].process() {
            Some(_) => transfer.step(self.network.bytes_per_tick(self.address(source), self.address(nth))),
            None => TransferProgress::Failed,
        };

        match step {
            TransferProgress::Going => self.machines[nth].phase = Phase::Fetching(transfer),
            TransferProgress::Failed => self.fetch_from_next(nth),
            TransferProgress::Arrived(snapshot) => {
                let [to, from] = [nth, source].map(|nth| self.id(nth).0);
                self.log_event(format!("member {to} has the state at {} of member {from}", snapshot.point.index));
                self.machines[nth].snapshots += 1;
                self.start_with(nth, Fetched::Snapshot(snapshot));
            }
        }
    }
}
