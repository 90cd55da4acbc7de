//! `--enable-lease-checkpoint`: while this member leads, it logs what lets leases keep their remaining TTL.

use std::sync::Arc;

use tokio::time::sleep;

use super::membership::Membership;

impl Membership {
    /// Call this before the member answers a renewal, and then run the future.
    pub(super) fn checkpoint_leases(self: Arc<Self>) -> impl Future<Output = ()> {
        let pause = self.keyspace.server().enable_lease_checkpoints();

        async move {
            loop {
                // A missing checkpoint only lets leases live longer.
                drop(self.keyspace.server().checkpoint_leases().await);
                sleep(pause).await;
            }
        }
    }
}
