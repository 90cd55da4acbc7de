//! Answers a follower's read at once, if that follower and the leader are a quorum.
//!
//! A linearizable read needs a quorum to confirm, after the read began, that no later term has begun. Raft collects
//! those confirmations with a round of heartbeats. But the follower's request is such a confirmation too, because it
//! names the follower's term. So with three voters, a read through a follower takes two messages, not six. No clock is
//! involved.

use raft::prelude::{Message, MessageType};

use super::{RaftNode, piggyback};

impl RaftNode {
    /// Takes the question of another member, as its leader.
    pub(super) fn take_read(&mut self, mut question: Message) {
        if self.is_quorum_with(&question) {
            return self.answer_read(question);
        }

        question.entries.iter_mut().for_each(|name| self.reads.tag(&mut name.data));
        drop(self.raw.step(question));
    }

    fn is_quorum_with(&self, question: &Message) -> bool {
        let raft = &self.raw.raft;
        // Before its first commit, a leader does not know how far earlier leaders have committed.
        raft.commit_to_current_term()
            && piggyback::asked_in(question) == Some(raft.term)
            && self.view.table.majority(|id| id == self.settings.id || id.0 == question.from)
    }

    pub(crate) fn answer_read(&mut self, mut question: Message) {
        assert!(self.leads(), "only a leader answers reads");
        // Every answer loses its tag when it leaves.
        question.entries.iter_mut().for_each(|name| self.reads.tag(&mut name.data));

        let raft = &mut self.raw.raft;
        let answer = Message {
            msg_type: MessageType::MsgReadIndexResp,
            from: raft.id,
            to: question.from,
            term: raft.term,
            index: raft.raft_log.committed,
            entries: question.entries,
            ..Message::default()
        };
        raft.msgs.push(answer);
    }
}
