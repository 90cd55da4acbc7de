//! Random lives of clusters: loss, delay, duplicates, partitions, late and failed fsyncs, power cuts at writes and
//! fsyncs, full volumes, changes of members, members that are outvoted, leaders whose entries are lost.

mod reads;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use storage::fs::SimFs;
use storage::fs::sim::{CrashStyle, Fault, FaultKind, Op, Prng};
use storage::wal::LocalWal;
use storage::{MemberId, Position, WalId};
use tokio::sync::oneshot;

use self::reads::ReadFault;
use super::network::{SimNetwork, SimPort, SimWriter};
use crate::guards::verdict::Verdict;
use crate::node::{AskedChange, NodeInput, RaftNode, TransferEvent};
use crate::store::TermEnds;
use crate::{Departure, MemberChange, MemberRow, MemberTable, NodeSettings, RaftStore};

const ELECTION_TICKS: usize = 10;
const SEGMENT_BYTES: u64 = 12 << 10;
/// The number of clusters in a small run.
const CLUSTERS_SMALL: u64 = 300;

struct SimMember {
    disk: SimFs,
    node: RaftNode,
    applied: u64,
    /// The position of its database file.
    flushed: u64,
    writer: SimWriter,
    /// The chance in percent that its writer takes a step when it is its turn.
    disk_speed: u64,
    /// True if a write or fsync is to fail.
    has_fault: bool,
    /// The table of a comparison that it has lost, until it acts on that.
    outvoted_by: Option<Arc<MemberTable>>,
}

struct SimCluster<'a> {
    random: Prng,
    members: BTreeMap<MemberId, SimMember>,
    /// The highest id that was started or asked for.
    last_id: u64,
    unstarted: Vec<MemberId>,
    /// The disks of members that have begun a resync, and have found no snapshot yet.
    stateless: BTreeMap<MemberId, SimFs>,
    network: SimNetwork,
    /// Each with the position that was committed when it began.
    reads: Vec<(u64, oneshot::Receiver<Position>)>,
    /// The members whose clocks stand still.
    timeless: BTreeSet<MemberId>,
    planted: Option<ReadFault>,
    seen: &'a mut BTreeMap<&'static str, u64>,
}

pub(crate) fn new_store() -> (SimFs, RaftStore) {
    let disk = SimFs::new();
    let log = LocalWal::create(Arc::new(disk.clone()), Path::new("/raft"), WalId(1), SEGMENT_BYTES).unwrap();
    (disk, RaftStore::open(log).unwrap())
}

pub(super) fn reopen(disk: &SimFs) -> RaftStore {
    RaftStore::open(LocalWal::open(Arc::new(disk.clone()), Path::new("/raft"), WalId(1), SEGMENT_BYTES).unwrap())
        .unwrap()
}

