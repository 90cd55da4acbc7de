//! Keeps a leader from resending entries that are still in flight.
//!
//! Raft assumes that a follower which answers a heartbeat has received or lost all earlier entries. But Sternpost sends
//! heartbeats on a separate connection, so they can overtake entries. The leader therefore sends an empty append after
//! the entries, and resends them only if the follower rejects that append.

use raft::ProgressState;
use raft::prelude::Message;
use storage::MemberId;

use super::RaftNode;

impl RaftNode {
    pub(super) fn take_heartbeat_answer(&mut self, message: Message) {
        let from = message.from;
        let last = self.raw.raft.raft_log.last_index();
        let trimmed = self.store.trimmed().0;
        let waiting = self.raw.raft.prs().get(from).filter(|progress| {
            let has_all_sent = progress.state == ProgressState::Replicate && progress.next_idx > last;
            let is_unconfirmed = progress.matched < last && progress.next_idx > trimmed;
            is_unconfirmed && progress.state != ProgressState::Snapshot && (progress.is_paused() || has_all_sent)
        });
        let Some(progress) = waiting else { return self.raw.step(message) };
        let sent = progress.next_idx - 1;

        self.raw.step_without_resending(message);
        // Each ReadIndex round causes a heartbeat response too, so send a follower at most one empty append per
        // heartbeat interval.
        if self.asked_for_arrival.insert(MemberId(from)) {
            self.raw.ask_for_arrival(from, sent);
        }
    }

    pub(super) fn take_confirmation(&mut self, message: Message) {
        // Ignore an acknowledgement of entries that this leader lacks. Only a member whose log has diverged sends one.
        if message.index > self.raw.raft.raft_log.last_index() {
            return;
        }
        self.raw.resume_lost_probe(&message);
        self.raw.step(message);
    }
}
