//! The hold on the log that a member has while it sends its state to another.

use storage::MemberId;

use crate::handle::ClusterHandle;
use crate::node::{NodeInput, TransferStep};

/// A running transfer. All members keep the log from its start on; dropping it lets the log go.
#[derive(Debug)]
pub struct StateTransfer {
    member: ClusterHandle,
    to: MemberId,
    end: TransferStep,
}

impl ClusterHandle {
    /// Announces that the state at the committed position or a later one is about to be sent to a member.
    pub async fn begin_transfer(&self, to: MemberId) -> StateTransfer {
        self.give(NodeInput::Transfer(to, TransferStep::Begun)).await;
        StateTransfer { member: self.clone(), to, end: TransferStep::Failed }
    }
}

impl StateTransfer {
    /// The last piece is sent. The log stays until the member has started and caught up, or has failed to.
    pub fn finish(mut self) {
        self.end = TransferStep::Sent;
    }
}

impl Drop for StateTransfer {
    fn drop(&mut self) {
        self.member.give_surely(NodeInput::Transfer(self.to, self.end));
    }
}
