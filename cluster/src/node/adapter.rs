//! The only code that can change raft-rs's state. Other files read that state through `Deref`.
//!
//! Most methods pass a call on to `RawNode`. The others edit raft's outbox, its progress of a follower, or its role.
//! Each edit relies on a behaviour of raft-rs 0.7, so check this table before an upgrade. The tests are in `tests/`.
//!
//! | raft-rs | our change | why it is safe | test |
//! |---|---|---|---|
//! | forgets a leader only when it campaigns, which a learner never does | `forget_silent_leader` | a learner has no vote, and the next heartbeat names the leader again | `a_learner_has_no_leader_while_it_is_cut_off` |
//! | resends entries after each answer to a heartbeat | `step_without_resending`, then `ask_for_arrival` | raft still counts the answer for reads and quorum; the empty append is one that raft could send | `entries_on_a_slow_link_are_sent_once_and_lost_ones_again` |
//! | resumes a paused probe only at the answer to a heartbeat | `resume_lost_probe` | a repeated append changes no log | the same |
//! | expects a call when entries that were not in memory have been read | `send_append` | raft builds the append itself | `a_full_log_frees_space_as_soon_as_its_entries_are_flushed` |
//! | answers an append below its commit index by acknowledging that index, without comparing the logs | `step_confirming_at_most` | the member acknowledges less than it has | `a_member_with_a_diverged_log_confirms_nothing_and_ends` |
//! | gives a context only to the heartbeats of a read | `ping_with` | raft ignores an answer whose context names no read | `a_change_needs_answers_from_after_it_was_asked_for` |
//! | confirms each read with a round of heartbeats | `answer_read` | the requesting follower and the leader are a quorum; see `short_reads.rs` | `each_wrong_rule_for_short_reads_is_caught` |
//! | ignores a pre-vote while it has a leader | `step_or_refuse` | a refusal elects nobody | `a_rolled_back_member_gives_way_to_a_complete_copy_that_answers_late` |
//! | campaigns as soon as a quorum grants its pre-vote | `become_follower` | term and vote stay, as after a lost pre-vote | the same |
//! | keeps a leader as long as a quorum answers its heartbeats | `become_follower` | raft does the same to a leader without quorum | `a_leader_whose_entries_reach_no_quorum_is_replaced_and_can_lead_again_once_mended` |
//! | sends every request for a vote, and repeats successful append responses | `retain_messages` | Raft allows the loss of any message | `a_reluctant_member_lets_another_win_without_delay`, `a_member_that_is_a_term_ahead_tells_the_leader_again_if_its_answer_was_lost` |
//!
//! Two more changes need no access to raft's state. `notes.rs` fills message fields that raft does not read, and
//! `out_of_space.rs` sends a `MsgTimeoutNow` of its own.

use std::ops::Deref;

use bytes::Bytes;
use raft::prelude::{ConfChange, Entry, Message, MessageType};
use raft::{Config, ProgressState, RawNode, Ready, SnapshotStatus, StateRole};

use super::{NodeSettings, TICKS_PER_HEARTBEAT};
use crate::raft_logger;
use crate::store::RaftStore;

/// The most bytes of entries in one append. A single larger entry is sent alone.
pub(super) const APPEND_BYTES_MAX: u64 = 1 << 20;

/// One member's raft-rs.
pub(crate) struct RaftAdapter(RawNode<RaftStore>);

impl Deref for RaftAdapter {
    type Target = RawNode<RaftStore>;

    fn deref(&self) -> &RawNode<RaftStore> {
        &self.0
    }
}

/// The methods that forward a call to raft-rs without changing its behaviour.
impl RaftAdapter {
    /// Starts raft from the stored log. A sole voter campaigns at once.
    pub(super) fn new(settings: NodeSettings, store: &RaftStore) -> raft::Result<RaftAdapter> {
        let config = Config {
            id: settings.id.0,
            applied: store.hard().commit,
            heartbeat_tick: TICKS_PER_HEARTBEAT as usize,
            election_tick: settings.election_ticks,
            pre_vote: true,
            check_quorum: true,
            // Reads are confirmed by a quorum, not by a leader lease, so they depend on no clock.
            read_only_option: raft::ReadOnlyOption::Safe,
            max_size_per_msg: APPEND_BYTES_MAX,
            max_inflight_msgs: 64,
            max_uncommitted_size: 64 << 20,
            max_committed_size_per_ready: 16 << 20,
            ..Config::default()
        };
        let mut raw = RawNode::new(&config, store.clone(), &raft_logger::logger())?;
        if store.table().voters().eq([settings.id]) {
            raw.campaign()?;
        }
        Ok(RaftAdapter(raw))
    }

    pub(super) fn tick(&mut self) {
        self.0.tick();
    }

    /// Steps a message. The error is ignored: raft refuses answers of unknown members, which needs no handling.
    pub(super) fn step(&mut self, message: Message) {
        drop(self.0.step(message));
    }

    /// Proposes `frame`, a batch of commands, as one log entry. Builds the message itself, because `RawNode::propose`
    /// would copy the frame.
    pub(super) fn propose(&mut self, proposer: u64, frame: Bytes) -> raft::Result<()> {
        let entries = vec![Entry { data: frame, ..Entry::default() }].into();
        self.0.step(Message { msg_type: MessageType::MsgPropose, from: proposer, entries, ..Message::default() })
    }

    pub(super) fn read_index(&mut self, name: Vec<u8>) {
        self.0.read_index(name);
    }

    pub(super) fn transfer_leader(&mut self, to: u64) {
        self.0.transfer_leader(to);
    }

    pub(super) fn propose_table(&mut self, content: Vec<u8>) -> raft::Result<()> {
        self.0.propose_conf_change(content, ConfChange::default())
    }

