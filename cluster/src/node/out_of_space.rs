//! Keeps the member out of Raft while its log is out of space, and restarts raft from its files once there is space.
//!
//! To Raft, this is a crash and a restart, which are safe at any time. The Raft thread never waits for free space.

use std::sync::Arc;

use raft::prelude::{Message, MessageType};
use tracing::{info, warn};

use super::{Departure, RaftAdapter, RaftNode, Surroundings, TICKS_PER_HEARTBEAT, Unsynced, check_table};
use crate::message::PeerMessage;

impl RaftNode {
    /// Stops taking part in Raft, because the log is out of space. A leader first tells another voter to campaign. This
    /// member then reports that it knows no leader.
    pub(super) fn fall_silent(&mut self, around: &mut impl Surroundings) {
        self.is_silent = true;
        warn!("no space for the log: this member takes no part in the cluster until its volume has free space");
        // This leader sends no further entry, so it prefers a successor that already has the whole log.
        if let Some(successor) = self.best_successor(self.raw.raft.raft_log.last_index()).filter(|_| self.leads()) {
            let order =
                Message { msg_type: MessageType::MsgTimeoutNow, term: self.raw.raft.term, ..Message::default() };
            around.send(successor, PeerMessage::from_raft(order).into_iter().collect());
        }
        self.changes.clear();
        self.roll_call = None;
        self.view.standing.leader = None;
        around.changed(&self.view);
    }

    pub(super) fn tick_without_space(&mut self) -> Result<(), Departure> {
        self.ticks += 1;
        if self.ticks.is_multiple_of(TICKS_PER_HEARTBEAT as usize) {
            self.reads.ask_again();
            self.check_for_space()?;
        }
        Ok(())
    }

    fn check_for_space(&mut self) -> Result<(), Departure> {
        if self.store.try_refused_write()? {
            info!("the log has disk space again");
            let table = self.store.table();
            check_table(&table, self.settings.id)?;
            self.raw = RaftAdapter::new(self.settings, &self.store)?;
            self.view.table = Arc::new(table);
            self.confirmed = None;
            self.unsynced = Unsynced::default();
            self.is_silent = false;
        }
        Ok(())
    }
}
