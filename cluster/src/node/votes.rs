//! Makes a candidate wait for the pre-vote answer of every voter, and give up if one of them has a better log.
//!
//! Raft elects with the first quorum that answers. That loses writes if a disk was rolled back: `a` and `b` acknowledge
//! a write while `c` lags, `a` is rolled back, and `a` and `c` elect a leader before the refusal of `b` arrives. So a
//! candidate waits for all answers to its pre-vote, or for a deadline. `b` then wins its own campaign.
//!
//! For a fast failover, the candidate does not wait if it and all voters that have answered knew a leader within the
//! last election timeout.

use std::collections::BTreeMap;

use raft::StateRole;
use raft::prelude::Message;

use super::RaftNode;

/// The most campaigns in a row that a candidate gives up in favour of a voter with a longer log. The limit exists
/// because that voter may be unable to win. The limit does not apply if that voter has committed an entry that the
/// candidate lacks: no healthy cluster would elect such a candidate.
const YIELDS_MAX: usize = 3;
/// For this many election timeouts without a leader, a *reluctant* member (one that has `--avoid-leadership` or is
/// stopping) lets the other voters campaign first.
const RELUCTANT_ELECTIONS: usize = 2;

/// One voter's answer to a pre-vote.
pub(super) struct PreVoteAnswer {
    pub(super) message: Message,
    pub(super) has_just_had_leader: bool,
}

/// The answers to this member's pre-vote.
#[derive(Default)]
pub(super) struct PreVotes {
    answers: BTreeMap<u64, PreVoteAnswer>,
    /// The tick at which the candidate stops waiting for the voters that have not answered.
    deadline: usize,
    /// The last tick at which this member knew a leader.
    led_at: Option<usize>,
    /// The campaigns that this member has given up since it last knew a leader.
    yields: usize,
    /// The last tick at which this member refused a pre-vote because the candidate's log was behind its own.
    refused_at: Option<usize>,
}

impl RaftNode {
    /// Handles a pre-vote request. A candidate whose log is behind this member's gets a refusal even while this member
    /// has a leader, although raft would not answer then. Only a leader that has just resigned may stay silent instead
    /// (`lets_pass`).
    pub(super) fn take_candidate(&mut self, request: Message) {
        if self.raw.raft.raft_log.is_up_to_date(request.index, request.log_term) {
            self.raw.step(request);
        } else if !self.lets_pass(&request) {
            self.pre_votes.refused_at = Some(self.ticks);
            self.raw.step_or_refuse(request);
        }
    }

    pub(super) fn take_pre_vote(&mut self, answer: PreVoteAnswer) {
        if self.pre_votes.answers.is_empty() {
            self.pre_votes.deadline = self.ticks + self.settings.election_ticks / 2;
        }
        self.pre_votes.answers.insert(answer.message.from, answer);
        self.count_pre_votes();
    }

    pub(super) fn has_just_had_leader(&self) -> bool {
        self.pre_votes.led_at.is_some_and(|at| self.ticks - at <= self.settings.election_ticks)
    }

    /// True while this member, which avoids the leadership, holds back its pre-vote requests so that another voter can
    /// win. The wait ends early if this member has had to refuse a candidate with a worse log.
    ///
    /// Giving this member a longer election timeout instead would not work, because a member also withholds its vote
    /// until its timeout has passed.
    pub(super) fn lets_others_campaign(&self) -> bool {
        let is_recent = |tick: usize| self.ticks - tick <= RELUCTANT_ELECTIONS * self.settings.election_ticks;

        self.raw.raft.state == StateRole::PreCandidate
            && self.reluctant.contains(self.settings.id)
            && is_recent(self.pre_votes.led_at.unwrap_or(0))
            && !self.pre_votes.refused_at.is_some_and(is_recent)
    }

    /// Passes the answers to this member's pre-vote on to raft once all voters have answered or the deadline has
    /// passed. Does not wait if this member and all that have answered have just lost their leader. A refusal makes the
    /// member give up the campaign (see `YIELDS_MAX`). Call this after each answer and on each tick.
    pub(super) fn count_pre_votes(&mut self) {
        let is_failover =
            self.has_just_had_leader() && self.pre_votes.answers.values().all(|answer| answer.has_just_had_leader);
        let raft = &self.raw.raft;
        let pre_votes = &mut self.pre_votes;
        if raft.leader_id != raft::INVALID_ID {
            pre_votes.led_at = Some(self.ticks);
            pre_votes.yields = 0;
        }

        let is_candidate = raft.state == StateRole::PreCandidate;
        let has_all =
            self.view.table.voters().all(|id| id == self.settings.id || pre_votes.answers.contains_key(&id.0));
        if is_candidate && !has_all && !is_failover && self.ticks < pre_votes.deadline {
            return;
        }

        let last = (raft.raft_log.last_term(), raft.raft_log.last_index());
        let may_yield = pre_votes.yields < YIELDS_MAX;
        let prevails = |answer: &Message| answer.reject && (may_yield || (answer.commit_term, answer.commit) > last);
        let yields = is_candidate && pre_votes.answers.values().any(|answer| prevails(&answer.message));

        for answer in std::mem::take(&mut pre_votes.answers).into_values() {
            if answer.message.reject || !yields {
                self.raw.step(answer.message);
            }
        }
        if yields {
            pre_votes.yields += 1;
            self.raw.become_follower();
        }
    }
}
