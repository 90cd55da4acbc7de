//! `--enable-lease-checkpoint`: the leader logs checkpoints, so that leases keep their remaining TTL in an election.

use std::sync::Arc;

use tokio::time::sleep;

use super::membership::Membership;

impl Membership {
    /// Enables checkpoints, and returns the task that writes them. Call this before the member answers a lease renewal,
    /// because checkpoints require that every renewal is logged.
    pub(super) fn checkpoint_leases(self: Arc<Self>) -> impl Future<Output = ()> {
        let pause = self.keyspace.server().enable_lease_checkpoints();

        async move {
            loop {
                // A failure is ignored: a missing checkpoint only lets leases live longer.
                drop(self.keyspace.server().checkpoint_leases().await);
                sleep(pause).await;
            }
        }
    }
}
