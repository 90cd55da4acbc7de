//! Reads that wait for the leader's commit index. One request for that index, a *question*, serves all earlier reads.

use std::collections::VecDeque;

use bytes::Bytes;
use storage::{MemberId, Position};
use tokio::sync::oneshot;

/// The reads of one process.
#[derive(Debug)]
pub(crate) struct PendingReads {
    /// The member's id and its count of starts. With a question's number, they form a name that is never used again.
    asker: Vec<u8>,
    asked: u64,
    /// True from a question until its answer, or until it counts as lost.
    in_flight: bool,
    /// The waiting reads, each with the number of the last question that was asked before it arrived.
    waiting: VecDeque<(u64, oneshot::Sender<Position>)>,
    /// The number of tags given to the questions of other members.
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

    /// Begins a question and returns its name, if reads are waiting and no question is in flight.
    pub(crate) fn question(&mut self) -> Option<Vec<u8>> {
        if self.in_flight || self.waiting.is_empty() {
            return None;
        }
        self.asked += 1;
        self.in_flight = true;
        Some([&self.asker, &self.asked.to_be_bytes()[..]].concat())
    }

    /// Allows a new question, because raft silently drops one while there is no leader. A late answer still counts.
    pub(crate) fn ask_again(&mut self) {
        self.in_flight = false;
        self.waiting.retain(|(_, reply)| !reply.is_closed());
    }

    pub(crate) fn answered(&mut self, name: &[u8], index: u64) {
        let Some(Ok(number)) = name.strip_prefix(&self.asker[..]).map(TryInto::try_into) else { return };
        let number = u64::from_be_bytes(number);
        self.in_flight &= number != self.asked;
        for (_, reply) in self.waiting.drain(..self.waiting.partition_point(|(before, _)| *before < number)) {
            // The caller may be gone.
            let _ = reply.send(Position(index));
        }
    }

    /// Appends a unique tag to the name of another member's question.
    ///
    /// A name may arrive twice, if a message is repeated or a directory was rolled back. Without the tag, an old
    /// heartbeat answer with that name would also confirm the newer questions that are queued before it.
    pub(crate) fn tag(&mut self, name: &mut Bytes) {
        self.tagged += 1;
        *name = [&name[..], &self.tagged.to_be_bytes()[..]].concat().into();
    }

    /// Removes the tag, so that the answer has the name that the asker knows.
    pub(crate) fn untag(name: &mut Bytes) {
        name.truncate(name.len().saturating_sub(size_of::<u64>()));
    }
}
