//! Frames in flight on a WAL that loses, repeats and reorders them, across elections, fences, full volumes and
//! restarts. Leases, their expiries, range deletions and flushes run beside the puts.

use std::collections::{BTreeMap, BTreeSet};

use oneshot::error::TryRecvError;

use super::*;
use crate::engine::commit::planner::in_flight::FRAMES_MAX;
use crate::fs::sim::Prng;
use crate::model::request::{Compare, CompareResult, CompareTarget, DeleteRange, KeyRange};
use crate::wal::frame::Frame;

/// The number of lives in a small run.
const LIVES_SMALL: u64 = 300;

/// What a caller knows of its write.
#[derive(Debug)]
enum Told {
    Nothing(oneshot::Receiver<Settled>),
    Done(Revision),
    Refused,
    /// The caller has given up, or its member has ended.
    Unknown,
}

#[derive(Debug)]
struct Write {
    member: usize,
    first_proposed: Option<Duration>,
    told: Told,
}

/// Members around one log. The key of a write is its number.
struct World {
    members: Vec<Bench>,
    starts: Vec<u64>,
    /// The proposals on their way to the leader.
    flying: Vec<Bytes>,
    wal: Vec<Bytes>,
    /// The frames of the log that each member has been given.
    delivered: Vec<usize>,
    term: u64,
    writes: Vec<Write>,
    /// The writes before this one have ended.
    open_from: usize,
    /// The compare-and-swaps of one key, each with the version that it expects.
    swaps: Vec<(i64, oneshot::Receiver<Settled>)>,
    /// The grants, the puts with a lease and the range deletions, by name.
    others: Vec<(String, oneshot::Receiver<Settled>)>,
    /// The last frame that this leader has appended for each member, if it drops copies.
    filter: Option<BTreeMap<MemberId, Bytes>>,
    seen: BTreeMap<&'static str, u64>,
}

impl World {
    /// All members have the same past, in which the first has met a slow disk.
    fn new(members: usize) -> World {
        let members: Vec<_> = (1..=members as u64).map(Bench::member).collect();
        members.iter().for_each(|member| drop(member.store.trace.take()));
        let (starts, delivered) = (vec![1; members.len()], vec![0; members.len()]);
        let (flying, wal, term, writes, open_from, swaps, others, filter, seen) = Default::default();
        let mut world =
            World { members, starts, flying, wal, delivered, term, writes, open_from, swaps, others, filter, seen };

        world.elect();
        world.write(0);
        world.run(0);
        world.pass_ms(200);
        world.settle();
        world
    }

    fn now(&self) -> Duration {
        self.members[0].store.status.now
    }

    fn count(&mut self, event: &'static str) {
        *self.seen.entry(event).or_default() += 1;
    }

    fn pass_ms(&mut self, ms: u64) {
        self.members.iter_mut().for_each(|member| member.pass_ms(ms));
    }

    fn write(&mut self, member: usize) {
        let reply = self.members[member].send(put(&self.writes.len().to_string()));
        self.writes.push(Write { member, first_proposed: None, told: Told::Nothing(reply) });
    }

    fn swap(&mut self, member: usize) {
        let bench = &mut self.members[member];
        let found = bench.store.sources.get_live(b"swapped", RevisionPair::MAX).unwrap();
        let version = found.map_or(0, |found| found.numbers().version);

        let put = put_of("swapped", 0);
        let (range, target) = (KeyRange::single(put.key.clone()), CompareTarget::Version(version));
        let compares = vec![Compare { range, result: CompareResult::Equal, target }];
        let txn = Txn { compares, success: vec![Op::Put(put)], failure: Vec::new() };
        self.swaps.push((version, bench.send(Command::Txn(txn, None))));
    }

    fn send_other(&mut self, member: usize, command: Command) {
        self.others.push((name(&command).replace('?', ""), self.members[member].send(command)));
    }

