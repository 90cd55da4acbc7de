//! Stops the puts of all members when no quorum has free space, so that reads and deletions go on.

use std::sync::Arc;

use cluster::guards::quorum::is_volume_needed;
use tokio::time::sleep;
use tracing::warn;

use super::membership::Membership;

impl Membership {
    /// Asks the others only while the volume here is short, but then often: their puts are filling it.
    pub(in crate::members) async fn watch_room_of_quorum(self: Arc<Self>) {
        let mut was_needed = false;
        loop {
            sleep(self.peers.settings.heartbeat).await;

            let is_needed = self.keyspace.is_volume_short() && {
                let conditions = self.conditions().await;
                let has_room = |id| conditions.get(&id).is_some_and(|told| told.trouble.is_none());
                is_volume_needed(self.id(), &self.view().table, has_room)
            };
            self.keyspace.set_volume_needed(is_needed);

            if is_needed && !was_needed {
                warn!(
                    "no quorum of members has free space, so this member raises NOSPACE; delete keys, or enlarge the volumes"
                );
            }
            was_needed = is_needed;
        }
    }
}
