//! Explains the outage of a lone voter that has added a second one, which has never started.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tracing::error;

use super::membership::Membership;

const REMINDER_INTERVAL: Duration = Duration::from_secs(10);

impl Membership {
    pub(super) async fn explain_unstarted_voter(self: Arc<Self>) {
        loop {
            self.leaderless().await;

            let table = self.view().table;
            let others: Vec<_> = table.voters().filter(|id| *id != self.id()).collect();
            if let [added] = others[..]
                && table.published(added).is_none()
                && table.edition > 0
            {
                error!(
                    member = self.peers.label(added),
                    "a second voter was added and has never started, so there is no quorum; start it, or restart this \
                     member once with --force-new-cluster, which removes it; next time, add it with --learner"
                );
            }
            sleep(REMINDER_INTERVAL).await;
        }
    }
}
