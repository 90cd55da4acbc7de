//! Three members whose messages a test delivers, delays or changes itself.

use std::collections::BTreeMap;

use raft::prelude::{Message, MessageType};
use storage::fs::SimFs;
use storage::{MemberId, Position};
use tokio::sync::oneshot::{self, Receiver};

use super::simulation::{new_store, reopen};
use crate::node::{AskedChange, ChangeOutcome, NodeInput, RaftNode, Surroundings};
use crate::{ClusterView, Departure, MemberChange, MemberTable, NodeSettings, PeerMessage, RaftStore};

pub(super) const ELECTION_TICKS: usize = 10;
pub(super) const A: MemberId = MemberId(1);
pub(super) const B: MemberId = MemberId(2);
pub(super) const C: MemberId = MemberId(3);

pub(super) struct Bench {
    pub(super) disks: BTreeMap<MemberId, SimFs>,
    /// The members that run.
    pub(super) nodes: BTreeMap<MemberId, RaftNode>,
    pub(super) departures: BTreeMap<MemberId, Departure>,
    flying: Vec<Message>,
    /// Messages for which this is true go to `delayed`.
    pub(super) delays: fn(&Message) -> bool,
    pub(super) delayed: Vec<Message>,
    /// The members whose log's writer does nothing.
    pub(super) slow_disks: Vec<MemberId>,
    election_ticks: usize,
    /// The ticks after which a member campaigns. Without an entry, they follow from its id.
    pub(super) timeouts: BTreeMap<MemberId, usize>,
}

struct Outbox<'a>(MemberId, &'a mut Vec<Message>);

impl Surroundings for Outbox<'_> {
    fn send(&mut self, to: MemberId, messages: Vec<PeerMessage>) -> bool {
        self.1.extend(messages.into_iter().map(|message| message.into_raft(self.0, to).unwrap()));
        true
    }

    fn changed(&mut self, _: &ClusterView) {}

    fn write_beside(&mut self) {}
}

pub(super) fn is_proposal(message: &Message) -> bool {
    message.msg_type == MessageType::MsgPropose
}

impl Bench {
    /// A cluster that `A` leads.
    pub(super) fn new() -> Bench {
        Bench::with_learner(None)
    }

    pub(super) fn with_learner(learner: Option<MemberId>) -> Bench {
        Bench::of(&[A, B, C], learner)
    }

    pub(super) fn of(members: &[MemberId], learner: Option<MemberId>) -> Bench {
        Bench::with_election_ticks(members, learner, ELECTION_TICKS)
    }

    pub(super) fn with_election_ticks(members: &[MemberId], learner: Option<MemberId>, election_ticks: usize) -> Bench {
        let mut table = MemberTable::founding(members.iter().map(|id| (*id, Vec::new())));
        table.members.iter_mut().for_each(|(id, row)| row.is_learner = learner == Some(*id));

        let mut bench = Bench {
            disks: BTreeMap::new(),
            nodes: BTreeMap::new(),
            departures: BTreeMap::new(),
            flying: Vec::new(),
            delays: |_| false,
            delayed: Vec::new(),
            slow_disks: Vec::new(),
            election_ticks,
            timeouts: BTreeMap::new(),
        };
        for id in members.iter().copied() {
            let (disk, store) = new_store();
            store.found(Position(0), table.clone()).unwrap();
            bench.disks.insert(id, disk);
            bench.start_on(id, store);
        }
        bench.elect(A);
        bench
    }

    pub(super) fn start(&mut self, id: MemberId) {
        self.start_on(id, self.open(id));
    }

    pub(super) fn open(&self, id: MemberId) -> RaftStore {
        reopen(&self.disks[&id])
    }

    pub(super) fn start_on(&mut self, id: MemberId, store: RaftStore) {
        store.start_at(store.trimmed()).unwrap();
        let settings = NodeSettings { id, election_ticks: self.election_ticks, tail_bytes: 16 << 10 };
        self.nodes.insert(id, RaftNode::new(settings, store).unwrap());
    }

