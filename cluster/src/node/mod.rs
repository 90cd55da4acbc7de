//! One member's raft: it takes inputs, fsyncs what must be durable, and only then sends the messages that depend on it.
//!
//! Each file adds one rule to raft-rs:
//!
//! - `ready.rs` persists, sends and applies. `syncs.rs` lets raft go on during an fsync.
//! - `votes.rs` lets a candidate hear all voters, and `divergence.rs` notices a log that contradicts the leader's.
//! - `proposals.rs` drops late and repeated proposals. `changes.rs` guards changes of the members.
//! - `short_reads.rs` answers a follower's read without a round of heartbeats.
//! - `flow.rs` and `catch_up.rs` feed followers. `pins.rs` keeps the log during a snapshot transfer.
//! - `pace.rs` reacts to a slow disk, and `out_of_space.rs` to a full one.
//!
//! The facts that these rules exchange travel in message fields that raft does not read (`piggyback.rs`), so members of
//! older releases ignore them.

mod catch_up;
mod changes;
mod divergence;
mod flow;
mod out_of_space;
mod pace;
mod piggyback;
mod pins;
mod proposals;
mod ready;
mod short_reads;
mod syncs;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use raft::prelude::{Message, MessageType};
use raft::{Config, RawNode, StateRole};
use storage::log::Standing;
use storage::{Error, MemberId, Position};
use tokio::sync::oneshot;

pub(crate) use self::changes::AskedChange;
use self::changes::RollCall;
use self::pace::Pace;
use self::pins::LogPins;
pub(crate) use self::pins::TransferEvent;
use self::proposals::Proposals;
use self::syncs::Unsynced;
use self::votes::PreVotes;
use crate::guards::reluctant::ReluctantMembers;
use crate::message::PeerMessage;
use crate::raft_logger;
use crate::reads::PendingReads;
use crate::store::RaftStore;
use crate::table::{ChangeRefusal, LOG_VERSION, MemberTable};

/// Finer ticks make two members stand for election at the same moment less often.
pub const TICKS_PER_HEARTBEAT: u32 = 4;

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
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Departure {
    /// The leader has trimmed entries that it lacks. It must fetch a snapshot from another member and start again.
    #[error("this member is too far behind, and starts again from the state of another")]
    Behind,
    /// It was removed.
    // Start scripts for etcd wait for the words before the semicolon.
    #[error(
        "the member has been permanently removed from the cluster; it can return only through member add, \
         with an empty directory or with --rejoin. After a --force-new-cluster elsewhere, this directory may \
         have writes that the cluster lacks"
    )]
    Removed,
    /// It lacks entries that it confirmed: its directory was wiped, or is a copy.
    #[error(
        "this member has already been bootstrapped, and its data directory lacks what it confirmed; \
         remove the member, and add it again with an empty directory"
    )]
    Forgetful,
    /// Anything else, in one line.
    #[error("{0}")]
    Failed(String),
}

pub(crate) type ChangeOutcome = Result<MemberTable, ChangeRefusal>;

/// Everything that a node reacts to.
pub(crate) enum NodeInput {
    Tick,
    /// Only wakes the thread.
    Wake,
    Message(MemberId, PeerMessage),
    Propose(Bytes),
    Read(oneshot::Sender<Position>),
    Change(AskedChange, oneshot::Sender<ChangeOutcome>),
    /// Hands the leadership to this member, or to the best one.
    HandOver(Option<MemberId>),
    /// Pins the log for a member that fetches a snapshot.
    PinFor(MemberId),
    Transfer(MemberId, TransferEvent),
    /// Begins a resync, for this reason.
    StartOver(String),
    /// Old entries are in memory now.
    EntriesRead,
    /// The log's writer has finished.
    Written,
    /// The connection to the leader has broken, perhaps with a proposal on it.
    LinkBroken,
    /// Frees the flushed part of the log, whoever may need it.
    ShedLog,
}

/// The effects of a node beside its disk.
pub(crate) trait Surroundings {
    /// False if a message was dropped.
    fn send(&mut self, to: MemberId, messages: Vec<PeerMessage>) -> bool;
    /// The view or the committed position may have changed.
    fn changed(&mut self, view: &ClusterView);
    /// Asks another thread to call `RaftStore::write_ordered`; `NodeInput::Written` follows.
    fn write_beside(&mut self);
    /// Asks another thread to read old entries from this index on; `NodeInput::EntriesRead` follows. False means that
    /// the node must read them itself.
    fn read_ahead(&mut self, _first: u64) -> bool {
        false
    }
}

