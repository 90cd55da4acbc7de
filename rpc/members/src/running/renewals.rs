//! The short way of a lease's renewal: one question, which the leader judges and answers.

use futures_util::future::join;
use storage::access::Caller;
use storage::{LeaseId, Revision};
use tokio::time::timeout;

use super::membership::Membership;
use crate::protocol::{PeerAnswer, PeerQuestion};

/// The answer to a renewal.
pub struct Renewal {
    /// In seconds; 0 if there is no such lease.
    pub ttl: i64,
    /// It includes every acknowledged write, and the answer holds at it.
    pub revision: Revision,
}

impl Membership {
    /// Renews a lease while this member catches up, so both take two round trips together. `None` sends the caller the
    /// long way: the leader has refused, is changing, or runs an older release.
    pub(super) async fn renew_directly(&self, caller: Caller, id: LeaseId) -> Option<Renewal> {
        let both = join(self.ask_to_renew(caller, id), self.keyspace.caught_up());
        let (ttl, caught_up) = timeout(self.peers.settings.election, both).await.ok()?;
        let ttl = ttl.filter(|_| caught_up.is_ok())?;
        // A grant or a revocation may have come between the renewal and this revision.
        let revision = self.keyspace.revision();
        let exists = self.keyspace.lease_time_to_live(id, false).ok()?.is_some();
        (exists == (ttl > 0)).then_some(Renewal { ttl, revision })
    }

    async fn ask_to_renew(&self, caller: Caller, id: LeaseId) -> Option<i64> {
        let leader = self.standing().leader?;
        if leader == self.id() {
            return self.renew_for(caller, id).await;
        }
        match self.peers.ask(leader, &PeerQuestion::RenewFor(caller, id)).await {
            PeerAnswer::Seconds(ttl) => ttl,
            _ => None,
        }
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
