//! The short way of a lease's renewal: one question, which the leader judges and answers.

use storage::LeaseId;
use storage::access::Caller;
use tokio::time::timeout;

use super::membership::Membership;
use super::protocol::{PeerAnswer, PeerQuestion};

impl Membership {
    /// Renews a lease in two round trips, without catching up first. Answers its TTL, which is 0 if there is no such
    /// lease. `None` sends the caller the long way: the leader has refused, is changing, or runs an older release.
    pub(super) async fn renew_directly(&self, caller: Caller, id: LeaseId) -> Option<i64> {
        let leader = self.standing().leader?;
        let renewal = async {
            if leader == self.id() {
                return self.renew_for(caller, id).await;
            }
            match self.peers.ask(leader, &PeerQuestion::RenewFor(caller, id)).await {
                PeerAnswer::Seconds(ttl) => ttl,
                _ => None,
            }
        };
        timeout(self.peers.settings.election, renewal).await.ok().flatten()
    }

    /// The leader's side. The renewal itself catches up, so the second check sees every acknowledged change of rights.
    pub(super) async fn renew_for(&self, caller: Caller, id: LeaseId) -> Option<i64> {
        self.check_renewal(&caller, id).await?;
        let ttl = self.keyspace.lease_keep_alive(id).await.ok()?;
        self.check_renewal(&caller, id).await?;
        Some(ttl.unwrap_or(0))
    }

    async fn check_renewal(&self, caller: &Caller, id: LeaseId) -> Option<()> {
        if self.keyspace.access().check_root(caller).is_ok() {
            return Some(());
        }
        let keyspace = self.keyspace.clone();
        let caller = caller.clone();
        let check = move || keyspace.on_behalf_of(caller).check_keep_alive(id);
        tokio::task::spawn_blocking(check).await.ok()?.ok()?.ok()
    }
}