pub(crate) struct RaftNode {
    pub(crate) raw: RawNode<RaftStore>,
    pub(crate) view: ClusterView,
    pub(crate) reluctant: ReluctantMembers,
    store: RaftStore,
    settings: NodeSettings,
    reads: PendingReads,
    ticks: usize,
    /// The commit at the last check, which runs once per election timeout.
    resting_commit: u64,
    /// The commits at the last two quarters of an election timeout, the older one first.
    recent_commits: [u64; 2],
    /// The last entry that every member is known to have.
    pub(crate) everywhere: u64,
    /// Term and index of the last confirmation that was sent since the last heartbeat.
    confirmed: Option<(u64, u64)>,
    /// The tick of each member's last message.
    heard: BTreeMap<MemberId, usize>,
    /// Proposed tables, by index and term.
    changes: BTreeMap<(u64, u64), oneshot::Sender<ChangeOutcome>>,
    roll_call: Option<RollCall>,
    /// Counts them.
    roll_calls: u64,
    pins: LogPins,
    proposals: Proposals,
    unsynced: Unsynced,
    pace: Pace,
    pre_votes: PreVotes,
    /// The members that were asked since the last heartbeat whether their entries have arrived.
    asked_for_arrival: BTreeSet<MemberId>,
    /// True while the log is out of space. `raw` is ahead of the files then, and must not be used.
    is_silent: bool,
}

