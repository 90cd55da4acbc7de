//! One member's raft: takes inputs, syncs what must be synced, and only then lets the messages go that depend on it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use raft::prelude::{ConfChange, Entry, Message, MessageType};
use raft::{Config, RawNode, SnapshotStatus, StateRole};
use storage::log::Standing;
use storage::{Error, MemberId, Position};
use tokio::sync::oneshot;

use crate::encoding::encode;
use crate::message::PeerMessage;
use crate::raft_lines;
use crate::reads::PendingReads;
use crate::records::{HardRecord, LogEntry};
use crate::store::RaftStore;
use crate::table::{ChangeRefusal, LOG_VERSION, MemberChange, MemberTable};

/// Finer ticks make two members stand for election at the same moment less often.
pub const TICKS_PER_HEARTBEAT: u32 = 4;
/// The log stays so many election timeouts for a member that fetches the state: 30 minutes by default.
const HOLD_ELECTIONS: usize = 1800;

/// The settings of one member.
#[derive(Clone, Copy, Debug)]
pub struct NodeSettings {
    /// Its id.
    pub id: MemberId,
    /// The ticks of silence after which it may stand for election. It waits up to half as long again.
    pub election_ticks: usize,
    /// The bytes of log that it keeps for members that lag.
    pub tail_bytes: u64,
}

/// The cluster as one member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// Term and leader.
    pub standing: Standing,
    /// The members.
    pub table: Arc<MemberTable>,
}

/// Why a member cannot go on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Departure {
    /// The leader has trimmed entries that it lacks. It must fetch the state of another member and start again.
    Behind,
    /// It was removed.
    Removed,
    /// It lacks entries that it confirmed: its directory was wiped, or is a copy.
    Forgetful,
    /// Anything else, in one line.
    Failed(String),
}

pub(crate) type ChangeOutcome = Result<MemberTable, ChangeRefusal>;

/// Everything that a node reacts to.
pub(crate) enum NodeInput {
    Tick,
    Message(MemberId, PeerMessage),
    Propose(Bytes),
    Read(oneshot::Sender<Position>),
    Change(MemberId, MemberChange, oneshot::Sender<ChangeOutcome>),
    /// Hands the leadership to this member, or to the best one.
    HandOver(Option<MemberId>),
    /// Keeps the log for a member that fetches the state.
    HoldFor(MemberId),
}

/// The effects of a node beside its disk.
pub(crate) trait Surroundings {
    /// False if a message was dropped.
    fn send(&mut self, to: MemberId, messages: Vec<PeerMessage>) -> bool;
    /// The view or the committed position may have changed.
    fn changed(&mut self, view: &ClusterView);
}

pub(crate) struct RaftNode {
    pub(crate) raw: RawNode<RaftStore>,
    pub(crate) view: ClusterView,
    store: RaftStore,
    settings: NodeSettings,
    reads: PendingReads,
    ticks: usize,
    /// Term and index of the last confirmation that was sent since the last heartbeat.
    confirmed: Option<(u64, u64)>,
    /// The tick of each member's last message.
    heard: BTreeMap<MemberId, usize>,
    /// Proposed tables, by index and term.
    changes: BTreeMap<(u64, u64), oneshot::Sender<ChangeOutcome>>,
    /// For each member that fetches the state: the index from which the log stays, and until which tick.
    holds: BTreeMap<MemberId, (u64, usize)>,
}

impl RaftNode {
    pub(crate) fn new(settings: NodeSettings, store: RaftStore) -> Result<RaftNode, Departure> {
        let table = store.table();
        let hard = store.hard();
        check_table(&table, settings.id)?;
        let config = Config {
            id: settings.id.0,
            applied: hard.commit,
            heartbeat_tick: TICKS_PER_HEARTBEAT as usize,
            election_tick: settings.election_ticks,
            max_election_tick: settings.election_ticks * 3 / 2,
            pre_vote: true,
            check_quorum: true,
            // No clock decides what a read sees.
            read_only_option: raft::ReadOnlyOption::Safe,
            max_size_per_msg: 1 << 20,
            max_inflight_msgs: 64,
            max_uncommitted_size: 64 << 20,
            max_committed_size_per_ready: 16 << 20,
            ..Config::default()
        };
        let mut raw = RawNode::new(&config, store.clone(), &raft_lines::logger())?;
        if table.voters().eq([settings.id]) {
            raw.campaign()?;
        }
        let view = ClusterView { standing: Standing { term: hard.term, leader: None }, table: Arc::new(table) };
        let reads = PendingReads::new(settings.id, hard.starts);
        let heard = Default::default();
        let changes = Default::default();
        let holds = Default::default();
        Ok(RaftNode { raw, view, store, settings, reads, ticks: 0, confirmed: None, heard, changes, holds })
    }

