//! Lets a leader go on renewing leases for a short time after it has lost its quorum, as etcd's does.
//!
//! A new leader adds its *grace period* to every lease, and each member announces that period to the others. A leader
//! that confirms its quorum knows that any later term begins after it has asked. So a renewal that arrives within the
//! shortest grace period after that question promises no more than any successor will keep.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rpc_net::threads::until_aligned_tick;
use storage::LeaseId;
use storage::wal::Colleagues;
use tokio::time::{Instant, sleep, timeout};

use super::membership::Membership;
use crate::settings::MemberSettings;

/// The time in which the leader of a term may renew leases without its quorum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GracePeriod {
    term: u64,
    end: Instant,
    /// The monotonic clock stands still while a machine is suspended.
    wall_end: SystemTime,
}

impl MemberSettings {
    /// etcd's leader takes up to two election timeouts to step down. The heartbeats cover the age of the last
    /// confirmation. With checkpoints there is no grace period: they would count it as part of a lease's age.
    pub(crate) fn lease_grace(&self) -> Duration {
        if self.checkpoints_leases { Duration::ZERO } else { 2 * (self.election + self.heartbeat) }
    }
}

impl Membership {
    /// Confirms the quorum once per heartbeat while this member leads and has leases. Opens the window of the last
    /// confirmation only while the next is overdue, so a leader that can reach its quorum asks it for each renewal.
    pub(super) async fn track_grace_period(self: Arc<Self>) {
        let MemberSettings { heartbeat, election, .. } = self.peers.settings;
        let mut window = None::<GracePeriod>;

        loop {
            // A cut also fails the probes, and must not cancel the window that it finds.
            let has_grace = !self.shortest_grace().is_zero() || window.is_some_and(|last| Instant::now() < last.end);
            if !self.leads() || !self.keyspace.server().has_leases() || !has_grace {
                sleep(until_aligned_tick(election / 4)).await;
                continue;
            }

            let mut confirmation = pin!(self.confirm_quorum());
            if let Ok(confirmed) = timeout(heartbeat, &mut confirmation).await {
                window = confirmed;
            } else {
                self.grace_period.send_replace(window);
                window = confirmation.await;
                self.grace_period.send_replace(None);
            }
            sleep(until_aligned_tick(heartbeat)).await;
        }
    }

    /// `None` if this member is not the leader of one term throughout.
    async fn confirm_quorum(&self) -> Option<GracePeriod> {
        let term = self.standing().term;
        let asked = Instant::now();
        let wall_asked = SystemTime::now();
        self.handle.read_index().await.ok()?;

        // A successor may have answered.
        if self.handle.newest_term() != term || !self.keyspace.replica().keeps_time() {
            return None;
        }

        let grace = self.shortest_grace();
        Some(GracePeriod { term, end: asked + grace, wall_end: wall_asked + grace })
    }

    /// Zero if that of any member is unknown, and for a lone member, which cannot lose its quorum.
    fn shortest_grace(&self) -> Duration {
        let announced = self.others().into_iter().map(|id| self.peers.lease_grace_of(id).unwrap_or_default());
        announced.min().unwrap_or_default().min(self.peers.settings.lease_grace())
    }

    /// Lets a new term add the longest period that any member has announced. This member's own may have been longer
    /// before a restart, but the last leader's window also ends within the period of every other voter.
    pub(super) fn adopt_longest_grace(&self) {
        let others = self.others();
        let known = self.peers.known();
        let announced = others.iter().filter_map(|id| known.get(id)?.greeting.as_ref()?.lease_grace);
        self.handle.set_lease_grace(announced.fold(self.peers.settings.lease_grace(), Duration::max));
    }

    /// True while a window is open. It outlasts the leader's stepping down, but not the news of a later term.
    pub(super) fn is_in_grace_period(&self) -> bool {
        let Some(window) = *self.grace_period.borrow() else { return false };
        window.term == self.handle.newest_term() && Instant::now() < window.end && SystemTime::now() < window.wall_end
    }

    /// Renews a lease as soon as a window is open, and returns its TTL. Only a quorum can tell that a lease is gone, so
    /// this never resolves for one that is unknown or overdue.
    pub(super) async fn renew_in_grace_period(&self, id: LeaseId) -> i64 {
        let mut changes = self.grace_period.subscribe();
        while !self.is_in_grace_period() {
            changes.changed().await.expect("`self` has the sender");
        }

        match self.keyspace.server().renew_lease_unconfirmed(id) {
            Some(ttl) => ttl,
            None => pending().await,
        }
    }
}
