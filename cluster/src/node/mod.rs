//! One member's raft: it takes inputs, fsyncs what must be durable, and only then sends the messages that depend on it.
//!
//! Each file adds one rule to raft-rs:
//!
//! - `ready.rs` persists, sends and applies. `syncs.rs` lets raft go on during an fsync.
//! - `votes.rs` makes a candidate wait for all voters, and `divergence.rs` notices a log that contradicts the leader's.
//! - `proposals.rs` drops late and repeated proposals. `changes.rs` guards changes of the members.
//! - `short_reads.rs` answers a follower's read without a round of heartbeats.
//! - `flow.rs` and `catch_up.rs` send entries to followers. `pins.rs` keeps the log during a snapshot transfer.
//! - `pace.rs` reacts to a slow disk, and `out_of_space.rs` to a full one.
//! - `blockage.rs` notices writes that do not commit. `resignation.rs` deposes a leader whose network is the cause.
//!
//! The rules change raft's state only through `adapter.rs`, which lists each edit. The facts that they exchange travel
//! in message fields that raft does not read (`notes.rs`), so members of older releases ignore them.

mod adapter;
mod blockage;
mod catch_up;
mod changes;
mod divergence;
mod flow;
mod notes;
mod out_of_space;
mod pace;
mod pins;
mod proposals;
mod ready;
mod resignation;
mod short_reads;
mod syncs;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use raft::StateRole;
use raft::prelude::{Message, MessageType};
use storage::wal::Standing;
use storage::{Error, MemberId, Position};
use tokio::sync::oneshot;

use self::adapter::RaftAdapter;
pub use self::blockage::WriteBlockage;
use self::blockage::WriteWaits;
pub(crate) use self::changes::AskedChange;
use self::changes::RollCall;
use self::notes::{LeaderTick, MessageNotes};
use self::pace::Pace;
use self::pins::LogPins;
pub(crate) use self::pins::TransferEvent;
use self::proposals::Proposals;
use self::resignation::{LeaderTrouble, Resignation};
use self::syncs::Unsynced;
use self::votes::{PreVoteAnswer, PreVotes};
use crate::guards::reluctant::ReluctantMembers;
use crate::message::PeerMessage;
use crate::reads::PendingReads;
use crate::store::RaftStore;
use crate::table::{ChangeRefusal, LOG_VERSION, MemberTable};

/// The ticks per heartbeat interval. Finer ticks make it rarer that two members campaign at the same moment.
pub const TICKS_PER_HEARTBEAT: u32 = 4;

/// The settings of one member.
#[derive(Clone, Copy, Debug)]
pub struct NodeSettings {
    /// The id of this member.
    pub id: MemberId,
    /// The election timeout, in ticks. The member campaigns after one to two timeouts without a leader.
    pub election_ticks: usize,
    /// The size of the log's *tail*: the newest entries, which are kept for lagging members even after their writes
    /// have reached the database file.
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
    /// The leader has trimmed entries that this member lacks, or this member has begun a resync. The member must fetch
    /// a snapshot from another member and start again.
    #[error("this member is too far behind, and starts again from the state of another")]
    Behind,
    /// This member was removed from the cluster.
    // Keep etcd's wording up to the first semicolon of this message: start scripts search the log for it.
    #[error(
        "the member has been permanently removed from the cluster; it can return only through member add, \
         and then with an empty directory and --initial-cluster-state=existing; or with --rejoin. After a \
         --force-new-cluster elsewhere, this directory may have writes that the cluster lacks"
    )]
    Removed,
    /// This member lacks entries that it has acknowledged to the leader: its directory was wiped, or is a copy.
    #[error(
        "this member has already been bootstrapped, and its data directory lacks what it confirmed; \
         remove the member, and add it again with an empty directory and --initial-cluster-state=existing"
    )]
    Forgetful,
    /// This member may have writes that its cluster lacks. The text is also stored as the reason in its `StartBan`.
    #[error("{0}")]
    Diverged(String),
    /// Any other failure, described in one line.
    #[error("{0}")]
    Failed(String),
}

pub(crate) type ChangeOutcome = Result<MemberTable, ChangeRefusal>;