    /// Nobody renews the lease.
    fn lease_keys(&mut self, member: usize, keys: u64) {
        let lease = LeaseId(self.others.len() as i64 + 1);
        self.send_other(member, Command::LeaseGrant(lease, 1));

        let put = |nth| Op::Put(put_of(&format!("l{:03}/{nth}", lease.0), 0).with_lease(lease));
        let txn = Txn { compares: Vec::new(), success: (0..keys).map(put).collect(), failure: Vec::new() };
        self.send_other(member, Command::Txn(txn, None));
    }

    /// Deletes the keys of the last leases.
    fn delete_range(&mut self, member: usize) {
        let start = format!("l{:03}.{}", self.others.len().saturating_sub(3), self.others.len());
        let range = KeyRange::from_wire(Key::new(start).unwrap(), "m".into());
        self.send_other(member, Command::DeleteRange(DeleteRange { range, prev_kv: false }));
    }

    /// Begins a flush, or fills the memory beside the one that runs.
    fn flush(&mut self, member: usize) {
        let bench = &mut self.members[member];
        if bench.frozen.is_some() {
            bench.store.status.memory = Memory::Full;
            self.count("waits for a flush");
        } else {
            bench.planner.ask_for_flush(Some(bench.store.state.applied.position));
        }
    }

    /// The leader appends a proposal.
    fn append(&mut self, bytes: Bytes) {
        let member = Frame::decode(&bytes).unwrap().header.member;
        if self.filter.as_mut().and_then(|last| last.insert(member, bytes.clone())).as_ref() != Some(&bytes) {
            self.wal.push(bytes);
        }
    }

    /// A frame arrives that the member wrote before its directory went back to a copy.
    fn meet_rival(&mut self, member: usize, generations_ahead: u64) {
        let bench = &self.members[member];
        let own = bench.planner.in_flight.next_header(&bench.store.state.applied, 0);
        let generation = own.generation + generations_ahead;
        self.wal.push(stamped(FrameBuffer::new(&FrameHeader { generation, writer: WriterId(0), number: 1, ..own })));
    }

    fn give_up(&mut self, write: usize) {
        if matches!(self.writes[write].told, Told::Nothing(_)) {
            self.writes[write].told = Told::Unknown;
        }
    }

    /// Lets a member work, and sends its proposals off.
    fn run(&mut self, member: usize) {
        self.members[member].run();
        if self.members[member].planner.in_flight.frames().count() > 2 {
            self.count("three frames in flight");
        }

        for bytes in std::mem::take(&mut self.members[member].outbox) {
            let (_, commands) = decode(&StoredFrame { position: Position(0), bytes: bytes.clone() }).unwrap();
            if commands.is_empty() {
                self.count("fences");
            }
            for (prefix, event) in [("expire", "expiries"), ("stage", "expiries in stages"), ("-", "range deletions")] {
                if commands.iter().any(|command| name(command).starts_with(prefix)) {
                    self.count(event);
                }
            }
            commands.iter().for_each(|command| self.check_not_late(command));
            self.flying.push(bytes);
        }
        self.collect_replies();
    }

    fn check_not_late(&mut self, command: &Command) {
        let Ok(number) = name(command).parse::<usize>() else { return };
        let now = self.now();
        let write = &mut self.writes[number];
        let has_waited = now >= *write.first_proposed.get_or_insert(now) + LATE;
        let is_given_up = matches!(write.told, Told::Unknown);
        assert!(!(has_waited && is_given_up), "write {number} is proposed long after its caller has gone");
    }

