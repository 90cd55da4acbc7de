//! A member with a corrupt row in its database file must stop serving clients while it fetches a snapshot to replace
//! that file. It *leaves* service in this way only with the leader's permission.
//!
//! The leader permits one member at a time, while all other voters are healthy and form a quorum. If no snapshot
//! arrives, the member retries after 10 minutes.

use std::time::Duration;

use cluster::guards::quorum::LeaveRequest;
use futures_util::future::join_all;
use storage::MemberId;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::membership::Membership;
use crate::protocol::{PeerAnswer, PeerQuestion};

/// How long a member asks for permission before it logs that it is waiting.
const QUIET_FOR: Duration = Duration::from_secs(30);

impl Membership {
    /// Resolves once the leader has permitted this member to leave service, and this member has tried to step down.
    pub(super) async fn await_leave(&self) {
        let granted = async {
            while !timeout(2 * self.peers.silence_timeout(), self.ask_for_leave()).await.unwrap_or_default() {
                sleep(self.peers.settings.election).await;
            }
        };
        tokio::pin!(granted);

        if timeout(QUIET_FOR, &mut granted).await.is_err() {
            warn!("this member fetches a snapshot once all other voters are healthy, and are a quorum without it");
            granted.await;
        }
        self.step_down().await;
    }

    async fn ask_for_leave(&self) -> bool {
        let Some(leader) = self.standing().leader else { return false };
        matches!(self.ask(leader, PeerQuestion::Leave(self.id())).await, PeerAnswer::LeaveGranted)
    }

    pub(super) async fn grant_leave(&self, from: MemberId) -> bool {
        // Read the clock before probing. Otherwise another member's permission to leave could count as expired although
        // that member left just after it answered the probe as healthy. Two would then be out at once.
        let now = self.started.elapsed();
        join_all(self.others().into_iter().map(|id| self.peers.probe(id))).await;

        let is_granted = self.with_health_table(|health| {
            let request =
                LeaveRequest { from, term: health.standing.term, now, election: self.peers.settings.election };
            health.standing.leader == Some(self.id())
                && self.leave_permits.lock().grant(request, health.members, |id| health.is_healthy(id))
        });
        if is_granted {
            info!(member = self.peers.label(from), "a member may step out to fetch a snapshot");
        }
        is_granted
    }
}