/// Everything that a node reacts to.
pub(crate) enum NodeInput {
    Tick,
    /// Wakes the Raft thread, and has no other effect.
    Wake,
    Message(MemberId, PeerMessage),
    Propose(Bytes),
    Read(oneshot::Sender<Position>),
    Change(AskedChange, oneshot::Sender<ChangeOutcome>),
    /// Transfers the leadership to the given member, or else to the best successor.
    HandOver(Option<MemberId>),
    Transfer(MemberId, TransferEvent),
    /// Begins a resync, in which this member replaces its data by another member's snapshot. The string is the reason.
    StartOver(String),
    /// The reader has loaded the requested old entries into memory.
    EntriesRead,
    /// The log's writer has finished a write.
    Written,
    /// The connection to the leader has broken. The last proposal may be lost, so its repeat must not be dropped as a
    /// duplicate.
    LinkBroken,
    /// Frees the log entries whose writes are in the database file, even if a lagging member needs them.
    ShedLog,
}

/// The node's side effects: sending messages, reporting changes, and starting disk work on other threads.
pub(crate) trait Surroundings {
    /// Sends `messages` to the member `to`. Returns false if at least one of them was dropped.
    fn send(&mut self, to: MemberId, messages: Vec<PeerMessage>) -> bool;
    /// Reports that `view` or the log's committed position may have changed.
    fn changed(&mut self, view: &ClusterView);
    /// Asks another thread to call `RaftStore::write_ordered`; `NodeInput::Written` follows.
    fn write_beside(&mut self);
    /// Asks another thread to read log entries from the disk, starting at index `first`; `NodeInput::EntriesRead`
    /// follows. Returns false if the node must read the entries itself.
    fn read_ahead(&mut self, _first: u64) -> bool {
        false
    }
}

pub(crate) struct RaftNode {
    pub(crate) raw: RaftAdapter,
    pub(crate) view: ClusterView,
    pub(crate) reluctant: ReluctantMembers,
    /// The members that do not answer this member's probes. Raft cannot tell a follower which members are unreachable,
    /// because followers exchange no Raft messages.
    pub(crate) absent: Arc<Mutex<BTreeSet<MemberId>>>,
    store: RaftStore,
    settings: NodeSettings,
    reads: PendingReads,
    ticks: usize,
    /// The commit index at the last check of `store_commit_at_rest`, which checks once per election timeout. If the
    /// index is the same at the next check, the log is idle.
    resting_commit: u64,
    /// The last two samples of the commit index, older first, taken four times per election timeout. A leadership
    /// transfer prefers a follower whose log reaches the older one.
    recent_commits: [u64; 2],
    /// The index of the last entry that every member is known to have.
    pub(crate) everywhere: u64,
    /// The term and index of the last successful `MsgAppendResponse` that this member has sent since it last received a
    /// heartbeat. An identical response is not sent again.
    confirmed: Option<(u64, u64)>,
    /// For each other member, the tick at which its last message arrived.
    heard: BTreeMap<MemberId, usize>,
    /// The reply channels of the proposed membership changes, by the index and term of their log entries.
    changes: BTreeMap<(u64, u64), oneshot::Sender<ChangeOutcome>>,
    roll_call: Option<RollCall>,
    /// How many membership changes have had to check first that the voters answer (see `changes.rs`). The count makes
    /// the heartbeat context of each check unique.
    roll_calls: u64,
    pins: LogPins,
    proposals: Proposals,
    unsynced: Unsynced,
    pace: Pace,
    pre_votes: PreVotes,
    write_waits: WriteWaits,
    trouble: LeaderTrouble,
    resignation: Resignation,
    /// The followers that were sent an empty append in this heartbeat interval, to check that their entries have
    /// arrived.
    asked_for_arrival: BTreeSet<MemberId>,
    /// True while the log is out of space. The raft-rs state in `raw` is then ahead of the disk, and must not be used.
    is_silent: bool,
}

