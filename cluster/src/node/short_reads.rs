//! Answers a follower's read at once, if that follower and the leader are a quorum.
//!
//! A linearizable read needs a quorum to confirm, after the read began, that no later term has begun. Raft collects
//! those confirmations with a round of heartbeats. But the follower's request is such a confirmation too, because it
//! names the follower's term. So with three voters, a read through a follower takes two messages, not six. No clock is
//! involved.

use raft::prelude::Message;

use super::RaftNode;

impl RaftNode {
    /// Handles a follower's ReadIndex request on the leader. Answers at once if the two are a quorum in the same term;
    /// otherwise raft first confirms the leadership with a round of heartbeats.
    pub(super) fn take_read(&mut self, mut question: Message, asked_in: Option<u64>) {
        if self.is_quorum_with(&question, asked_in) {
            return self.answer_read(question);
        }

        question.entries.iter_mut().for_each(|name| self.reads.tag(&mut name.data));
        self.raw.step(question);
    }

    fn is_quorum_with(&self, question: &Message, asked_in: Option<u64>) -> bool {
        let raft = &self.raw.raft;
        // Require a commit in this term: before that, a leader does not know how far earlier leaders have committed.
        raft.commit_to_current_term()
            && asked_in == Some(raft.term)
            && self.view.table.majority(|id| id == self.settings.id || id.0 == question.from)
    }

    pub(crate) fn answer_read(&mut self, mut question: Message) {
        assert!(self.leads(), "only a leader answers reads");
        // The leader appends a *tag* to each ReadIndex context to make it unique, and `send` strips the tag from every
        // `MsgReadIndexResp`. So this response needs one too, or `send` would cut off part of the context.
        question.entries.iter_mut().for_each(|name| self.reads.tag(&mut name.data));
        self.raw.answer_read(question);
    }
}
