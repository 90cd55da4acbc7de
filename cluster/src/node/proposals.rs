//! Keeps late and duplicate proposals out of the log.
//!
//! A proposal can wait in a socket's buffer for as long as a partition lasts. Its caller is gone by then, and newer
//! writes may have been acknowledged. So the leader stamps its appends and heartbeats with its tick count, and a
//! follower copies the latest stamp into each proposal. The stamp tells the leader the proposal's age.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft::prelude::Message;
use storage::MemberId;

use super::RaftNode;
use super::notes::LeaderTick;

/// The leader drops a proposal that took longer than this many election timeouts to arrive. A large proposal gets its
/// transmission time on top.
const AGE_ELECTIONS_MAX: usize = 3;
/// The bytes that the slowest link is expected to transmit in an election timeout: 2 Mbit/s by default.
const BYTES_PER_ELECTION: usize = 256 << 10;
/// The longest time, in election timeouts, for which repeats of a proposal are dropped. After that, the proposal counts
/// as lost, whatever its size.
const LOST_ELECTIONS: usize = 8;

/// What a member remembers in order to detect duplicate and late proposals.
#[derive(Default)]
pub(super) struct Proposals {
    heard: LeaderTick,
    /// The last proposal of each proposer: on a leader, the last one appended; on a follower, the last one sent.
    /// Repeats of earlier proposals are not dropped, because `apply` skips a proposal that arrives out of order, and
    /// the proposer must then be able to repeat it.
    last: BTreeMap<MemberId, PassedFrame>,
}

struct PassedFrame {
    frame: Bytes,
    term: u64,
    /// The tick up to which a duplicate is dropped.
    until: usize,
}

impl Proposals {
    pub(super) fn record_leader(&mut self, sent_at: Option<LeaderTick>) {
        self.heard = self.heard.max(sent_at.unwrap_or_default());
    }

    /// Returns the latest tick count received from the leader of `term`, if any. A proposal carries it to show its age.
    pub(super) fn echo(&self, term: u64) -> Option<LeaderTick> {
        (self.heard.term == term).then_some(self.heard)
    }

    pub(super) fn expire(&mut self, ticks: usize) {
        self.last.retain(|_, passed| ticks < passed.until);
    }

    /// Forgets the last proposal of `proposer`, so that a repeat of it is not dropped as a duplicate.
    pub(super) fn forget(&mut self, proposer: MemberId) {
        self.last.remove(&proposer);
    }
}

impl RaftNode {
    /// Appends `frame` to the log on a leader, or sends it to the leader on a follower. Drops a recent duplicate, and a
    /// frame that raft refuses. No error is needed, because the committer proposes a dropped frame again.
    pub(super) fn propose(&mut self, proposer: MemberId, frame: Bytes) {
        let term = self.raw.raft.term;
        let is_duplicate =
            self.proposals.last.get(&proposer).is_some_and(|last| last.term == term && last.frame == frame);
        if is_duplicate || self.raw.propose(proposer.0, frame.clone()).is_err() {
            return;
        }
        // A leader's entry cannot get lost within its term, so a leader drops repeats for long. A follower's message
        // can get lost, so a follower drops repeats only while the frame may still be in transit.
        let lost_ticks = LOST_ELECTIONS * self.settings.election_ticks;
        let ticks = if self.leads() { lost_ticks } else { self.travel_ticks(frame.len()).min(lost_ticks) };
        if ticks > 0 {
            self.proposals.last.insert(proposer, PassedFrame { frame, term, until: self.ticks + ticks });
        } else {
            self.proposals.forget(proposer);
        }
    }

    /// On the leader, appends a follower's proposal to the log. Drops it if `echo`, the leader's tick that the follower
    /// had last received, is too old or from another term.
    pub(super) fn take_proposal(&mut self, mut message: Message, echo: Option<LeaderTick>) {
        let Some(frame) = message.entries.pop().map(|entry| entry.data) else { return };
        let age_max = AGE_ELECTIONS_MAX * self.settings.election_ticks + self.travel_ticks(frame.len());
        let is_late = echo.is_some_and(|echo| {
            echo.term != self.raw.raft.term || (self.ticks as u64).saturating_sub(echo.tick) > age_max as u64
        });
        if !is_late {
            self.propose(MemberId(message.from), frame);
        }
    }

    /// Returns the ticks needed to transmit `bytes` at the lowest expected bandwidth, `BYTES_PER_ELECTION`.
    pub(super) fn travel_ticks(&self, bytes: usize) -> usize {
        bytes.saturating_mul(self.settings.election_ticks) / BYTES_PER_ELECTION
    }
}