impl RaftNode {
    pub(crate) fn new(settings: NodeSettings, store: RaftStore) -> Result<RaftNode, Departure> {
        store.drop_queued()?;
        let table = store.table();
        let hard = store.hard();
        check_table(&table, settings.id)?;
        Ok(RaftNode {
            raw: RaftAdapter::new(settings, &store)?,
            view: ClusterView { standing: Standing { term: hard.term, leader: None }, table: Arc::new(table) },
            reluctant: ReluctantMembers::default(),
            absent: Arc::default(),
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
            write_waits: WriteWaits::default(),
            trouble: LeaderTrouble::default(),
            resignation: Resignation::default(),
            asked_for_arrival: BTreeSet::new(),
            is_silent: false,
        })
    }

    /// Processes `input`. Call `advance` afterwards, once per input or once per batch of inputs.
    pub(crate) fn handle(&mut self, input: NodeInput) -> Result<(), Departure> {
        match input {
            NodeInput::Read(reply) => self.reads.add(reply),
            NodeInput::Transfer(id, step) => self.record_transfer(id, step),
            NodeInput::StartOver(reason) => return Err(self.start_over(&reason)),
            NodeInput::ShedLog => self.store.shed_for_others()?,

            NodeInput::Tick if self.is_silent => self.tick_without_space()?,
            NodeInput::Change(_, reply) if self.is_silent => drop(reply.send(Err(ChangeRefusal::NotNow))),
            _ if self.is_silent => {}

            NodeInput::Tick => self.tick()?,
            NodeInput::Wake => {}
            NodeInput::Message(from, message) => self.receive(from, message)?,
            NodeInput::Propose(frame) => {
                self.await_return(&frame);
                self.propose(self.settings.id, frame);
            }
            NodeInput::Change(asked, reply) => self.ask_for_change(asked, reply),
            NodeInput::HandOver(to) => self.hand_over(to),
            NodeInput::EntriesRead => self.send_read_entries(),
            NodeInput::Written => self.store.learn_written()?,
            NodeInput::LinkBroken => self.proposals.forget(self.settings.id),
        }
        Ok(())
    }

    /// True if `handle` and `advance` should not have to wait for the disk for `input`. A wrong guess only costs time.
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

    /// Returns how many ticks the Raft thread may sleep; the thread handles them together afterwards. Returns 1 during
    /// an election, a leader's fsync and the removal of WAL files, because those need each tick on time.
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
        self.raw.forget_silent_leader();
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
        self.time_writes();
        self.resign_if_blocked();
        self.proposals.expire(self.ticks);
        self.tick_pins();
        self.drop_unneeded_entries();
        self.store_commit_at_rest();
        let upto = self.pins.limit(self.raw.raft.raft_log.applied);
        // On a leader, `drop_erased` keeps the WAL files that are marked for erasure until every live member has their
        // entries. A member that lacks a trimmed entry would need a snapshot.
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

    fn receive(&mut self, from: MemberId, message: PeerMessage) -> Result<(), Departure> {
        let message = message.into_raft(from, self.settings.id).filter(|_| !self.view.table.removed.contains(&from));
        let Some(mut message) = message else { return Ok(()) };
        self.heard.insert(from, self.ticks);
        let is_current = message.term >= self.raw.raft.term;
        let is_for_leader = self.leads() && message.term == self.raw.raft.term;
        // After a heartbeat, allow the last `MsgAppendResponse` to be sent again. Do so even for the heartbeat of a
        // deposed leader, because that response tells it the new term.
        if message.msg_type == MessageType::MsgHeartbeat {
            self.confirmed = None;
        }
        let notes = MessageNotes::read(&message);
        if is_current {
            self.check_leader(&message, notes)?;
            self.record_notes(&message, notes);
        }

        let log = &self.raw.raft.raft_log;
        match (message.msg_type, notes) {
            // A follower drops the proposals and ReadIndex requests of other members, because forwarding would lose
            // their sender. The sender retries at the leader.
            (MessageType::MsgPropose | MessageType::MsgReadIndex, _) if !self.leads() => {}
            // Ignore a leadership transfer while the disk hangs. A candidate sends nothing until it has fsynced its
            // vote, so campaigning could cost the cluster its quorum.
            (MessageType::MsgTimeoutNow, _) if self.has_write_older_than(1) => {}
            (_, MessageNotes::Proposal { echo }) => self.take_proposal(message, echo),
            (_, MessageNotes::ReadQuestion { asked_in }) => self.take_read(message, asked_in),
            (MessageType::MsgRequestPreVote | MessageType::MsgRequestVote, _) if self.is_odd_candidate(&message) => {}
            (MessageType::MsgRequestPreVote, _) => self.take_candidate(message),
            (_, MessageNotes::PreVoteAnswer { has_just_had_leader }) => {
                self.take_pre_vote(PreVoteAnswer { message, has_just_had_leader });
            }
            (MessageType::MsgHeartbeatResponse, _) if is_for_leader => self.take_heartbeat_answer(message),
            (MessageType::MsgAppendResponse, _) if is_for_leader && !message.reject => self.take_confirmation(message),
            (MessageType::MsgSnapshot, _)
                if is_current && message.index > log.committed && !log.match_term(message.index, message.log_term) =>
            {
                return Err(Departure::Behind);
            }
            // A `MsgSnapshot` that gets here needs no transfer, because it is stale or this member has the entry at
            // which it ends. Answer it like an empty append.
            (MessageType::MsgAppend | MessageType::MsgSnapshot, _) => {
                message.msg_type = MessageType::MsgAppend;
                self.take_append(message);
            }
            _ => self.raw.step(message),
        }
        Ok(())
    }