/// Raft as it starts from the files.
fn new_raft(settings: NodeSettings, store: &RaftStore) -> Result<RawNode<RaftStore>, Departure> {
    let config = Config {
        id: settings.id.0,
        applied: store.hard().commit,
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
    let mut raw = RawNode::new(&config, store.clone(), &raft_logger::logger())?;
    if store.table().voters().eq([settings.id]) {
        raw.campaign()?;
    }
    Ok(raw)
}

impl RaftNode {
    pub(crate) fn new(settings: NodeSettings, store: RaftStore) -> Result<RaftNode, Departure> {
        store.drop_queued()?;
        let table = store.table();
        let hard = store.hard();
        check_table(&table, settings.id)?;
        Ok(RaftNode {
            raw: new_raft(settings, &store)?,
            view: ClusterView { standing: Standing { term: hard.term, leader: None }, table: Arc::new(table) },
            reluctant: ReluctantMembers::default(),
            recent_commits: [0; 2],
            store,
            settings,
            reads: PendingReads::new(settings.id, hard.starts),
            ticks: 0,
            resting_commit: 0,
            everywhere: 0,
            confirmed: None,
            heard: BTreeMap::new(),
            changes: BTreeMap::new(),
            roll_call: None,
            roll_calls: 0,
            pins: LogPins::default(),
            proposals: Proposals::default(),
            unsynced: Unsynced::default(),
            pace: Pace::default(),
            pre_votes: PreVotes::default(),
            asked_for_arrival: BTreeSet::new(),
            is_silent: false,
        })
    }

    /// Takes an input. `advance` must follow, after one input or several.
    pub(crate) fn handle(&mut self, input: NodeInput) -> Result<(), Departure> {
        match input {
            NodeInput::Read(reply) => self.reads.add(reply),
            NodeInput::PinFor(id) => self.pin_for(id),
            NodeInput::Transfer(id, step) => self.record_transfer(id, step),
            NodeInput::StartOver(reason) => return Err(self.start_over(&reason)),
            NodeInput::ShedLog => self.store.shed_for_others()?,

            NodeInput::Tick if self.is_silent => self.tick_without_space()?,
            NodeInput::Change(_, reply) if self.is_silent => drop(reply.send(Err(ChangeRefusal::NotNow))),
            _ if self.is_silent => {}

            NodeInput::Tick => self.tick()?,
            NodeInput::Wake => {}
            NodeInput::Message(from, message) => self.receive(from, message)?,
            NodeInput::Propose(frame) => self.propose(self.settings.id, frame),
            NodeInput::Change(asked, reply) => self.ask_for_change(asked, reply),
            NodeInput::HandOver(to) => self.hand_over(to),
            NodeInput::EntriesRead => self.send_read_entries(),
            NodeInput::Written => self.store.learn_written()?,
            NodeInput::LinkBroken => self.proposals.forget(self.settings.id),
        }
        Ok(())
    }

    /// True if `handle` and `advance` are expected not to wait for the disk for this input. Only speed depends on it.
    pub(crate) fn needs_no_disk(&self, input: &NodeInput) -> bool {
        let raft = &self.raw.raft;
        let is_light = match input {
            NodeInput::Read(_) | NodeInput::Propose(_) => true,
            NodeInput::Message(_, message) => message.is_routine(raft.term, raft.raft_log.last_index()),
            _ => false,
        };
        let unsent = raft.prs().iter().filter(|_| self.leads()).map(|(_, progress)| progress.next_idx);
        is_light
            && !self.is_silent
            && self.roll_call.is_none()
            && !self.raw.has_ready()
            && self.store.has_only_cached_frames(unsent.fold(raft.raft_log.applied + 1, u64::min))
    }

    /// The ticks that may come together, at the time of the last. An election, a wait for the leader's disk and the
    /// removal of files need each tick at its time.
    pub(crate) fn ticks_to_sleep(&self) -> u32 {
        let raft = &self.raw.raft;
        if self.view.standing.leader.is_none() || self.store.has_file_to_free() {
            return 1;
        }

        let spare = if !self.leads() {
            self.settings.election_ticks.saturating_sub(raft.election_elapsed)
        } else if self.store.has_order() {
            1
        } else {
            (TICKS_PER_HEARTBEAT as usize).saturating_sub(raft.heartbeat_elapsed())
        };
        u32::try_from(spare).unwrap_or(u32::MAX).clamp(1, TICKS_PER_HEARTBEAT)
    }

    fn tick(&mut self) -> Result<(), Error> {
        self.ticks += 1;
        self.raw.tick();
        self.forget_silent_leader();
        if self.ticks.is_multiple_of(TICKS_PER_HEARTBEAT as usize) {
            self.reads.ask_again();
            self.asked_for_arrival.clear();
            self.call_the_roll();
        }
        if self.ticks.is_multiple_of(self.settings.election_ticks.div_ceil(4)) {
            self.recent_commits = [self.recent_commits[1], self.raw.raft.raft_log.committed];
        }
        self.count_pre_votes();
        self.compare_disks();
        self.proposals.expire(self.ticks);
        self.tick_pins();
        self.drop_unneeded_entries();
        self.store_commit_at_rest();
        let upto = self.pins.limit(self.raw.raft.raft_log.applied);
        // Keep the entries that a live member lacks: without them it would need a snapshot.
        let others = self.view.table.members.keys().filter(|id| self.leads() && self.is_alive(**id));
        self.store.drop_erased(others.map(|id| self.matched(*id)).fold(upto, u64::min));
        let started =
            self.view.table.members.keys().filter(|id| self.leads() && self.view.table.published(**id).is_some());
        let upto = upto.min(self.store.limit_for_absent(started.map(|id| self.matched(*id))));
        if self.leads() {
            self.everywhere = self.view.table.members.keys().map(|id| self.matched(*id)).min().unwrap_or(0);
        }
        self.store.shorten_at_rest(upto.min(self.everywhere));
        self.store.trim(upto, self.settings.tail_bytes);
        self.store.check_reads()
    }

    /// Raft forgets a leader only when it campaigns. So a learner that is cut off would report its leader for ever.
    fn forget_silent_leader(&mut self) {
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Follower && !raft.promotable() && raft.pass_election_timeout() {
            raft.leader_id = raft::INVALID_ID;
        }
    }

    fn receive(&mut self, from: MemberId, message: PeerMessage) -> Result<(), Departure> {
        let message = message.into_raft(from, self.settings.id).filter(|_| !self.view.table.removed.contains(&from));
        let Some(mut message) = message else { return Ok(()) };
        self.heard.insert(from, self.ticks);
        let is_current = message.term >= self.raw.raft.term;
        let is_for_leader = self.leads() && message.term == self.raw.raft.term;
        // Also for a leader of an earlier term: the answer that tells it of the new term is a confirmation too.
        if message.msg_type == MessageType::MsgHeartbeat {
            self.confirmed = None;
        }
        if is_current {
            self.check_leader(&message)?;
            self.read_piggyback(&message);
        }
        let log = &self.raw.raft.raft_log;
        match message.msg_type {
            // Passed on, they would lose their sender. The sender asks the new leader itself.
            MessageType::MsgPropose | MessageType::MsgReadIndex if !self.leads() => {}
            // A candidate answers nobody until its vote is fsynced, which could cost the leader its quorum.
            MessageType::MsgTimeoutNow if self.has_write_older_than(1) => {}
            MessageType::MsgPropose => self.take_proposal(message),
            MessageType::MsgReadIndex => self.take_read(message),
            MessageType::MsgRequestPreVote | MessageType::MsgRequestVote if self.is_odd_candidate(&message) => {}
            MessageType::MsgRequestPreVote => self.take_candidate(message),
            MessageType::MsgRequestPreVoteResponse => self.take_pre_vote(message),
            MessageType::MsgHeartbeatResponse if is_for_leader => self.take_heartbeat_answer(message),
            MessageType::MsgAppendResponse if is_for_leader && !message.reject => self.take_confirmation(message),
            MessageType::MsgSnapshot
                if is_current && message.index > log.committed && !log.match_term(message.index, message.log_term) =>
            {
                return Err(Departure::Behind);
            }
            // If this member has the entry at which a snapshot ends, it confirms that like an empty append.
            MessageType::MsgAppend | MessageType::MsgSnapshot => {
                message.msg_type = MessageType::MsgAppend;
                self.take_append(message);
            }
            // Raft refuses answers of members that it does not know.
            _ => drop(self.raw.step(message)),
        }
        Ok(())
    }

    fn read_piggyback(&mut self, message: &Message) {
        match message.msg_type {
            MessageType::MsgAppend => self.proposals.record_leader(message),
            MessageType::MsgHeartbeat => {
                self.proposals.record_leader(message);
                self.record_pin(message);
                if piggyback::is_commit_everywhere(message) {
                    self.everywhere = message.commit;
                }
            }
            MessageType::MsgHeartbeatResponse => {
                self.record_pin(message);
                self.reluctant.set(MemberId(message.from), piggyback::is_reluctant(message));
                self.record_presence(message);
            }
            _ => {}
        }
    }

    fn write_piggyback(&self, message: &mut Message) {
        match message.msg_type {
            MessageType::MsgPropose => self.proposals.stamp(message, self.raw.raft.term),
            MessageType::MsgReadIndex => piggyback::set_asked_in(message, self.raw.raft.term),
            MessageType::MsgAppend => piggyback::set_sent_at(message, self.ticks as u64),
            MessageType::MsgHeartbeat => {
                piggyback::set_sent_at(message, self.ticks as u64);
                piggyback::set_committed_term(message, self.raw.raft.raft_log.term(message.commit).unwrap_or(0));
                piggyback::set_is_commit_everywhere(message, message.commit <= self.everywhere);
                self.pins.name_one(message, self.leads(), self.ticks);
            }
            MessageType::MsgHeartbeatResponse => {
                piggyback::set_is_reluctant(message, self.reluctant.contains(self.settings.id));
                self.pins.name_one(message, false, self.ticks);
            }
            MessageType::MsgRequestPreVoteResponse => {
                piggyback::set_has_just_had_leader(message, self.has_just_had_leader())
            }
            MessageType::MsgReadIndexResp => {
                message.entries.iter_mut().for_each(|name| PendingReads::untag(&mut name.data))
            }
            _ => {}
        }
    }

    /// Does everything that raft asks for.
    pub(crate) fn advance(&mut self, around: &mut impl Surroundings) -> Result<(), Departure> {
        if self.is_silent {
            return Ok(());
        }
        match self.work_off(around) {
            Err(_) if self.store.is_out_of_space() => self.fall_silent(around),
            outcome => outcome?,
        }
        Ok(())
    }

    fn hand_over(&mut self, to: Option<MemberId>) {
        // A leader whose disk hangs cannot vote, so the others must be a quorum.
        if self.has_write_older_than(1) && !self.view.table.majority(|id| id != self.settings.id && self.is_alive(id)) {
            return;
        }

        if let Some(to) = to.or(self.best_successor(self.recent_commits[0])).filter(|_| self.leads()) {
            self.raw.transfer_leader(to.0);
        }
    }

    /// The voter with the longest log. One that is willing to lead goes first, if its log reaches `needed`.
    fn best_successor(&self, needed: u64) -> Option<MemberId> {
        let is_preferred = |id| !self.reluctant.contains(id) && self.matched(id) >= needed;
        let others = self.view.table.voters().filter(|id| *id != self.settings.id && self.is_alive(*id));
        others.max_by_key(|id| (is_preferred(*id), self.matched(*id), self.heard.get(id)))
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
