//! Stops the puts of all members when no quorum has free space, so that reads and deletions go on.

use std::sync::Arc;

use cluster::guards::quorum::is_volume_needed;
use storage::{AlarmKind, MemberId};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::membership::Membership;

impl Membership {
    /// Asks the others only while the volume here is short, but then often: their puts are filling it.
    pub(in crate::members) async fn watch_room_of_quorum(self: Arc<Self>) {
        let mut was_needed = false;
        loop {
            sleep(self.peers.settings.heartbeat).await;

            let is_needed =
                self.keyspace.is_volume_short() && is_volume_needed(self.id(), &self.view().table, self.rooms().await);
            self.keyspace.set_volume_needed(is_needed);

            if is_needed && !was_needed {
                warn!(
                    "no quorum of members has free space, so this member raises NOSPACE; delete keys, or enlarge the volumes"
                );
            }
            was_needed = is_needed;
        }
    }

    /// A member clears its own NOSPACE when it has room again. The leader does it for one that was removed, and for one
    /// that is silent while a quorum has free space. If the quota is reached, the next put raises the alarm again.
    pub(super) async fn clear_alarms_of_absent_members(&self) {
        let table = self.view().table;
        for alarm in self.keyspace.status().alarms.into_iter().filter(|alarm| alarm.kind == AlarmKind::NoSpace) {
            let member = alarm.member;
            let election = self.peers.settings.election;

            // After a timeout, the next look tries again.
            if table.removed.contains(&member) {
                drop(timeout(election, self.keyspace.set_alarm(alarm, false)).await);
            } else if self.peers.is_absent(member)
                && !self.has_sticky_alarms
                && !self.keyspace.is_alarm_asked_for(alarm)
                && !is_volume_needed(member, &table, self.rooms().await)
                && let Ok(Ok(true)) = timeout(election, self.keyspace.clear_shortage_of(member)).await
            {
                info!(member = self.peers.label(member), "cleared the NOSPACE alarm of an absent member");
            }
        }
    }

    /// Asks which voters have free space.
    async fn rooms(&self) -> impl Fn(MemberId) -> bool + use<> {
        let conditions = self.conditions().await;
        move |id| conditions.get(&id).is_some_and(|told| told.trouble.is_none())
    }
}
