//! Renews a lease through the leader. For a live lease, that usually waits for no disk, and for no entry to be applied.
//!
//! `cluster::guards::renewal` chooses which members to ask. The member that granted the last renewal is asked first. If
//! it refuses, or is silent for two heartbeats, all voters are asked. The client's keep-alive stream stays open
//! meanwhile. The response has the revision of the member that the client is connected to.

use std::pin::pin;

use cluster::guards::health::PeerHealth;
use cluster::guards::renewal::RenewerSearch;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use rpc_wire::status;
use storage::access::Caller;
use storage::{LeaseId, MemberId};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::Status;

use super::membership::Membership;
use crate::protocol::{PeerAnswer, PeerQuestion, Renewal};

/// Limits the concurrent permission checks, which read a lease's keys. On a hung disk, retries must not use up all
/// threads.
static CHECKS: Semaphore = Semaphore::const_new(4);

impl Membership {
    /// Asks members to renew the lease `id` until one does, and returns the TTL; 0 if there is no such lease.
    ///
    /// A leader gives no reason for a refusal. So once the first member asked has refused, `authorized_here` runs too.
    /// That future catches up and checks the caller's permissions on this member, which gives the client's error.
    pub(super) async fn renew_anywhere(
        &self,
        caller: Caller,
        id: LeaseId,
        authorized_here: impl Future<Output = Result<i64, Status>>,
    ) -> Result<i64, Status> {
        let heartbeat = self.peers.settings.heartbeat;
        // This member may have applied the revocation of the lease or of a permission before the leader has. In that
        // case, ask the leader to catch up before it answers (`RenewWithRevision`).
        let is_refused_here = matches!(self.keyspace.lease_time_to_live(id, false), Ok(None))
            || matches!(timeout(heartbeat, self.check_renewal(&caller, id)).await, Ok(None));
        let question_for = |member| {
            if is_refused_here && self.may_be_ahead_of(member) {
                PeerQuestion::RenewWithRevision(caller.clone(), id)
            } else {
                PeerQuestion::RenewFor(caller.clone(), id)
            }
        };

        let mut standing = self.standing();
        let first = self.last_renewer.lock().or(standing.leader).unwrap_or(self.id());
        let mut search = RenewerSearch::new(first, self.view().table.voters(), heartbeat, self.peers.settings.election);
        let mut answers = FuturesUnordered::new();
        let mut authorized_here = pin!(authorized_here.fuse());
        let mut has_first_refused = false;
        let begun = Instant::now();

        loop {
            for member in search.take_due(begun.elapsed()) {
                answers.push(self.ask_to_renew(member, question_for(member)));
            }

            let next_due = search.next_due();
            tokio::select! {
                biased;
                Some((member, ttl)) = answers.next() => {
                    if let Some(ttl) = ttl {
                        *self.last_renewer.lock() = Some(member);
                        return Ok(ttl);
                    }
                    has_first_refused |= member == first;
                    search.record_refusal(member, begun.elapsed());
                }
                outcome = &mut authorized_here, if has_first_refused => {
                    if !outcome.as_ref().is_err_and(status::is_passing) {
                        return outcome;
                    }
                }
                () = self.until(move |view| view.standing != standing) => {
                    standing = self.standing();
                    if let Some(leader) = standing.leader {
                        search.record_leader(leader, begun.elapsed());
                    }
                }
                () = sleep_until(begun + next_due.unwrap_or_default()), if next_due.is_some() => {}
            }
        }
    }

    fn may_be_ahead_of(&self, member: MemberId) -> bool {
        match self.peers.health_of(member) {
            PeerHealth::Reported(health) => health.applied < self.keyspace.status().applied,
            PeerHealth::Unknown | PeerHealth::Absent => member != self.id(),
        }
    }

    async fn ask_to_renew(&self, member: MemberId, question: PeerQuestion) -> (MemberId, Option<i64>) {
        match timeout(2 * self.peers.settings.election, self.ask(member, question)).await {
            Ok(PeerAnswer::Seconds(ttl)) => (member, ttl),
            Ok(PeerAnswer::Renewed(renewal)) => (member, Some(renewal.ttl)),
            _ => (member, None),
        }
    }

    /// True if this member knows a leader, or another voter reports that it serves.
    pub(super) fn can_reach_leader(&self) -> bool {
        self.standing().leader.is_some() || self.with_health_table(|table| table.does_another_serve())
    }

    /// Renews the lease `id` as the leader, and returns its TTL, or 0 if it is gone. Returns `None` to refuse. The
    /// permissions of `caller` are checked before and after, because writes applied meanwhile can attach more keys to
    /// the lease.
    pub(super) async fn renew_for(&self, caller: Caller, id: LeaseId) -> Option<i64> {
        if !self.leads() && !self.is_in_grace_period() {
            return None;
        }

        self.check_renewal(&caller, id).await?;
        let ttl = tokio::select! {
            biased;
            ttl = self.renew_in_grace_period(id) => ttl,
            confirmed = self.keyspace.lease_keep_alive(id) => confirmed.ok()?.unwrap_or(0),
        };
        self.check_renewal(&caller, id).await.map(|()| ttl)
    }

    /// Renews the lease `id` with `renew_for`, and then waits until this member has applied all acknowledged writes.
    /// Returns the TTL and the store's revision after that wait. Also refuses, with `None`, if the lease was granted or
    /// revoked since the renewal.
    pub(super) async fn catch_up_and_renew_for(&self, caller: Caller, id: LeaseId) -> Option<Renewal> {
        let ttl = self.renew_for(caller.clone(), id).await?;
        self.keyspace.replica().caught_up().await.ok()?;
        self.check_renewal(&caller, id).await?;

        // The lease may have been granted or revoked since the renewal. Refuse if `ttl` contradicts its state now.
        let revision = self.keyspace.revision();
        let exists = self.keyspace.lease_time_to_live(id, false).ok()?.is_some();
        (exists == (ttl > 0)).then_some(Renewal { ttl, revision })
    }

    async fn check_renewal(&self, caller: &Caller, id: LeaseId) -> Option<()> {
        if self.keyspace.server().access().check_root(caller).is_ok() {
            return Some(());
        }
        let keyspace = self.keyspace.clone();
        let caller = caller.clone();
        let permit = CHECKS.acquire().await.ok()?;
        let check = move || {
            let _permit = permit;
            keyspace.server().on_behalf_of(caller).check_keep_alive(id)
        };
        tokio::task::spawn_blocking(check).await.ok()?.ok()?.ok()
    }
}
