//! The simulated network, and the rules that are checked on everything that leaves a member.

use std::collections::{BTreeMap, BTreeSet};

use raft::prelude::MessageType;
use storage::MemberId;

use crate::node::Surroundings;
use crate::records::LogEntry;
use crate::{ClusterView, PeerMessage, RaftStore};

#[derive(Default)]
pub(super) struct SimNetwork {
    /// Sender, receiver, message.
    pub(super) flying: Vec<(MemberId, MemberId, PeerMessage)>,
    /// Directions in which nothing arrives.
    pub(super) cut: BTreeSet<(MemberId, MemberId)>,
    /// A member whose appends are lost, while its other messages pass.
    pub(super) loses_appends: Option<MemberId>,
    pub(super) leaders: BTreeMap<u64, MemberId>,
    /// Every entry that any member gave to its committer.
    pub(super) committed: BTreeMap<u64, LogEntry>,
    /// By voter and term.
    votes: BTreeMap<(MemberId, u64), MemberId>,
    /// The last entry that a member confirmed, by member and term.
    confirmed: BTreeMap<(MemberId, u64), u64>,
}

impl SimNetwork {
    pub(super) fn last_committed(&self) -> u64 {
        self.committed.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// A member that starts must remember everything that it has told others.
    pub(super) fn check_memory(&self, id: MemberId, store: &RaftStore) {
        let (hard, last) = (store.hard(), raft::Storage::last_index(store).unwrap());
        if let Some(((_, term), vote)) = self.votes.range((id, 0)..=(id, u64::MAX)).next_back() {
            assert!(hard.term > *term || (hard.term, hard.vote) == (*term, vote.0), "a vote was forgotten");
        }
        if let Some(((_, term), index)) = self.confirmed.range((id, 0)..=(id, u64::MAX)).next_back() {
            assert!((hard.term, last) >= (*term, *index), "a confirmed entry was forgotten");
        }
    }
}

/// The thread that fsyncs a member's log.
#[derive(Default)]
pub(super) struct SimWriter {
    /// Orders that it has yet to execute.
    pub(super) orders: u64,
    /// True from a write until the node hears of it.
    pub(super) has_report: bool,
}

/// The network as one member sees it. The member applies up to `applied`.
pub(super) struct SimPort<'a> {
    pub(super) id: MemberId,
    pub(super) store: RaftStore,
    pub(super) applied: &'a mut u64,
    pub(super) network: &'a mut SimNetwork,
    pub(super) writer: &'a mut SimWriter,
    /// Why its committer could not read the log. That ends the member.
    pub(super) read_error: Option<storage::Error>,
}

impl SimPort<'_> {
    fn send_one(&mut self, to: MemberId, message: PeerMessage) {
        let plain = message.clone().into_raft(self.id, to).unwrap();
        let mut vote = |of| assert_eq!(*self.network.votes.entry((self.id, plain.term)).or_insert(of), of, "two votes");
        match plain.msg_type {
            MessageType::MsgRequestVote | MessageType::MsgAppend => vote(self.id),
            MessageType::MsgRequestVoteResponse if !plain.reject => vote(to),
            MessageType::MsgAppendResponse if !plain.reject => {
                let told = self.network.confirmed.entry((self.id, plain.term)).or_default();
                *told = plain.index.max(*told);
                let synced = self.store.last_synced();
                assert!(plain.index <= synced || plain.term < self.store.hard().term, "confirmed before its sync");
            }
            _ => {}
        }
        if plain.msg_type != MessageType::MsgAppend || self.network.loses_appends != Some(self.id) {
            self.network.flying.push((self.id, to, message));
        }
    }
}

impl Surroundings for SimPort<'_> {
    fn send(&mut self, to: MemberId, messages: Vec<PeerMessage>) -> bool {
        messages.into_iter().for_each(|message| self.send_one(to, message));
        true
    }

    fn write_beside(&mut self) {
        self.writer.orders += 1;
    }

    fn changed(&mut self, view: &ClusterView) {
        if let Some(leader) = view.standing.leader {
            assert_eq!(*self.network.leaders.entry(view.standing.term).or_insert(leader), leader, "two leaders");
        }
        assert!(self.store.committed().0 <= self.store.last_synced(), "released before its sync");
        let entries = match self.store.read(*self.applied + 1, self.store.committed().0 + 1, u64::MAX) {
            // A write or an erasure has met a fault, and the node does not know yet.
            Err(error @ storage::Error::Io { .. }) => return self.read_error = Some(error),
            entries => entries.unwrap(),
        };
        for entry in entries {
            *self.applied = entry.index;
            assert_eq!(*self.network.committed.entry(entry.index).or_insert(entry.clone()), entry, "two histories");
        }
    }
}
