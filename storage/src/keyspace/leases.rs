//! Leases: grant, keep alive, revoke, inspect.
//!
//! A grant and a revocation are commands in the WAL, like a put. Deadlines are in memory (`engine/lease_clock.rs`), so
//! most renewals write nothing. When a deadline passes, the committer logs the expiry, which deletes the lease's keys.

use std::time::Duration;

use crate::engine::lease_checkpoints;
use crate::engine::lease_clock::KeepAlive;
use crate::engine::queue::WaitingCaller;
use crate::engine::watchdog::CommandLength;
use crate::keyspace::Keyspace;
use crate::keyspace::handles::ServerHandle;
use crate::keyspace::pending::Pending;
use crate::model::error::Error;
use crate::model::reply::{LeaseGrantReply, LeaseTimeToLive};
use crate::model::types::{LeaseId, Revision};
use crate::mvcc::apply::Reply;
use crate::mvcc::apply::command::Command;

impl Keyspace {
    /// Grants a lease of at least one second. The keyspace chooses the id if `id` is `None` or 0, since 0 means "no
    /// lease". Errors: `LeaseExists`, `LeaseTtlTooLarge`, `NoSpace`.
    pub fn lease_grant(&self, id: Option<LeaseId>, ttl_seconds: i64) -> Pending<LeaseGrantReply> {
        self.grant_by(id, ttl_seconds, |keyspace, grant| keyspace.send(grant, granted))
    }

    /// Sends a grant through `send`. If the keyspace chose the id, and that id is taken, retries with another one.
    pub(super) fn grant_by<T: Send + 'static>(
        &self,
        id: Option<LeaseId>,
        ttl_seconds: i64,
        send: impl Fn(&Keyspace, Command) -> Pending<T> + Send + 'static,
    ) -> Pending<T> {
        let id = id.filter(|id| id.0 != 0);
        let ttl = ttl_seconds.max(1);
        let first = send(self, Command::LeaseGrant(id.unwrap_or_else(|| self.random_lease_id()), ttl));
        if id.is_some() {
            return first;
        }

        let keyspace = self.unowned();
        Pending::new(async move {
            let mut outcome = first.await;
            while matches!(outcome, Err(Error::LeaseExists(_))) {
                outcome = send(&keyspace, Command::LeaseGrant(keyspace.random_lease_id(), ttl)).await;
            }
            outcome
        })
    }

    /// Revokes a lease and deletes its keys. Replies with the store's revision. Errors: `LeaseNotFound`.
    pub fn lease_revoke(&self, id: LeaseId) -> Pending<Revision> {
        self.send(Command::LeaseRevoke(id), |reply| done(reply).map(|(revision, _)| revision))
    }

    /// Renews a lease when the returned future is polled. Replies with the lease's TTL in seconds, or `None` if there
    /// is no such lease. If the lease's expiry is under way, the reply waits for its outcome.
    ///
    /// Errors arise if that expiry, or a renewal that must be logged, cannot be written: `NoSpace`, `TooManyRequests`,
    /// and `OutcomeUnknown` after a timeout on a stalled disk.
    ///
    /// In a cluster only the leader renews; other members reply `OutcomeUnknown`. As in etcd, the leader may renew a
    /// lease whose revocation it has not applied yet.
    pub fn lease_keep_alive(&self, id: LeaseId) -> Pending<Option<i64>> {
        let keyspace = self.unowned();
        Pending::new(async move {
            let shared = &keyspace.inner.shared;
            loop {
                if let Some(error) = shared.over() {
                    return Err(error);
                }
                if shared.sequencer.is_shared() {
                    keyspace.confirm_leadership(id).await?;
                }

                match shared.lease_clock.keep_alive(id, shared.clock.monotonic()) {
                    KeepAlive::Unknown => return Ok(None),
                    KeepAlive::Ended => return Err(Error::Stopped),
                    KeepAlive::Renewed(ttl) => {
                        shared.meters.leases_renewed.add(1);
                        return Ok(Some(ttl));
                    }
                    KeepAlive::MustLog(ttl) => {
                        let (_, found) = keyspace.send(Command::LeaseRenew(id), done).await?;
                        shared.meters.leases_renewed.add(u64::from(found));
                        return Ok(found.then_some(ttl));
                    }
                    KeepAlive::Expiring(outcome) => {
                        keyspace.hooks().poke();
                        let call = WaitingCaller::new(shared.clock.monotonic());
                        let outcome = shared.write_timeouts.limit(&call, CommandLength::Unbounded, outcome).await?;
                        // If the lease survives, another renewal overtook the expiry, so retry.
                        if !outcome.map_err(|_| Error::Stopped)?? {
                            return Ok(None);
                        }
                    }
                }
            }
        })
    }

    /// A lease's granted and remaining TTL, and with `keys` its attached keys; `None` if there is no such lease. Blocks
    /// on the disk.
    pub fn lease_time_to_live(&self, id: LeaseId, keys: bool) -> Result<Option<LeaseTimeToLive>, Error> {
        self.check_open()?;
        let shared = &self.inner.shared;
        let view = shared.view();
        let Some((granted_ttl, left_ms)) = shared.lease_clock.time_to_live(id, shared.clock.monotonic()) else {
            return Ok(None);
        };
        let keys = if keys { self.while_open(|| view.sources.lease_keys(id))? } else { Vec::new() };
        Ok(Some(LeaseTimeToLive { revision: view.current, ttl: left_ms / 1000, granted_ttl, keys }))
    }

    /// The ids of all leases, earliest deadline first.
    pub fn leases(&self) -> Vec<LeaseId> {
        self.inner.shared.lease_clock.ids()
    }

    /// Confirms with a quorum that this member may renew the lease. Any later term then begins after this call, and its
    /// leader gives the lease a whole TTL. Errors: `OutcomeUnknown` if this member does not keep the leases' time.
    ///
    /// It also waits for `apply` at the start of a term, and if the lease is unknown or overdue.
    async fn confirm_leadership(&self, id: LeaseId) -> Result<(), Error> {
        let shared = &self.inner.shared;
        // Extended first, so that the lease does not expire during the waits below.
        let is_living = shared.lease_clock.extend(id, shared.clock.monotonic());

        if let Some(committed) = shared.sequencer.read_barrier().await?
            && (!is_living || !self.replica().keeps_time())
        {
            shared.applied_up_to(committed).await?;
        }
        if self.replica().keeps_time() { Ok(()) } else { Err(Error::OutcomeUnknown) }
    }

    /// A positive id that nobody can guess.
    fn random_lease_id(&self) -> LeaseId {
        loop {
            let id = i64::try_from(self.inner.entropy.next_u64() >> 1).unwrap_or(0);
            if id != 0 {
                return LeaseId(id);
            }
        }
    }
}