impl SimCluster<'_> {
    fn count(&mut self, event: &'static str) {
        *self.seen.entry(event).or_default() += 1;
    }

    fn start(&mut self, id: MemberId, (disk, store): (SimFs, RaftStore), flushed: u64) {
        store.start_at(Position(flushed)).unwrap();
        self.network.check_memory(id, &store);
        match RaftNode::new(NodeSettings { id, election_ticks: ELECTION_TICKS, tail_bytes: 8 << 10 }, store) {
            Ok(node) => {
                let (writer, disk_speed) = (SimWriter::default(), [20, 60, 100, 100][self.random.below(4) as usize]);
                let (applied, has_fault, outvoted_by) = (flushed, false, None);
                let member = SimMember { disk, node, applied, flushed, writer, disk_speed, has_fault, outvoted_by };
                self.members.insert(id, member);
            }
            Err(departure) => assert_eq!(departure, Departure::Removed),
        }
    }

    /// Offers a store a snapshot of any member, however old. True if it goes on from that.
    fn fetch(&mut self, id: MemberId, store: &RaftStore, flushed: Option<Position>) -> bool {
        let sender = self.anyone();
        let sender = &self.members[&sender];
        let Some(point) = sender.node.raw.store().point_at(Position(sender.applied)) else { return false };
        let own = store.last_committed(flushed.unwrap_or_default());
        assert!(!TermEnds::of(sender.node.raw.store()).exclude(&own), "a false contradiction");
        if !store.gains_from(&point, flushed) || !point.table.members.contains_key(&id) {
            return false;
        }

        self.count("states fetched");
        store.go_on_from(point).unwrap();
        true
    }

    fn cut_power(&mut self, id: MemberId, fetches: bool) {
        let old = self.members.remove(&id).unwrap();
        if old.node.raw.store().last_synced() < old.node.raw.store().last_queued() {
            self.count("cuts with queued entries");
        }
        let style = [CrashStyle::KeepNone, CrashStyle::KeepAll, CrashStyle::Sectors][self.random.below(3) as usize];
        let disk = old.disk.crash(style, self.random.next_u64());
        // A start would wait for space.
        disk.set_capacity(u64::MAX);
        let store = reopen(&disk);
        if store.awaits_state() {
            self.count("members that gave their data up");
            return drop(self.stateless.insert(id, disk));
        }
        let has_fetched = fetches && !self.members.is_empty() && self.fetch(id, &store, Some(Position(old.flushed)));
        let flushed = if has_fetched { store.trimmed().0 } else { old.flushed };
        self.start(id, (disk, store), flushed);
    }

    fn offer_states(&mut self) {
        for (id, disk) in std::mem::take(&mut self.stateless) {
            let store = reopen(&disk);
            if self.fetch(id, &store, None) {
                let flushed = store.trimmed().0;
                self.start(id, (disk, store), flushed);
            } else {
                self.stateless.insert(id, disk);
            }
        }
    }

    fn submit(&mut self, id: MemberId, input: NodeInput) {
        let Some(member) = self.members.get_mut(&id) else { return };
        // Raft's own random numbers do not come from the seed.
        member.node.raw.set_election_timeout(ELECTION_TICKS + self.random.below(ELECTION_TICKS as u64) as usize);
        let store = member.node.raw.store().clone();
        let (applied, writer) = (&mut member.applied, &mut member.writer);
        let mut port = SimPort { id, store, applied, writer, network: &mut self.network, read_error: None };
        let had_space = !port.store.is_out_of_space();
        let starts_over = matches!(input, NodeInput::StartOver(_));
        self.planted.iter().for_each(|fault| fault.strike(&mut member.node, &input));
        let mut outcome = member.node.handle(input);
        if outcome.is_ok() && self.random.chance(80) {
            outcome = member.node.advance(&mut port);
        }
        if let (Ok(()), Some(error)) = (&outcome, port.read_error) {
            outcome = Err(error.into());
        }
        match outcome {
            Ok(()) if port.store.is_out_of_space() => {
                assert_eq!(member.node.view.standing.leader, None, "a member without room looks alive");
                if had_space {
                    self.count("full volumes");
                }
            }
            Ok(()) => {}
            Err(Departure::Behind) => self.cut_power(id, true),
            Err(Departure::Removed) => {
                self.members.remove(&id);
                self.count("members removed");
            }
            Err(other) => {
                assert!(other != Departure::Forgetful && !other.is_divergence(), "a false contradiction");
                assert!(member.disk.is_frozen() || member.has_fault || starts_over, "{other}");
                let event = if member.disk.is_frozen() { "cuts within a write" } else { "failed writes and syncs" };
                self.count(event);
                self.cut_power(id, false);
            }
        }
    }

    /// Lets each writer write, report, both or neither.
    fn run_writers(&mut self) {
        for id in self.members.keys().copied().collect::<Vec<_>>() {
            let member = self.members.get_mut(&id).unwrap();
            let writer = &mut member.writer;
            if !writer.has_report && writer.orders > 0 && self.random.chance(member.disk_speed) {
                member.node.raw.store().write_ordered();
                writer.orders -= 1;
                writer.has_report = true;
            }

            if writer.has_report && self.random.chance(80) {
                writer.has_report = false;
                self.submit(id, NodeInput::Written);
            }
        }
    }

    fn anyone(&mut self) -> MemberId {
        *self.members.keys().nth(self.random.below(self.members.len() as u64) as usize).unwrap()
    }

    /// One tick for most members, and two hops for most messages.
    fn round(&mut self, trouble: u64) {
        for id in self.members.keys().copied().collect::<Vec<_>>() {
            if self.random.chance(85) && !self.timeless.contains(&id) {
                self.submit(id, NodeInput::Tick);
            }
            if let Some(member) = self.members.get_mut(&id)
                && let Some(table) = member.outvoted_by.take_if(|_| self.random.chance(15))
                && Verdict::Outvoted.now(&table, member.node.raw.store()) == Verdict::Outvoted
            {
                self.submit(id, NodeInput::StartOver("its keys differ".into()));
            }
        }
        for _ in 0..2 {
            self.run_writers();
            for (from, to, message) in std::mem::take(&mut self.network.flying) {
                // Kept and delivered is a duplicate, kept alone a delay, neither a loss.
                let is_cut = self.network.cut.contains(&(from, to));
                let (kept, delivered) =
                    (self.random.chance(if is_cut { 80 } else { trouble }), !is_cut && !self.random.chance(trouble));
                self.network.flying.extend(kept.then(|| (from, to, message.clone())));
                if delivered {
                    self.submit(to, NodeInput::Message(from, message));
                }
            }
        }
        for (before, mut read) in std::mem::take(&mut self.reads) {
            match read.try_recv() {
                Ok(Position(index)) => {
                    assert!(index >= before, "a stale read");
                    self.count("reads");
                }
                Err(_) => self.reads.push((before, read)),
            }
        }
        self.offer_states();
        let is_added =
            |id: &MemberId| self.members.values().any(|member| member.node.view.table.members.contains_key(id));
        if let Some(number) = self.unstarted.iter().position(is_added) {
            let (disk, store) = new_store();
            if self.fetch(self.unstarted[number], &store, None) {
                let id = self.unstarted.remove(number);
                let flushed = store.trimmed().0;
                self.start(id, (disk, store), flushed);
                self.count("members added");
            }
        }
    }

    fn read(&mut self, id: MemberId) {
        let (reply, read) = oneshot::channel();
        self.reads.push((self.network.last_committed(), read));
        self.submit(id, NodeInput::Read(reply));
    }

    fn act(&mut self) {
        let (id, other) = (self.anyone(), self.anyone());
        let leader = self.members[&id].node.view.standing.leader.unwrap_or(id);
        let change = |id, change| NodeInput::Change(AskedChange { id, change, successor: None }, oneshot::channel().0);
        match self.random.below(115) {
            0..30 => {
                let frame = self.random.next_u64().to_le_bytes().repeat(1 + self.random.below(80) as usize);
                self.submit(id, NodeInput::Propose(frame.into()));
            }
            30..58 => self.read(id),
            58..74 => {
                let member = self.members.get_mut(&id).unwrap();
                member.flushed = member.applied;
                member.node.raw.store().set_flushed(member.flushed);
            }
            74..77 => self.network.cut = self.members.keys().flat_map(|to| [(id, *to), (*to, id)]).collect(),
            77..80 => drop(self.network.cut.insert((id, other))),
            80..83 => self.network.cut.clear(),
            83..85 => self.cut_power(id, id == other),
            85..90 => {
                let ops = [
                    Op::Write,
                    Op::Write,
                    Op::Sync,
                    Op::Sync,
                    Op::SyncDir,
                    Op::Create,
                    Op::Allocate,
                    Op::Rename,
                    Op::Remove,
                ];
                let fault = Fault::new(FaultKind::Freeze, 1 + self.random.below(3));
                self.members[&id].disk.inject(fault.on(ops[self.random.below(9) as usize]));
            }
            90..93 => self.submit(leader, NodeInput::HandOver(Some(other))),
            93..96 => {
                self.last_id += 1;
                self.unstarted.push(MemberId(self.last_id));
                let row = MemberRow { is_learner: self.random.chance(50), ..MemberRow::default() };
                self.submit(leader, change(MemberId(self.last_id), MemberChange::Add(row)));
            }
            96..98 => self.submit(leader, change(other, MemberChange::Promote)),
            98..100 | 114 => self.submit(leader, change(other, MemberChange::Remove)),
            100..103 => self.members[&id].disk.set_capacity(self.random.below(4) * SEGMENT_BYTES),
            103 => self.members.values().for_each(|member| member.disk.set_capacity(u64::MAX)),
            104 => self.submit(id, NodeInput::ShedLog),
            105 => {
                let step =
                    [TransferEvent::Begun, TransferEvent::Sent, TransferEvent::Failed][self.random.below(3) as usize];
                self.submit(id, NodeInput::Transfer(other, step));
            }
            106 => {
                self.members.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| self.cut_power(id, false))
            }
            107..109 => {
                let kind = [FaultKind::Io, FaultKind::Partial][self.random.below(2) as usize];
                let op = [Op::Write, Op::Sync, Op::Sync][self.random.below(3) as usize];
                let member = self.members.get_mut(&id).unwrap();
                member.disk.inject(Fault::new(kind, 1 + self.random.below(3)).on(op));
                member.has_fault = true;
            }
            // The committer's thread. A failure also ends the next write, or the next read from the disk.
            109..111 => drop(self.members[&id].node.raw.store().erase(Position(self.members[&id].flushed))),
            _ => self.compare_wrong_state(id),
        }
    }

    /// A member with a state of its own asks the others. Those answer that have applied its position.
    fn compare_wrong_state(&mut self, id: MemberId) {
        let SimMember { applied, node, .. } = &self.members[&id];
        let state = |of: MemberId, member: &SimMember| (of == id || member.outvoted_by.is_some()).then_some(of);
        let answering = self.members.iter().filter(|(_, other)| other.applied >= *applied);
        let answers = answering.map(|(of, other)| (*of, state(*of, other))).collect();

        let table = Arc::clone(&node.view.table);
        if Verdict::of(&Some(id), &answers, &table, PartialEq::eq) == Verdict::Outvoted {
            self.members.get_mut(&id).unwrap().outvoted_by = Some(table);
        }
    }

    /// While the appends of the leader are lost, the other voters commit a frame that it has never sent.
    fn block_leader(&mut self, trouble: u64) {
        let Some((_, &leader)) = self.network.leaders.last_key_value() else { return };
        self.network.loses_appends = Some(leader);

        for round in 0.. {
            assert!(round < 2000, "a leader whose appends are lost stops all writes");
            let needs_leader = |member: &SimMember| !member.node.view.table.majority(|id| id != leader);
            if self.members.values().any(needs_leader) || !self.stateless.is_empty() {
                break;
            }
            if self.network.committed.values().rev().take(20).any(|entry| entry.content == "blocked") {
                self.count("blocked leaders replaced");
                break;
            }

            let id = self.anyone();
            self.submit(id, NodeInput::Propose("blocked".into()));
            self.round(trouble);
        }
        self.network.loses_appends = None;
    }

    /// Once the trouble is over, every member applies a new frame.
    fn heal(&mut self) {
        self.network.cut.clear();
        for member in self.members.values() {
            member.disk.clear_faults();
            member.disk.set_capacity(u64::MAX);
        }
        let before = self.network.last_committed();
        for _ in 0..600 {
            let table = &self.members.values().max_by_key(|member| member.applied).unwrap().node.view.table;
            if table.members.keys().all(|id| self.members.get(id).is_some_and(|member| member.applied > before)) {
                return;
            }
            let id = self.anyone();
            self.submit(id, NodeInput::Propose("new".into()));
            self.round(0);
        }
        panic!(
            "no progress; committed: {:?}; without data: {:?}; running: {:#?}",
            self.network.committed.values().map(|entry| (entry.index, entry.term, entry.table())).collect::<Vec<_>>(),
            self.stateless.iter().map(|(id, disk)| (id, reopen(disk).hard())).collect::<Vec<_>>(),
            self.members
                .iter()
                .map(|(id, member)| format!("{id} {} {:?}", member.applied, member.node.view))
                .collect::<Vec<_>>()
        );
    }
}