    /// Takes an input. `advance` must follow, after one input or several.
    pub(crate) fn handle(&mut self, input: NodeInput) -> Result<(), Departure> {
        match input {
            NodeInput::Tick => self.tick()?,
            NodeInput::Message(from, message) => self.receive(from, message)?,
            // The committer repeats a proposal that is dropped.
            NodeInput::Propose(frame) => drop(self.raw.propose(Vec::new(), frame.into())),
            NodeInput::Read(reply) => self.reads.add(reply),
            NodeInput::Change(id, change, reply) => match self.propose_change(id, &change) {
                Ok(()) => drop(self.changes.insert((self.raw.raft.raft_log.last_index(), self.raw.raft.term), reply)),
                Err(refusal) => drop(reply.send(Err(refusal))),
            },
            NodeInput::HandOver(to) => self.hand_over(to),
            NodeInput::HoldFor(id) => {
                let until = self.ticks + HOLD_ELECTIONS * self.settings.election_ticks;
                self.holds.insert(id, (self.store.committed().0, until));
            }
        }
        Ok(())
    }

    /// True if `handle` and `advance` are expected not to touch the disk for this input. Only speed depends on it.
    pub(crate) fn needs_no_disk(&self, input: &NodeInput) -> bool {
        let raft = &self.raw.raft;
        let is_light = match input {
            NodeInput::Read(_) => true,
            NodeInput::Propose(_) => !self.leads(),
            NodeInput::Message(_, message) => message.adds_nothing(raft.term),
            _ => false,
        };
        let unsent = raft.prs().iter().filter(|_| self.leads()).map(|(_, progress)| progress.next_idx);
        is_light
            && !self.raw.has_ready()
            && self.store.has_only_cached_frames(unsent.fold(raft.raft_log.applied + 1, u64::min))
    }

    fn tick(&mut self) -> Result<(), Error> {
        self.ticks += 1;
        self.raw.tick();
        if self.ticks.is_multiple_of(TICKS_PER_HEARTBEAT as usize) {
            self.reads.ask_again();
        }
        let mut holds = std::mem::take(&mut self.holds);
        holds.retain(|id, (index, until)| {
            let has_arrived = self.is_alive(*id) && self.matched(*id) > *index;
            self.leads() && self.view.table.members.contains_key(id) && !has_arrived && self.ticks < *until
        });
        self.holds = holds;
        let upto = self.holds.values().map(|(index, _)| *index).fold(self.raw.raft.raft_log.applied, u64::min);
        // A member that answers gets its entries first: without them it would have to fetch the state.
        let others = self.view.table.members.keys().filter(|id| self.leads() && self.is_alive(**id));
        self.store.drop_erased(others.map(|id| self.matched(*id)).fold(upto, u64::min))?;
        self.store.trim(upto, self.settings.tail_bytes)
    }

    fn receive(&mut self, from: MemberId, message: PeerMessage) -> Result<(), Departure> {
        let message = message.into_raft(from, self.settings.id).filter(|_| !self.view.table.removed.contains(&from));
        let Some(mut message) = message else { return Ok(()) };
        self.heard.insert(from, self.ticks);
        let log = &self.raw.raft.raft_log;
        let is_current = message.term >= self.raw.raft.term;
        match message.msg_type {
            // Passed on, they would lose their sender. The sender asks the new leader itself.
            MessageType::MsgPropose | MessageType::MsgReadIndex if !self.leads() => return Ok(()),
            MessageType::MsgReadIndex if !message.entries.iter().all(|name| self.reads.is_new(from, &name.data)) => {
                return Ok(());
            }
            MessageType::MsgHeartbeat if is_current && message.commit > log.last_index() => {
                return Err(Departure::Forgetful);
            }
            MessageType::MsgHeartbeat => self.confirmed = None,
            MessageType::MsgSnapshot
                if is_current && message.index > log.committed && !log.match_term(message.index, message.log_term) =>
            {
                return Err(Departure::Behind);
            }
            // This member has the place already, and says so as for an append of nothing.
            MessageType::MsgSnapshot => message.msg_type = MessageType::MsgAppend,
            _ => {}
        }
        // Raft refuses answers of members that it does not know, and proposals that it cannot take now.
        drop(self.raw.step(message));
        Ok(())
    }