    pub(super) fn apply_conf_change(&mut self, change: &ConfChange) -> raft::Result<()> {
        self.0.apply_conf_change(change).map(drop)
    }

    /// Tells raft that a message or snapshot did not reach member `id`. A leader then probes that member's log again.
    pub(crate) fn report_unreachable(&mut self, id: u64) {
        self.0.report_snapshot(id, SnapshotStatus::Failure);
        self.0.report_unreachable(id);
    }

    pub(super) fn ready(&mut self) -> Ready {
        self.0.ready()
    }

    pub(super) fn advance_append_async(&mut self, ready: Ready) {
        self.0.advance_append_async(ready);
    }

    pub(super) fn on_persist_ready(&mut self, number: u64) {
        self.0.on_persist_ready(number);
    }

    pub(super) fn advance_apply(&mut self) {
        self.0.advance_apply();
    }

    #[cfg(test)]
    pub(crate) fn campaign(&mut self) -> raft::Result<()> {
        self.0.campaign()
    }

    /// Replaces raft's randomized election timeout.
    #[cfg(test)]
    pub(crate) fn set_election_timeout(&mut self, ticks: usize) {
        self.0.raft.set_randomized_election_timeout(ticks);
    }
}

/// The methods that change the behaviour of raft-rs, in the order of the table at the top of this file.
impl RaftAdapter {
    /// Makes a learner forget a leader that it has not heard from for an election timeout.
    pub(super) fn forget_silent_leader(&mut self) {
        let raft = &mut self.0.raft;
        if raft.state == StateRole::Follower && !raft.promotable() && raft.pass_election_timeout() {
            raft.leader_id = raft::INVALID_ID;
        }
    }

    /// Steps a heartbeat response, and keeps raft from resending the entries that are in flight to that follower.
    pub(super) fn step_without_resending(&mut self, answer: Message) {
        let from = answer.from;
        let Some(progress) = self.0.raft.mut_prs().get_mut(from) else { return };
        // Set the follower's progress to `Snapshot` for this one step, because raft sends no entries in that state.
        let state = std::mem::replace(&mut progress.state, ProgressState::Snapshot);
        let paused = progress.paused;

        self.step(answer);
        if let Some(progress) = self.0.raft.mut_prs().get_mut(from) {
            progress.state = state;
            progress.paused = paused;
        }
    }

    /// Sends follower `to` an empty append, to find out whether it has received the entries up to `index`. The follower
    /// rejects the append if it has not.
    pub(super) fn ask_for_arrival(&mut self, to: u64, index: u64) {
        let log = &self.raft.raft_log;
        let Ok(log_term) = log.term(index) else { return };
        let question = Message { index, log_term, commit: log.committed, ..self.message(MessageType::MsgAppend, to) };
        self.0.raft.msgs.push(question);
    }

    /// In the state `Probe`, raft sends a follower one append and then pauses. This ends the pause if `confirmation`
    /// acknowledges just the entry before that append. The append may have been lost then, so raft may resend it.
    pub(super) fn resume_lost_probe(&mut self, confirmation: &Message) {
        if let Some(progress) = self.0.raft.mut_prs().get_mut(confirmation.from)
            && progress.state == ProgressState::Probe
            && progress.next_idx == confirmation.index + 1
        {
            progress.resume();
        }
    }

    /// Sends follower `to` its next entries, unless too many appends to it are in flight.
    pub(super) fn send_append(&mut self, to: u64) {
        self.0.raft.send_append(to);
    }

    /// Steps `append`, and lowers the index in raft's `MsgAppendResponse` to at most `last`.
    pub(super) fn step_confirming_at_most(&mut self, append: Message, last: u64) {
        self.step(append);
        if let Some(answer) = self.0.raft.msgs.last_mut()
            && answer.msg_type == MessageType::MsgAppendResponse
        {
            answer.index = answer.index.min(last);
        }
    }

    /// On a leader, sends every follower a heartbeat with `context`, which the heartbeat responses echo.
    pub(super) fn ping_with(&mut self, context: &Bytes) {
        let before = self.raft.msgs.len();
        self.0.ping();
        self.0.raft.msgs.iter_mut().skip(before).for_each(|heartbeat| heartbeat.context = context.clone());
    }

    /// Answers the ReadIndex request `question` with the current commit index, without a round of heartbeats. The
    /// caller must know that this member still leads.
    pub(super) fn answer_read(&mut self, question: Message) {
        let index = self.raft.raft_log.committed;
        let answer = self.message(MessageType::MsgReadIndexResp, question.from);
        let answer = Message { index, entries: question.entries, ..answer };
        self.0.raft.msgs.push(answer);
    }

    /// Steps the request for a pre-vote, and refuses it if raft gives no answer.
    pub(super) fn step_or_refuse(&mut self, request: Message) {
        let to = request.from;
        let before = self.raft.msgs.len();
        self.step(request);

        if self.raft.msgs.len() == before {
            let (commit, commit_term) = self.raft.raft_log.commit_info();
            let answer = self.message(MessageType::MsgRequestPreVoteResponse, to);
            self.0.raft.msgs.push(Message { reject: true, commit, commit_term, ..answer });
        }
    }

    /// Makes this member a follower without a leader, in the same term.
    pub(super) fn become_follower(&mut self) {
        let term = self.raft.term;
        self.0.raft.become_follower(term, raft::INVALID_ID);
    }

    /// Drops the unsent messages for which `keeps` is false.
    pub(super) fn retain_messages(&mut self, keeps: impl FnMut(&Message) -> bool) {
        self.0.raft.msgs.retain(keeps);
    }

    fn message(&self, msg_type: MessageType, to: u64) -> Message {
        Message { msg_type, from: self.raft.id, to, term: self.raft.term, ..Message::default() }
    }
}
