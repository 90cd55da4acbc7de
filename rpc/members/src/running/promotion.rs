//! A learner that stands for a voter asks for its vote once it has caught up.

use std::sync::Arc;

use cluster::MemberChange;
use tokio::time::sleep;
use tracing::{debug, info};

use super::membership::Membership;
use crate::member_ids::is_marked;

impl Membership {
    /// Ends at once for every other member.
    pub(crate) async fn claim_vote(self: Arc<Self>) {
        let id = self.id();
        while is_marked(id) && self.is_learner() {
            // The publication names this directory, so that no other directory can vote with this id.
            if self.view().table.published(id).is_some() && self.keyspace.replica().caught_up().await.is_ok() {
                match self.change(id, MemberChange::Promote).await {
                    Ok(_) => return info!("this member has caught up, and is a voter now"),
                    Err(refusal) => debug!(why = refusal.message(), "this learner is not promoted yet"),
                }
            }
            sleep(self.peers.settings.election / 4).await;
        }
    }
}