    fn record_notes(&mut self, message: &Message, notes: MessageNotes) {
        match notes {
            MessageNotes::Append { sent_at } => {
                self.proposals.record_leader(sent_at);
                self.record_returns(&message.entries);
            }
            MessageNotes::Heartbeat { sent_at, is_commit_everywhere, pin, .. } => {
                self.proposals.record_leader(sent_at);
                self.record_pin(pin);
                if is_commit_everywhere {
                    self.everywhere = message.commit;
                }
            }
            MessageNotes::HeartbeatAnswer { is_reluctant, report, pin } => {
                self.record_report(MemberId(message.from), report);
                self.record_pin(pin);
                self.reluctant.set(MemberId(message.from), is_reluctant);
                self.record_presence(message);
            }
            _ => {}
        }
    }

    /// Returns the extra facts to send with `message`, in fields that raft does not read (see `notes.rs`).
    fn notes_for(&self, message: &Message) -> MessageNotes {
        let raft = &self.raw.raft;
        let sent_at = Some(LeaderTick { term: message.term, tick: self.ticks as u64 });
        match message.msg_type {
            MessageType::MsgAppend => MessageNotes::Append { sent_at },
            MessageType::MsgHeartbeat => MessageNotes::Heartbeat {
                sent_at,
                committed_term: raft.raft_log.term(message.commit).ok(),
                is_commit_everywhere: message.commit <= self.everywhere,
                pin: self.pins.name_one(self.leads(), self.ticks),
            },
            MessageType::MsgHeartbeatResponse => MessageNotes::HeartbeatAnswer {
                is_reluctant: self.reluctant.contains(self.settings.id) || self.has_resigned_lately(),
                report: self.report_to(MemberId(message.to)),
                pin: self.pins.name_one(false, self.ticks),
            },
            MessageType::MsgPropose => MessageNotes::Proposal { echo: self.proposals.echo(raft.term) },
            MessageType::MsgReadIndex => MessageNotes::ReadQuestion { asked_in: Some(raft.term) },
            MessageType::MsgRequestPreVoteResponse => {
                MessageNotes::PreVoteAnswer { has_just_had_leader: self.has_just_had_leader() }
            }
            _ => MessageNotes::Other,
        }
    }

    /// Persists, sends and applies everything that raft has ready.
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
        // A member whose disk hangs cannot vote. So such a leader transfers the leadership only if the other live
        // voters form a quorum.
        if self.has_write_older_than(1) && !self.view.table.majority(|id| id != self.settings.id && self.is_alive(id)) {
            return;
        }

        if let Some(to) = to.or(self.best_successor(self.recent_commits[0])).filter(|_| self.leads()) {
            self.raw.transfer_leader(to.0);
        }
    }

    /// Returns the other live voter with the longest log; `None` if no other voter is alive. A voter that does not
    /// avoid the leadership (is not *reluctant*) is preferred if its log reaches the index `needed`.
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
