//! The short way of a lease's renewal: one question, which the leader judges and answers. It outlasts a hung disk here.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rpc_wire::status;
use storage::access::Caller;
use storage::{DiskWait, LeaseId, MemberId};
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::membership::Membership;
use crate::protocol::{PeerAnswer, PeerQuestion, Renewal};

/// The answer to a renewal waits for its revision for at most this share of an election timeout.
const WAIT_SHARE: u32 = 4;

impl Membership {
    /// `None` sends the caller the long way: the leader has refused, is changing, or runs an older release.
    pub(super) async fn renew_directly(&self, caller: Caller, id: LeaseId) -> Option<Renewal> {
        let question = PeerQuestion::RenewWithRevision(caller, id);
        let mut renewal = tokio::select! {
            biased;
            renewal = self.first_renewal(Vec::from_iter(self.likely_leader()), &question) => renewal,
            _ = self.disk_delays_renewal() => None,
        };
        if renewal.is_none() && self.hung_disk().is_some() {
            renewal = self.first_renewal(self.others(), &question).await;
        }
        let renewal = renewal?;

        let wait_max = self.peers.settings.election / WAIT_SHARE;
        let catch_up = async { self.keyspace.caught_up().await };
        self.revision_wait.wait(self.keyspace.revision(), renewal.revision, wait_max, catch_up).await;
        Some(renewal)
    }

    /// True if `renew_directly` has a member to ask.
    pub(super) fn can_forward_renewals(&self) -> bool {
        self.shown_standing().leader.is_some() || self.hung_disk().is_some()
    }

    /// A member whose vote waits for the disk cannot follow a new leader. If each renewal waited for the old one first,
    /// a stream with many leases would fall behind.
    fn likely_leader(&self) -> Option<MemberId> {
        if self.hung_disk().is_some() { *self.last_renewer.lock() } else { self.shown_standing().leader }
    }

    /// Asks these members at once. Only a leader renews.
    async fn first_renewal(&self, members: Vec<MemberId>, question: &PeerQuestion) -> Option<Renewal> {
        let ask = |member: MemberId| async move {
            (member, timeout(self.peers.settings.election, self.ask(member, question.clone())).await)
        };

        let mut answers: FuturesUnordered<_> = members.into_iter().map(ask).collect();
        while let Some((member, answer)) = answers.next().await {
            if let Ok(PeerAnswer::Renewed(renewal)) = answer {
                *self.last_renewer.lock() = Some(member);
                return Some(renewal);
            }
        }
        None
    }

    /// A call to the disk that has run for an election timeout while a quorum is ahead. A stall comes too late for a
    /// lease of 5 s.
    fn hung_disk(&self) -> Option<DiskWait> {
        let wait = self.keyspace.oldest_disk_wait().filter(|wait| wait.age >= self.peers.settings.election)?;
        self.with_health_table(|table| table.applied_by_others() > Some(table.own.applied)).then_some(wait)
    }

    /// Resolves once the disk hangs.
    pub(super) async fn disk_delays_renewal(&self) -> Status {
        loop {
            sleep(2 * self.peers.settings.heartbeat).await;
            if let Some(wait) = self.hung_disk() {
                return status::stalled(&wait);
            }
        }
    }

    /// The leader's side. The renewal itself catches up, so the second check sees every acknowledged change of rights.
    pub(super) async fn renew_for(&self, caller: Caller, id: LeaseId) -> Option<Renewal> {
        self.check_renewal(&caller, id).await?;
        let ttl = self.keyspace.lease_keep_alive(id).await.ok()?.unwrap_or(0);
        self.check_renewal(&caller, id).await?;

        // A grant or a revocation may have come between the renewal and this revision.
        let revision = self.keyspace.revision();
        let exists = self.keyspace.lease_time_to_live(id, false).ok()?.is_some();
        (exists == (ttl > 0)).then_some(Renewal { ttl, revision })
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
