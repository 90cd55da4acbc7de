//! Keeps a leader from sending entries again that are still on their way.
//!
//! Raft takes an answer to a heartbeat as a sign that everything before it has arrived or is lost. But heartbeats
//! overtake entries. So the leader sends an empty append behind the entries instead, and the answer to that decides.

use raft::ProgressState;
use raft::prelude::{Message, MessageType};
use storage::MemberId;

use super::RaftNode;

impl RaftNode {
    pub(super) fn take_heartbeat_answer(&mut self, message: Message) {
        let from = message.from;
        let last = self.raw.raft.raft_log.last_index();
        let trimmed = self.store.trimmed().0;
        let waiting = self.raw.raft.mut_prs().get_mut(from).filter(|progress| {
            let has_all_sent = progress.state == ProgressState::Replicate && progress.next_idx > last;
            let is_unconfirmed = progress.matched < last && progress.next_idx > trimmed;
            is_unconfirmed && progress.state != ProgressState::Snapshot && (progress.is_paused() || has_all_sent)
        });
        let Some(progress) = waiting else { return drop(self.raw.step(message)) };
        // In this state raft counts the answer for its reads and its quorum, and sends no entries.
        let state = std::mem::replace(&mut progress.state, ProgressState::Snapshot);
        let paused = progress.paused;
        let sent = progress.next_idx - 1;
        drop(self.raw.step(message));
        if let Some(progress) = self.raw.raft.mut_prs().get_mut(from) {
            progress.state = state;
            progress.paused = paused;
        }
        // Each read brings an answer, and one question per heartbeat is enough.
        if self.asked_for_arrival.insert(MemberId(from)) {
            self.ask_for_arrival(from, sent);
        }
    }

    fn ask_for_arrival(&mut self, to: u64, index: u64) {
        let raft = &mut self.raw.raft;
        let Ok(log_term) = raft.raft_log.term(index) else { return };
        let empty = Message { msg_type: MessageType::MsgAppend, from: raft.id, to, ..Message::default() };
        let question = Message { term: raft.term, index, log_term, commit: raft.raft_log.committed, ..empty };
        raft.msgs.push(question);
    }

    pub(super) fn take_confirmation(&mut self, message: Message) {
        // Only a member whose log has diverged confirms entries that the leader lacks.
        if message.index > self.raw.raft.raft_log.last_index() {
            return;
        }
        // The member has the entries before a probe, and not those of the probe: they were lost.
        if let Some(progress) = self.raw.raft.mut_prs().get_mut(message.from)
            && progress.state == ProgressState::Probe
            && progress.next_idx == message.index + 1
        {
            progress.resume();
        }
        drop(self.raw.step(message));
    }
}