    fn collect_replies(&mut self) {
        for write in &mut self.writes[self.open_from..] {
            let Told::Nothing(reply) = &mut write.told else { continue };
            write.told = match reply.try_recv().map(|settled| settled.outcome) {
                Err(TryRecvError::Empty) => continue,
                Err(TryRecvError::Closed) => Told::Unknown,
                Ok(Ok(Reply::Put(put))) => Told::Done(put.revision),
                Ok(Err(Error::NoSpace | Error::Stopped)) => Told::Refused,
                Ok(other) => panic!("{other:?}"),
            };
        }
        let is_open = |write: &Write| matches!(write.told, Told::Nothing(_));
        self.open_from += self.writes[self.open_from..].iter().take_while(|write| !is_open(write)).count();
    }

    fn deliver(&mut self, member: usize, frames: usize) {
        let from = self.delivered[member];
        self.delivered[member] = self.wal.len().min(from.saturating_add(frames));
        self.members[member].committed.extend(self.wal[from..self.delivered[member]].iter().cloned());
    }

    /// The new leader lacks some of the entries that no member has been given.
    fn elect_without(&mut self, entries: usize) {
        let committed = *self.delivered.iter().max().unwrap();
        self.wal.truncate(self.wal.len().saturating_sub(entries).max(committed));
        self.filter.iter_mut().for_each(BTreeMap::clear);
        self.term += 1;
        self.wal.push(term_frame(self.term));

        let term = self.term;
        self.members.iter_mut().for_each(|member| member.peers().way.standing.term = term);
    }

    fn elect(&mut self) {
        self.elect_without(0);
    }

    fn set_volume_full(&mut self, member: usize, is_full: bool) {
        let bench = &mut self.members[member];
        bench.frozen = is_full.then(Arc::default);
        bench.store.status.memory = if is_full { Memory::Stuck } else { Memory::Free };
    }

    fn restart(&mut self, member: usize) {
        self.starts[member] += 1;
        let next = planner(MemberId(member as u64 + 1), self.starts[member], self.now());
        let bench = &mut self.members[member];
        (bench.planner, bench.awaited) = (next, Awaited::Commands);
        bench.queue.clear();

        // The new process has applied nothing, and follows the WAL from its start.
        let fresh = Bench::single().store;
        (bench.store.state, bench.store.sources, bench.store.lease_clock) =
            (fresh.state, fresh.sources, fresh.lease_clock);
        (bench.written, bench.outcomes) = Default::default();
        bench.committed = self.wal[..self.delivered[member]].iter().cloned().collect();
        self.collect_replies();
    }

    /// Carries every frame, in no time, until nothing moves.
    fn settle(&mut self) {
        for _ in 0..100 {
            std::mem::take(&mut self.flying).into_iter().for_each(|bytes| self.append(bytes));
            for member in 0..self.members.len() {
                self.deliver(member, usize::MAX);
                self.run(member);
            }
            if self.flying.is_empty() {
                return;
            }
        }
        panic!("the members propose for ever");
    }

    fn is_answered(&self) -> bool {
        self.open_from == self.writes.len()
    }

    fn check_others(&mut self) {
        let outcomes = &self.members[0].outcomes;
        for member in &self.members {
            assert_eq!(member.outcomes, *outcomes);
            assert!(member.store.state.leases.is_empty(), "a lease does not expire");
        }

        for (name, mut reply) in self.others.drain(..) {
            let applied: Vec<_> = outcomes.iter().filter(|(of, _)| *of == name).map(|(_, outcome)| outcome).collect();
            assert!(applied.len() <= 1, "{name} is applied twice");
            assert!(self.members[0].store.sources.get_live(name.as_bytes(), RevisionPair::MAX).unwrap().is_none());

            match reply.try_recv().map(|settled| settled.outcome) {
                Err(TryRecvError::Empty) => panic!("{name} has no answer"),
                Err(TryRecvError::Closed) | Ok(Ok(Reply::LeaseGrant(_))) => {}
                Ok(Err(Error::LeaseExists(_))) => panic!("a grant is applied twice"),
                Ok(Err(_)) => assert!(applied.iter().all(|outcome| outcome.is_err()), "{name} was refused"),
                Ok(told) => assert_eq!(applied, [&told], "{name} was acknowledged"),
            }
        }
    }

