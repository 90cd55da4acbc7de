//! Notices that writes do not commit although there is a leader.
//!
//! Heartbeats and reads are small, have their own connection, and need no disk. So they can pass where entries and
//! proposals do not. Each member therefore checks that its commit index advances, and that its proposals *come back*
//! from the leader as log entries.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::prelude::Entry;

use super::RaftNode;

/// Writes count as blocked after this many election timeouts without progress.
pub(super) const BLOCKED_ELECTIONS: usize = 5;
/// The most proposals that a member tracks. It has up to eight *frames* (batches of commands) in flight, and one empty
/// frame that cancels them if a client has given up.
const PROPOSED_MAX: usize = 9;

/// Why the writes of a member that knows a leader do not commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WriteBlockage {
    /// No quorum acknowledges the entries in this member's log.
    #[error("writes do not commit; check the disks of the other members, and the links between the members")]
    NoCommit,
    /// This member's proposals do not come back from the leader as log entries.
    #[error("the writes of this member do not come back from the leader; check the link between them, and its MTU")]
    LostProposals,
}

/// How long this member's writes have waited, in ticks.
#[derive(Default)]
pub(super) struct WriteWaits {
    committed: u64,
    /// The ticks for which the commit index has stayed at `committed` although an entry waits.
    commit_ticks: usize,
    /// The last frames that this member has proposed, newest first.
    proposed: VecDeque<OwnFrame>,
    /// The tick of this follower's first proposal since the leader last sent one of its proposals back as a log entry.
    waiting_since: Option<usize>,
    last_proposed_at: usize,
}

struct OwnFrame {
    bytes: Bytes,
    /// True once the leader has sent this proposal back as a log entry. This member repeats the proposal until it has
    /// applied it, which on a full volume is much later. Those repeats do not start the timer for lost proposals.
    is_back: bool,
}

impl RaftNode {
    /// Returns why writes are blocked, or `None` if they are not. Also returns `None` while there is no leader, because
    /// the missing leader already explains the wait.
    pub(crate) fn write_blockage(&self) -> Option<WriteBlockage> {
        self.view.standing.leader?;
        if self.has_commit_waited(BLOCKED_ELECTIONS) {
            Some(WriteBlockage::NoCommit)
        } else if self.has_lost_proposals() {
            Some(WriteBlockage::LostProposals)
        } else {
            None
        }
    }

    /// True if an entry has waited for `elections` election timeouts, and no entry was committed meanwhile.
    pub(super) fn has_commit_waited(&self, elections: usize) -> bool {
        self.write_waits.commit_ticks >= elections * self.settings.election_ticks
    }

    /// True if this follower has waited longer than `return_ticks_max` for the leader to send one of its proposals back
    /// as a log entry. The wait is measured up to the latest proposal, so only retries make it grow.
    pub(super) fn has_lost_proposals(&self) -> bool {
        let waits = &self.write_waits;
        waits.waiting_since.is_some_and(|since| waits.last_proposed_at - since >= self.return_ticks_max())
    }

    /// Records that this follower has proposed `frame`, and starts timing until the leader sends it back as a log
    /// entry. Does nothing on a leader.
    pub(super) fn await_return(&mut self, frame: &Bytes) {
        if self.leads() {
            return;
        }

        let waits = &mut self.write_waits;
        waits.last_proposed_at = self.ticks;
        match waits.proposed.iter().find(|own| own.bytes == *frame) {
            Some(own) if own.is_back => return,
            Some(_) => {}
            None => {
                waits.proposed.truncate(PROPOSED_MAX - 1);
                waits.proposed.push_front(OwnFrame { bytes: frame.clone(), is_back: false });
            }
        }
        waits.waiting_since.get_or_insert(self.ticks);
    }

    /// Marks this member's proposals that appear in `entries`, which the leader has sent, as returned. The first return
    /// of any proposal stops the timer for lost proposals.
    pub(super) fn record_returns(&mut self, entries: &[Entry]) {
        let waits = &mut self.write_waits;
        for own in waits.proposed.iter_mut().filter(|own| !own.is_back) {
            if entries.iter().any(|entry| entry.data == own.bytes) {
                own.is_back = true;
                waits.waiting_since = None;
            }
        }
    }

    /// Updates the timers for the commit index and for proposals. Call this on each tick.
    pub(super) fn time_writes(&mut self) {
        let raft = &self.raw.raft;
        let committed = raft.raft_log.committed;
        // A term without a committed entry also counts as waiting: each leader begins its term with an empty entry,
        // which this member may not have received.
        let is_waiting = raft.raft_log.last_index() > committed || !raft.commit_to_current_term();
        let waits = &mut self.write_waits;
        let has_stayed = std::mem::replace(&mut waits.committed, committed) == committed;
        waits.commit_ticks = if is_waiting && has_stayed { waits.commit_ticks + 1 } else { 0 };

        // A proposal that waits behind a paused disk or a large entry does not count as lost.
        let has_other_cause = self.has_commit_waited(1) || self.has_write_older_than(1);
        let is_follower = self.view.standing.leader.is_some() && !self.leads();
        let is_given_up = self.ticks - self.write_waits.last_proposed_at > self.return_ticks_max();
        if has_other_cause || !is_follower || is_given_up {
            self.write_waits.waiting_since = None;
        }
        if is_given_up {
            self.write_waits.proposed.clear();
        }
    }

    /// Returns how many ticks may pass until the leader sends a proposal back as a log entry. This includes the time to
    /// transmit it to the leader, and from there to every follower.
    fn return_ticks_max(&self) -> usize {
        let awaited = self.write_waits.proposed.iter().filter(|own| !own.is_back);
        let bytes = awaited.map(|own| own.bytes.len()).max().unwrap_or(0);
        BLOCKED_ELECTIONS * self.settings.election_ticks + self.travel_ticks(bytes) * self.view.table.members.len()
    }
}
