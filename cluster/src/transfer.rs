//! The pin that keeps the log while a member sends a snapshot to another.

use storage::MemberId;

use crate::handle::ClusterHandle;
use crate::node::{NodeInput, TransferEvent};

/// A running snapshot transfer. All members keep the log from its start on; dropping it releases that pin.
#[derive(Debug)]
pub struct StateTransfer {
    member: ClusterHandle,
    to: MemberId,
    end: TransferEvent,
}

impl ClusterHandle {
    /// Announces that a snapshot at the committed position or a later one is about to be sent to a member.
    pub async fn begin_transfer(&self, to: MemberId) -> StateTransfer {
        self.submit(NodeInput::Transfer(to, TransferEvent::Begun)).await;
        StateTransfer { member: self.clone(), to, end: TransferEvent::Failed }
    }
}

impl StateTransfer {
    /// Records that the last chunk is sent. The log stays pinned until the receiver has caught up, or has timed out.
    pub fn finish(mut self) {
        self.end = TransferEvent::Sent;
    }
}

impl Drop for StateTransfer {
    fn drop(&mut self) {
        self.member.submit_without_waiting(NodeInput::Transfer(self.to, self.end));
    }
}
