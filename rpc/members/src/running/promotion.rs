//! A learner that is meant to be a voter asks for its promotion once it has caught up.

use std::sync::Arc;

use cluster::MemberChange;
use tokio::time::sleep;
use tracing::{debug, info};

use super::membership::Membership;
use crate::member_ids::is_marked;

impl Membership {
    /// Asks the leader to promote this learner, until that succeeds. Returns at once unless this member is a learner
    /// whose id marks it for promotion (see `member_ids.rs`).
    pub(crate) async fn claim_vote(self: Arc<Self>) {
        let id = self.id();
        while is_marked(id) && self.is_learner() {
            // First wait until this member has published its data directory's id in the table of members, so that no
            // other directory can vote under this member id.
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