    pub(super) fn elect(&mut self, id: MemberId) {
        self.nodes.get_mut(&id).unwrap().raw.campaign().unwrap();
        self.pass(if self.nodes.len() == self.disks.len() { 1 } else { self.election_ticks / 2 + 1 });
        assert_eq!(self.leader_of(id), Some(id));
    }

    pub(super) fn leader_of(&self, id: MemberId) -> Option<MemberId> {
        self.nodes[&id].view.standing.leader
    }

    pub(super) fn store(&self, id: MemberId) -> RaftStore {
        self.nodes[&id].raw.store().clone()
    }

    /// The frames that a member has committed and not trimmed.
    pub(super) fn frames(&self, id: MemberId) -> Vec<String> {
        let store = self.store(id);
        let entries = store.read(store.trimmed().0 + 1, store.committed().0 + 1, u64::MAX).unwrap();
        let frames = entries.iter().filter(|entry| !entry.is_table && !entry.content.is_empty());
        frames.map(|entry| String::from_utf8_lossy(&entry.content).into_owned()).collect()
    }

    pub(super) fn propose(&mut self, id: MemberId, frame: &str) {
        self.submit(id, NodeInput::Propose(frame.to_owned().into()));
    }

    /// Asks a leader to change a member.
    pub(super) fn change(&mut self, at: MemberId, id: MemberId, change: MemberChange) -> Receiver<ChangeOutcome> {
        let (reply, outcome) = oneshot::channel();
        self.submit(at, NodeInput::Change(AskedChange { id, change, successor: None }, reply));
        outcome
    }

    /// Proposes distinct frames. Every member flushes each.
    pub(super) fn write_flushed(&mut self, id: MemberId, count: usize) {
        for _ in 0..count {
            self.propose(id, &format!("after {}", self.store(id).committed()));
            self.nodes.values().for_each(|node| node.raw.store().set_flushed(node.raw.store().committed().0));
            self.pass(1);
        }
    }

    /// Submits an input, and delivers messages until none is left.
    pub(super) fn submit(&mut self, id: MemberId, input: NodeInput) {
        self.submit_one(id, input);
        while !self.flying.is_empty() {
            let message = self.flying.remove(0);
            if (self.delays)(&message) {
                self.delayed.push(message);
            } else {
                let to = MemberId(message.to);
                self.submit_one(to, as_input(message));
            }
        }
    }

    /// Delivers the delayed messages, and delays no more.
    pub(super) fn release(&mut self) {
        self.delays = |_| false;
        self.deliver_delayed();
    }

    /// Delivers the delayed messages, but none of their consequences that `delays` matches.
    pub(super) fn deliver_delayed(&mut self) {
        for message in std::mem::take(&mut self.delayed) {
            self.submit(MemberId(message.to), as_input(message));
        }
    }

    pub(super) fn pass(&mut self, ticks: usize) {
        let members: Vec<MemberId> = self.disks.keys().copied().collect();
        for _ in 0..ticks {
            members.iter().for_each(|id| self.submit(*id, NodeInput::Tick));
        }
    }

    fn submit_one(&mut self, id: MemberId, input: NodeInput) {
        let Some(node) = self.nodes.get_mut(&id) else { return };
        // Raft's own random numbers would make a test's outcome vary.
        let by_id = self.election_ticks + id.0 as usize % (self.election_ticks / 2);
        node.raw.set_election_timeout(self.timeouts.get(&id).copied().unwrap_or(by_id));
        if let Err(departure) = node.handle(input).and_then(|()| node.advance(&mut Outbox(id, &mut self.flying))) {
            self.nodes.remove(&id);
            self.departures.insert(id, departure);
        } else if node.raw.store().has_order() && !self.slow_disks.contains(&id) {
            node.raw.store().write_ordered();
            self.submit_one(id, NodeInput::Written);
        }
    }
}

pub(super) fn as_input(message: Message) -> NodeInput {
    NodeInput::Message(MemberId(message.from), PeerMessage::from_raft(message).unwrap())
}
