//! Sternpost's own encoding of Raft's messages.

use bytes::Bytes;
use raft::prelude::{Entry, Message, MessageType};
use serde::{Deserialize, Serialize};
use storage::MemberId;

use crate::records::LogEntry;

/// The Raft message types that members send to each other. A message stores its kind as an index into this list, so new
/// kinds go last.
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

/// A Raft message for another member. It may be lost, delayed or repeated. It has no fields for sender and receiver,
/// because the connection identifies both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerMessage {
    kind: usize,
    term: u64,
    /// `index` and `log_term` identify the log entry that the message refers to, as in raft-rs. In a `MsgSnapshot`,
    /// they are the index and term of the snapshot, where the sender's log begins.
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

    /// Returns the total size of the contents of the message's entries, in bytes.
    pub fn entry_bytes(&self) -> usize {
        self.entries.iter().map(|entry| entry.content.len()).sum()
    }

    /// True for a proposal or an append, even an empty one. The transport must send these messages in order, on one
    /// connection. All other messages are small and may overtake them, so they should not queue behind them.
    pub fn belongs_with_entries(&self) -> bool {
        matches!(KINDS.get(self.kind), Some(MessageType::MsgPropose | MessageType::MsgAppend))
    }

    /// True if a receiver whose term is `term` and whose last index is `last` can handle the message without waiting
    /// for its disk. Such a message changes no term or vote, replaces no entry, appends no table of members, and makes
    /// the receiver read no old entry.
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

    /// Converts this message to a raft-rs `Message`. Returns `None` for a malformed message, which no member would
    /// send.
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
