//! Facts that are piggybacked on raft's messages, in fields that raft does not read for that kind of message.
//!
//! A release that does not know a fact sends zeros there, and ignores what it gets. Each pair of functions writes and
//! reads one fact.

use raft::prelude::Message;
use storage::MemberId;

/// A moment in the life of a leader, which needs no clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LeaderTick {
    pub(super) term: u64,
    pub(super) tick: u64,
}

/// Heartbeats and appends: when the leader sent it.
pub(super) fn set_sent_at(message: &mut Message, tick: u64) {
    message.reject_hint = tick + 1;
}

pub(super) fn sent_at(message: &Message) -> Option<LeaderTick> {
    Some(LeaderTick { term: message.term, tick: message.reject_hint.checked_sub(1)? })
}

/// Proposals: the last moment of the leader that the proposer had heard of.
pub(super) fn set_echo(message: &mut Message, heard: LeaderTick) {
    message.log_term = heard.term;
    message.index = heard.tick;
}

pub(super) fn echo(message: &Message) -> Option<LeaderTick> {
    (message.log_term > 0).then_some(LeaderTick { term: message.log_term, tick: message.index })
}

/// Questions for a read: the term of the asker, after the read has begun.
pub(super) fn set_asked_in(message: &mut Message, term: u64) {
    message.log_term = term;
}

pub(super) fn asked_in(message: &Message) -> Option<u64> {
    (message.log_term > 0).then_some(message.log_term)
}

/// Heartbeats: the term of the entry up to which the receiver is to commit.
pub(super) fn set_committed_term(message: &mut Message, term: u64) {
    message.log_term = term;
}

pub(super) fn committed_term(message: &Message) -> Option<u64> {
    (message.log_term > 0).then_some(message.log_term)
}

/// Heartbeats: every member has the entries up to which the receiver is to commit.
pub(super) fn set_is_commit_everywhere(message: &mut Message, is_everywhere: bool) {
    message.reject = is_everywhere;
}

pub(super) fn is_commit_everywhere(message: &Message) -> bool {
    message.reject
}

/// Heartbeats and their answers: a member that needs the entries after an index.
pub(super) fn set_pin(message: &mut Message, id: MemberId, index: u64) {
    message.commit_term = id.0;
    message.index = index;
}

pub(super) fn pin(message: &Message) -> Option<(MemberId, u64)> {
    (message.commit_term > 0).then_some((MemberId(message.commit_term), message.index))
}

/// Answers to a heartbeat: the member avoids the leadership.
pub(super) fn set_is_reluctant(message: &mut Message, is_reluctant: bool) {
    message.reject_hint = is_reluctant.into();
}

pub(super) fn is_reluctant(message: &Message) -> bool {
    message.reject_hint > 0
}

/// Answers to a pre-vote: the voter has had a leader within an election timeout.
pub(super) fn set_has_just_had_leader(message: &mut Message, has_had: bool) {
    message.reject_hint = has_had.into();
}

pub(super) fn has_just_had_leader(message: &Message) -> bool {
    message.reject_hint > 0
}