impl ServerHandle<'_> {
    /// Renews a live lease without asking the quorum, and returns its TTL.
    ///
    /// A new leader adds `Colleagues::lease_grace` to every lease. So this is safe only if the caller knows that no
    /// later term began longer ago than that. Panics on a single node, and if checkpoints are enabled.
    pub fn renew_lease_unconfirmed(self, id: LeaseId) -> Option<i64> {
        let shared = &self.0.inner.shared;
        let ttl = shared.lease_clock.renew_living(id, shared.clock.monotonic())?;
        shared.meters.leases_renewed.add(1);
        Some(ttl)
    }

    /// True if any lease exists.
    pub fn has_leases(self) -> bool {
        self.0.inner.shared.lease_clock.has_leases()
    }

    /// Lets leases keep their remaining TTL when this member's leadership ends. From now on, every renewal is logged.
    ///
    /// Call this before the first renewal. Then call `checkpoint_leases` in a loop, and wait for the
    /// returned interval after each reply.
    pub fn enable_lease_checkpoints(self) -> Duration {
        self.0.inner.shared.lease_clock.log_renewals();
        lease_checkpoints::INTERVAL
    }

    /// Logs a checkpoint if they are enabled, this member leads, and there is a lease. Errors: those of a write.
    pub fn checkpoint_leases(self) -> Pending<()> {
        let shared = &self.0.inner.shared;
        let standing = shared.sequencer.agreement().map(|agreement| agreement.colleagues.standing());
        if let Some(standing) = standing
            && standing.leader == Some(shared.volume.member)
            && shared.lease_clock.wants_checkpoint()
        {
            let checkpoint = Command::LeaseCheckpoint { term: standing.term };
            return self.0.send(checkpoint, |reply| done(reply).map(drop));
        }
        Pending::new(async { Ok(()) })
    }
}

pub(super) fn granted(reply: Reply) -> Option<LeaseGrantReply> {
    if let Reply::LeaseGrant(granted) = reply { Some(granted) } else { None }
}

pub(super) fn done(reply: Reply) -> Option<(Revision, bool)> {
    if let Reply::Done(revision, found) = reply { Some((revision, found)) } else { None }
}