    /// Ends all trouble, and checks the WAL against all that callers were told.
    fn heal_and_check(&mut self) {
        (0..self.members.len()).for_each(|member| self.set_volume_full(member, false));
        // An expiry in stages takes many rounds.
        for round in 0..200 {
            if round >= 4 && self.members.iter().all(|member| member.store.state.leases.is_empty()) {
                break;
            }
            self.settle();
            self.pass_ms(1000);
        }
        self.settle();
        assert!(self.is_answered(), "{:?} has no answer", self.writes[self.open_from]);

        self.check_others();

        let mut won = BTreeSet::new();
        for (version, reply) in &mut self.swaps {
            if matches!(reply.try_recv().map(|settled| settled.outcome), Ok(Ok(Reply::Txn(txn))) if txn.succeeded) {
                assert!(won.insert(*version), "two swaps have replaced version {version}");
            }
        }

        let written = &self.members[0].written;
        assert!(self.members.iter().all(|member| member.written == *written && member.planner.in_flight.is_empty()));
        let mut revisions = vec![None; self.writes.len()];
        let mut last_of_member = vec![None; self.members.len()];
        for (key, revision) in written {
            let number: usize = std::str::from_utf8(key).unwrap().parse().unwrap();
            assert!(revisions[number].replace(*revision).is_none(), "write {number} is applied twice");
            let last = last_of_member[self.writes[number].member].replace(number);
            assert!(last < Some(number), "write {number} follows {last:?}");
        }

        for (number, (write, revision)) in self.writes.iter().zip(revisions).enumerate() {
            match write.told {
                Told::Done(told) => assert_eq!(revision, Some(told), "write {number} was acknowledged"),
                Told::Refused => assert_eq!(revision, None, "write {number} was refused"),
                Told::Unknown | Told::Nothing(_) => {}
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Lost,
    Repeated,
    /// It arrives behind all other frames in flight.
    Delayed,
    /// It arrives when everything else is over.
    Late,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    None,
    Election,
    /// A caller gives up, and the fence arrives after so many of the frames.
    Fence(usize),
    FullVolume,
}

fn run_window(frames: usize, nth: usize, fate: Fate, trouble: Trouble) {
    let mut world = World::new(1);
    for _ in 0..frames {
        world.write(0);
        world.run(0);
        world.pass_ms(3);
    }
    assert_eq!(world.flying.len(), frames);

    let struck = world.flying.remove(nth);
    match fate {
        Fate::Lost | Fate::Late => {}
        Fate::Repeated => drop(world.flying.splice(nth..nth, [struck.clone(), struck.clone()])),
        Fate::Delayed => world.flying.push(struck.clone()),
    }
    match trouble {
        Trouble::None => {}
        Trouble::Election => {
            world.wal.append(&mut world.flying);
            world.elect_without(frames / 2);
        }
        Trouble::Fence(after) => {
            world.give_up(1 + nth);
            world.pass_ms(1000);
            world.run(0);
            let fence = world.flying.pop().unwrap();
            world.flying.insert(after.min(world.flying.len()), fence);
        }
        Trouble::FullVolume => {
            world.set_volume_full(0, true);
            world.settle();
            world.set_volume_full(0, false);
        }
    }

    // Only the loss of the last frame cannot be seen, and needs the timeout.
    world.settle();
    let is_unseen = matches!(fate, Fate::Lost | Fate::Late) && nth + 1 == frames;
    assert!(world.is_answered() || (is_unseen && matches!(trouble, Trouble::None | Trouble::FullVolume)));

    world.write(0);
    world.heal_and_check();
    if fate == Fate::Late {
        world.flying.push(struck);
        world.heal_and_check();
    }
    let given_up = usize::from(matches!(trouble, Trouble::Fence(_)));
    assert_eq!(world.writes.iter().filter(|write| matches!(write.told, Told::Done(_))).count(), frames + 2 - given_up);
}

#[test]
fn each_frame_of_a_window_may_be_lost_repeated_or_reordered() {
    for frames in 1..=FRAMES_MAX {
        let troubles = [Trouble::None, Trouble::Election, Trouble::FullVolume];
        for trouble in troubles.into_iter().chain((0..=frames + 1).map(Trouble::Fence)) {
            for fate in [Fate::Lost, Fate::Repeated, Fate::Delayed, Fate::Late] {
                for nth in 0..frames {
                    let outcome = std::panic::catch_unwind(|| run_window(frames, nth, fate, trouble));
                    assert!(outcome.is_ok(), "frame {nth} of {frames}: {fate:?}, {trouble:?}");
                }
            }
        }
    }
}

/// Two members on a network in which each proposal meets trouble with a chance of up to 30 %.
fn live(seed: u64) -> BTreeMap<&'static str, u64> {
    let mut random = Prng::new(seed);
    let mut world = World::new(2);
    let (trouble, speed) = (random.below(30), 15 + random.below(40));
    if random.chance(50) {
        world.filter = Some(BTreeMap::new());
    }
    if random.chance(30) {
        (world.members[0].store.space, world.members[0].store.without_space) = (3000, Admission::Full(None));
    }

    if random.chance(40) {
        world.members.iter_mut().for_each(|member| member.store.deletion_budget = DeletionBudget::Bytes(2000));
    }

    for _ in 0..100 {
        let member = usize::from(random.chance(25));
        world.pass_ms(if random.chance(2) { 1000 } else { 1 + random.below(8) });
        match random.below(100) {
            0..48 => world.write(member),
            48..60 => world.swap(member),
            60..70 if !world.is_answered() => {
                world.give_up(world.open_from + random.below((world.writes.len() - world.open_from) as u64) as usize);
            }
            70..73 => {
                world.elect_without(random.below(4) as usize);
                world.count("elections");
            }
            73..75 => {
                world.flying.retain(|_| random.chance(50));
                world.members[member].peers().way.broken_links += 1;
            }
            75 => {
                world.set_volume_full(member, true);
                world.count("full volumes");
            }
            76..84 => world.set_volume_full(member, false),
            84 if random.chance(50) => {
                world.restart(member);
                world.count("restarts");
            }
            85 => world.meet_rival(member, random.below(4)),
            86..92 => world.lease_keys(member, 1 + random.below(12)),
            92..95 => world.delete_range(member),
            95..99 => world.flush(member),
            _ => {}
        }

        while !world.flying.is_empty() && random.chance(speed) {
            let nth = if random.chance(trouble) { random.below(world.flying.len() as u64) as usize } else { 0 };
            let bytes = if random.chance(trouble) { world.flying[nth].clone() } else { world.flying.remove(nth) };
            if !random.chance(trouble) {
                world.append(bytes);
            }
        }
        world.deliver(member, random.below(6) as usize);
        world.run(member);
    }

    world.heal_and_check();
    world.seen
}

#[test]
fn frames_in_flight_take_effect_once_and_in_order_whatever_the_network_does() {
    let lives = kit::size(LIVES_SMALL, 10_000, 100_000);
    let mut seen = BTreeMap::<_, u64>::new();
    for seed in (0..lives).map(|number| kit::seed().wrapping_mul(lives).wrapping_add(number)) {
        let Ok(events) = std::panic::catch_unwind(|| live(seed)) else {
            panic!("life {seed} failed: STERNPOST_TEST_SIZE=small STERNPOST_TEST_SEED={}", seed / LIVES_SMALL);
        };
        events.into_keys().for_each(|event| *seen.entry(event).or_default() += 1);
    }

    println!("of {lives} lives: {seen:?}");
    assert!(seen.len() == 9 && seen.values().all(|count| *count >= lives / 10), "{seen:?}");
}