    /// Carries out everything that raft asks for.
    pub(crate) fn advance(&mut self, around: &mut impl Surroundings) -> Result<(), Departure> {
        loop {
            self.reads.question().into_iter().for_each(|name| self.raw.read_index(name));
            if !self.raw.has_ready() {
                return Ok(());
            }
            // When one of two voters is removed, it ends as soon as it knows. The other must know first and for good:
            // it could win no election to find out. So only the other leads, and it syncs everything before it sends.
            let survivor = self.sole_survivor()?;
            if survivor.is_some_and(|survivor| survivor != self.settings.id) {
                let asks_for_votes = [MessageType::MsgRequestPreVote, MessageType::MsgRequestVote];
                self.raw.raft.msgs.retain(|message| !asks_for_votes.contains(&message.msg_type));
            }
            // Each notice of a commit makes raft repeat its confirmation. If the first was lost, a heartbeat follows.
            self.raw.raft.msgs.retain(|message| {
                let confirms = message.msg_type == MessageType::MsgAppendResponse && !message.reject;
                let place = (message.term, message.index);
                !confirms || self.confirmed.replace(place) != Some(place)
            });
            let mut ready = self.raw.ready();
            let mut unreached = Vec::new();
            let raft = &self.raw.raft;
            let stored = self.store.hard();
            let hard = HardRecord { term: raft.term, vote: raft.vote, commit: raft.raft_log.committed, ..stored };
            // A leader sends while it syncs, unless its term is not durable: an only voter elects itself at once.
            if hard.term == stored.term && survivor.is_none() {
                send(ready.take_messages(), around, &mut unreached);
            }
            ready.read_states().iter().for_each(|read| self.reads.answered(&read.request_ctx, read.index));
            let mut committed = ready.take_committed_entries();
            self.release(&committed, around);
            if ready.must_sync() || (survivor.is_some() && hard.commit > stored.commit) {
                self.store.append(ready.take_entries().into_iter().map(LogEntry::from).collect(), hard)?;
            }
            send(ready.take_messages(), around, &mut unreached);
            send(ready.take_persisted_messages(), around, &mut unreached);
            let mut rest = self.raw.advance_append(ready);
            send(rest.take_messages(), around, &mut unreached);
            self.release(rest.committed_entries(), around);
            committed.append(&mut rest.take_committed_entries());
            committed.into_iter().try_for_each(|entry| self.apply(&entry.into()))?;
            self.raw.advance_apply();
            for id in unreached {
                self.raw.report_snapshot(id, SnapshotStatus::Failure);
                self.raw.report_unreachable(id);
            }
            let leader = Some(MemberId(self.raw.raft.leader_id)).filter(|id| id.0 != raft::INVALID_ID);
            let standing = Standing { term: self.raw.raft.term, leader };
            if std::mem::replace(&mut self.view.standing, standing) != standing {
                self.reads.ask_again();
            }
            around.changed(&self.view);
        }
    }

    /// The voter that stays, if an entry that is not applied yet removes the other of two.
    fn sole_survivor(&self) -> Result<Option<MemberId>, Departure> {
        let log = &self.raw.raft.raft_log;
        if self.view.table.voters().count() == 2 {
            for entry in log.entries(log.applied + 1, None, raft::GetEntriesContext::empty(false))? {
                if let Some(next) = LogEntry::from(entry).table()?.filter(|next| next.voters().count() == 1) {
                    return Ok(next.voters().next());
                }
            }
        }
        Ok(None)
    }

    /// Lets the committer have entries that are committed and synced here.
    fn release(&self, committed: &[Entry], around: &mut impl Surroundings) {
        if let Some(last) = committed.last() {
            self.store.set_committed(last.index);
            around.changed(&self.view);
        }
    }

    fn apply(&mut self, entry: &LogEntry) -> Result<(), Departure> {
        if let Some(table) = entry.table()? {
            // With the commit on the disk, no start goes back to the voters before.
            self.store.append(Vec::new(), self.store.hard())?;
            check_table(&table, self.settings.id)?;
            self.view.table.steps_to(&table).iter().try_for_each(|step| self.raw.apply_conf_change(step).map(drop))?;
            self.view.table = Arc::new(table);
        } else if entry.content.is_empty() {
            // A new leader answers reads from here on.
            self.reads.ask_again();
        }
        if let Some(reply) = self.changes.remove(&(entry.index, entry.term)) {
            drop(reply.send(Ok(MemberTable::clone(&self.view.table))));
        }
        // Another leader has replaced the others.
        self.changes.retain(|(index, term), _| *index > entry.index && *term >= entry.term);
        Ok(())
    }

