//! Sternpost's own encoding of Raft's messages.

use bytes::Bytes;
use raft::prelude::{Entry, Message, MessageType};
use serde::{Deserialize, Serialize};
use storage::MemberId;

use crate::records::LogEntry;

/// The kinds that travel between members. A message stores its kind as an index into this list, so new kinds go last.
const KINDS: [MessageType; 13] = [
    MessageType::MsgPropose,
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgSnapshot,
    MessageType::MsgTimeoutNow,
    MessageType::MsgReadIndex,
    MessageType::MsgReadIndexResp,
];

/// A message for another member. It may be lost, delayed or repeated. The connection names sender and receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerMessage {
    kind: usize,
    term: u64,
    /// With `log_term`, the entry that the message is about; for a snapshot, where the sender's log begins.
    index: u64,
    log_term: u64,
    commit: u64,
    commit_term: u64,
    reject: bool,
    reject_hint: u64,
    context: Bytes,
    entries: Vec<LogEntry>,
}

impl PeerMessage {
    pub(crate) fn from_raft(message: Message) -> Option<PeerMessage> {
        let kind = KINDS.iter().position(|kind| *kind == message.msg_type)?;
        let point = message.snapshot.as_ref().map(|snapshot| snapshot.get_metadata());
        let (index, log_term) = point.map_or((message.index, message.log_term), |point| (point.index, point.term));
        let Message { term, commit, commit_term, reject, reject_hint, context, entries, .. } = message;
        let entries = entries.into_iter().map(LogEntry::from).collect();
        Some(PeerMessage { kind, term, index, log_term, commit, commit_term, reject, reject_hint, context, entries })
    }

    /// The bytes of the entries that it contains.
    pub fn entry_bytes(&self) -> usize {
        self.entries.iter().map(|entry| entry.content.len()).sum()
    }

    /// True for a proposal or an append, even an empty one. These belong on one connection, in their order. All other
    /// messages are small, may overtake them, and should not wait for them.
    pub fn belongs_with_entries(&self) -> bool {
        matches!(KINDS.get(self.kind), Some(MessageType::MsgPropose | MessageType::MsgAppend))
    }

    /// True if the message is routine for a receiver in `term`: at most, it appends frames after the entry `last`, and
    /// it makes the receiver read no old entry.
    pub(crate) fn is_routine(&self, term: u64, last: u64) -> bool {
        use MessageType::*;
        let is_routine = self.term == term && !self.reject;
        match KINDS.get(self.kind) {
            Some(MsgReadIndex | MsgPropose) => true,
            Some(MsgAppend) => is_routine && self.entries.iter().all(|entry| entry.index > last && !entry.is_table),
            Some(MsgHeartbeat) => self.term == term,
            Some(MsgAppendResponse | MsgHeartbeatResponse | MsgReadIndexResp) => is_routine,
            _ => false,
        }
    }

    /// Converts to raft's type. Returns `None` for a malformed message, which no member would send.
    pub(crate) fn into_raft(self, MemberId(from): MemberId, MemberId(to): MemberId) -> Option<Message> {
        let PeerMessage { kind, term, index, log_term, commit, commit_term, reject, reject_hint, context, entries } =
            self;
        let msg_type = *KINDS.get(kind)?;
        let is_sound = match msg_type {
            MessageType::MsgPropose | MessageType::MsgReadIndex => {
                term == 0 && matches!(&entries[..], [one] if !one.is_table)
            }
            MessageType::MsgAppend => {
                term > 0 && entries.iter().zip(1..).all(|(entry, nth)| index.checked_add(nth) == Some(entry.index))
            }
            _ => term > 0,
        };
        let entries = entries.into_iter().map(Entry::from).collect();
        is_sound.then(|| Message {
            msg_type,
            from,
            to,
            term,
            index,
            log_term,
            commit,
            commit_term,
            reject,
            reject_hint,
            context,
            entries,
            ..Message::default()
        })
    }
}
