//! The hold on the log that a member has while it sends its state to another.

use storage::MemberId;

use crate::handle::ClusterHandle;
use crate::node::{NodeInput, TransferEvent};

/// A running transfer. All members keep the log from its start on; dropping it lets the log go.
#[derive(Debug)]
pub struct StateTransfer {
    member: ClusterHandle,
    to: MemberId,
    end: TransferEvent,
}

impl ClusterHandle {
    /// Announces that the state at the committed position or a later one is about to be sent to a member.
    pub async fn begin_transfer(&self, to: MemberId) -> StateTransfer {
        self.submit(NodeInput::Transfer(to, TransferEvent::Begun)).await;
        StateTransfer { member: self.clone(), to, end: TransferEvent::Failed }
    }
}

impl StateTransfer {
    /// The last piece is sent. The log stays until the member has started and caught up, or has failed to.
    pub fn finish(mut self) {
        self.end = TransferEvent::Sent;
    }
}

impl Drop for StateTransfer {
    fn drop(&mut self) {
        self.member.submit_without_waiting(NodeInput::Transfer(self.to, self.end));
    }
}