fn bootstrap<'a>(random: Prng, table: &MemberTable, seen: &'a mut BTreeMap<&'static str, u64>) -> SimCluster<'a> {
    let (members, unstarted, stateless, network, reads, timeless, planted) = Default::default();
    let last_id = table.members.len() as u64;
    let mut cluster =
        SimCluster { random, members, last_id, unstarted, stateless, network, reads, timeless, planted, seen };
    for id in table.members.keys() {
        let (disk, store) = new_store();
        store.found(Position(0), table.clone()).unwrap();
        cluster.start(*id, (disk, store), 0);
    }
    cluster
}

fn live(seed: u64, seen: &mut BTreeMap<&'static str, u64>) {
    let mut random = Prng::new(seed);
    let (last_id, trouble) = ([1, 3, 3, 3, 5][random.below(5) as usize], random.below(20));
    let mut cluster =
        bootstrap(random, &MemberTable::founding((1..=last_id).map(|id| (MemberId(id), Vec::new()))), seen);
    for _ in 0..120 {
        cluster.round(trouble);
        cluster.act();
    }
    cluster.heal();
    if cluster.random.chance(30) {
        cluster.block_leader(trouble / 2);
        cluster.heal();
    }
    (1..cluster.network.leaders.len()).for_each(|_| cluster.count("changes of the leader"));
}

#[test]
fn members_agree_and_remember_whatever_network_and_power_do() {
    let seeds = kit::size(CLUSTERS_SMALL, 10_000, 100_000);
    let first = kit::seed().wrapping_mul(seeds);
    let cores = std::thread::available_parallelism().unwrap().get();
    let share = |core| {
        let mut seen = BTreeMap::new();
        for seed in (0..seeds).skip(core).step_by(cores).map(|number| first.wrapping_add(number)) {
            let lived = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| live(seed, &mut seen)));
            let run = format!("STERNPOST_TEST_SIZE=small STERNPOST_TEST_SEED={}", seed / CLUSTERS_SMALL);
            assert!(
                lived.is_ok(),
                "cluster {seed} failed; to replay it: {run} cargo test --workspace --lib members_agree"
            );
        }
        seen
    };
    let mut seen = BTreeMap::<_, u64>::new();
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..cores).map(|core| scope.spawn(move || share(core))).collect();
        for (event, count) in threads.into_iter().flat_map(|thread| thread.join().unwrap()) {
            *seen.entry(event).or_default() += count;
        }
    });
    println!("{seeds} clusters: {seen:?}");
    assert!(seen.len() == 11 && seen.values().all(|count| *count >= seeds / 10), "{seen:?}");
}