    fn propose_change(&mut self, id: MemberId, change: &MemberChange) -> Result<(), ChangeRefusal> {
        let raft = &self.raw.raft;
        if !self.leads() || raft.has_pending_conf() || !raft.apply_to_current_term() {
            return Err(ChangeRefusal::NotNow);
        }
        let next = self.view.table.changed(id, change)?;
        self.check_health(id, change, &next)?;
        if next.removed.contains(&self.settings.id) {
            // A leader that ends could leave the others unaware that its removal is committed.
            self.hand_over(None);
            return Err(ChangeRefusal::NotNow);
        }
        let mut content = Vec::new();
        encode(&next, &mut content);
        self.raw.propose_conf_change(content, ConfChange::default()).map_err(|_| ChangeRefusal::NotNow)
    }

    /// Refuses a change after which the cluster could lack a majority. The step from one voter to two has no other way.
    fn check_health(&self, id: MemberId, change: &MemberChange, next: &MemberTable) -> Result<(), ChangeRefusal> {
        let table = &self.view.table;
        let last = self.raw.raft.raft_log.last_index();
        let started = next.majority(|id| next.published(id).is_some() || self.is_alive(id));
        Err(match change {
            MemberChange::Add(_) if !started && table.voters().count() > 1 => ChangeRefusal::TooFewStarted,
            MemberChange::Add(_) if !table.voters().all(|voter| voter == id || self.is_alive(voter)) => {
                ChangeRefusal::Unhealthy
            }
            MemberChange::Remove if !started => ChangeRefusal::TooFewStarted,
            MemberChange::Remove if !next.majority(|id| self.is_alive(id)) => ChangeRefusal::Unhealthy,
            MemberChange::Promote if !self.is_alive(id) || self.matched(id) < last - last / 10 => {
                ChangeRefusal::LearnerBehind
            }
            _ => return Ok(()),
        })
    }

    fn hand_over(&mut self, to: Option<MemberId>) {
        let others = self.view.table.voters().filter(|id| *id != self.settings.id && self.is_alive(*id));
        let best = others.max_by_key(|id| (self.matched(*id), self.heard.get(id)));
        if let Some(to) = to.or(best).filter(|_| self.leads()) {
            self.raw.transfer_leader(to.0);
        }
    }

    fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    fn is_alive(&self, id: MemberId) -> bool {
        id == self.settings.id || self.heard.get(&id).is_some_and(|at| self.ticks - at <= self.settings.election_ticks)
    }

    fn matched(&self, id: MemberId) -> u64 {
        self.raw.raft.prs().get(id.0).map_or(0, |progress| progress.matched)
    }
}

/// Adds the members that raft is to probe again: a message was dropped, or the member has to fetch the state.
fn send(mut messages: Vec<Message>, around: &mut impl Surroundings, unreached: &mut Vec<u64>) {
    while let Some(to) = messages.first().map(|message| message.to) {
        let has_notice =
            messages.iter().any(|message| (message.to, message.msg_type) == (to, MessageType::MsgSnapshot));
        let together = messages.extract_if(.., |message| message.to == to).filter_map(PeerMessage::from_raft);
        if !around.send(MemberId(to), together.collect()) || has_notice {
            unreached.push(to);
        }
    }
}

fn check_table(table: &MemberTable, id: MemberId) -> Result<(), Departure> {
    match table.log_version {
        _ if table.removed.contains(&id) => Err(Departure::Removed),
        ..=LOG_VERSION => Ok(()),
        newer => {
            Err(Departure::Failed(format!("the cluster has log version {newer}, this release knows {LOG_VERSION}")))
        }
    }
}

impl From<Error> for Departure {
    fn from(error: Error) -> Departure {
        Departure::Failed(error.to_string())
    }
}

impl From<raft::Error> for Departure {
    fn from(error: raft::Error) -> Departure {
        Departure::Failed(format!("raft: {error}"))
    }
}

impl fmt::Display for Departure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Departure::Behind => "this member is too far behind, and starts again from the state of another",
            Departure::Removed => "this member was removed from the cluster; delete its data directory",
            Departure::Forgetful => {
                "this member has already been bootstrapped, and its data directory lacks what it confirmed; \
                 remove the member, and add it again with an empty directory"
            }
            Departure::Failed(why) => why,
        })
    }
}
