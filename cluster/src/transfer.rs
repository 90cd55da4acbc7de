//! Keeps the Raft log from being trimmed while a member sends a snapshot to another.

use storage::MemberId;

use crate::handle::ClusterHandle;
use crate::node::{NodeInput, TransferEvent};

/// A running snapshot transfer. While it exists, all members keep the log entries from the position at which the
/// transfer began. Dropping it without `finish` reports a failure, which releases those entries.
#[derive(Debug)]
pub struct StateTransfer {
    member: ClusterHandle,
    to: MemberId,
    end: TransferEvent,
}

impl ClusterHandle {
    /// Announces that the member `to` is about to get a snapshot, taken at the current commit index or later. The
    /// returned guard keeps the log entries that `to` will need after the snapshot.
    pub async fn begin_transfer(&self, to: MemberId) -> StateTransfer {
        self.submit(NodeInput::Transfer(to, TransferEvent::Begun)).await;
        StateTransfer { member: self.clone(), to, end: TransferEvent::Failed }
    }
}

impl StateTransfer {
    /// Records that the last chunk is sent. The log entries are kept until the receiver has caught up or timed out.
    pub fn finish(mut self) {
        self.end = TransferEvent::Sent;
    }
}

impl Drop for StateTransfer {
    fn drop(&mut self) {
        self.member.submit_without_waiting(NodeInput::Transfer(self.to, self.end));
    }
}
