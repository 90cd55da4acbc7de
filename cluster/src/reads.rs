//! Linearizable reads that wait for the leader's commit index.
//!
//! One ReadIndex request serves all reads that arrived before it was sent.

use std::collections::VecDeque;

use bytes::Bytes;
use storage::{MemberId, Position};
use tokio::sync::oneshot;

/// The linearizable reads of this member that wait for a ReadIndex response.
#[derive(Debug)]
pub(crate) struct PendingReads {
    /// The prefix of this member's ReadIndex contexts: the member's id and its number of starts. Each request appends
    /// its own sequence number, so no context is used twice, even after a restart.
    asker: Vec<u8>,
    asked: u64,
    /// True from sending a ReadIndex request until its response arrives, or until `ask_again` treats it as lost.
    in_flight: bool,
    /// The waiting reads, each with the number of the last ReadIndex request that was sent before the read arrived.
    /// Only the response to a later request may serve that read.
    waiting: VecDeque<(u64, oneshot::Sender<Position>)>,
    /// The counter that `tag` increments and appends to each ReadIndex context that this leader receives.
    tagged: u64,
}

impl PendingReads {
    pub(crate) fn new(member: MemberId, starts: u64) -> PendingReads {
        let asker = [member.0, starts].map(u64::to_be_bytes).concat();
        PendingReads { asker, asked: 0, in_flight: false, waiting: VecDeque::new(), tagged: 0 }
    }

    pub(crate) fn add(&mut self, reply: oneshot::Sender<Position>) {
        self.waiting.push_back((self.asked, reply));
    }

    /// Begins a ReadIndex request and returns its context. Returns `None` if no read waits, or if a request is already
    /// in flight.
    pub(crate) fn question(&mut self) -> Option<Vec<u8>> {
        if self.in_flight || self.waiting.is_empty() {
            return None;
        }
        self.asked += 1;
        self.in_flight = true;
        Some([&self.asker, &self.asked.to_be_bytes()[..]].concat())
    }

    /// Treats the ReadIndex request in flight as lost, so that `question` can begin another. raft-rs silently drops
    /// such a request while there is no leader. A late response to the old request still serves its reads.
    pub(crate) fn ask_again(&mut self) {
        self.in_flight = false;
        self.waiting.retain(|(_, reply)| !reply.is_closed());
    }

    pub(crate) fn answered(&mut self, name: &[u8], index: u64) {
        let Some(Ok(number)) = name.strip_prefix(&self.asker[..]).map(TryInto::try_into) else { return };
        let number = u64::from_be_bytes(number);
        self.in_flight &= number != self.asked;
        for (_, reply) in self.waiting.drain(..self.waiting.partition_point(|(before, _)| *before < number)) {
            // The send fails if the read was cancelled, which is harmless.
            let _ = reply.send(Position(index));
        }
    }

    /// Appends a unique tag to `name`, the context of a ReadIndex request that this leader has received.
    ///
    /// The same context may arrive twice, if a message is repeated or the sender's data directory was rolled back.
    /// Without the tag, a late heartbeat response for the first request would confirm the second, and all requests
    /// queued before it. Those reads could be stale: the old heartbeat does not prove that this member still leads.
    pub(crate) fn tag(&mut self, name: &mut Bytes) {
        self.tagged += 1;
        *name = [&name[..], &self.tagged.to_be_bytes()[..]].concat().into();
    }

    /// Removes the suffix that `tag` has appended to the ReadIndex context `name`. The response then carries the
    /// context that the requesting member sent, by which that member recognises it.
    pub(crate) fn untag(name: &mut Bytes) {
        name.truncate(name.len().saturating_sub(size_of::<u64>()));
    }
}
