//! Lets a leader go on renewing leases for a short time after it has lost its quorum, as etcd's does.
//!
//! A new leader adds its *grace period* to every lease, and each member announces its period to the others. If a quorum
//! confirms a leader's ReadIndex request, any later term begins after that request was sent. So from then on, for the
//! shortest period of all members, the leader may renew leases alone: no successor will expire them too early.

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

/// The *window* in which the leader of a term may renew leases without its quorum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GracePeriod {
    term: u64,
    end: Instant,
    /// `end` on the wall clock. Both are checked, because the monotonic clock stops while a machine is suspended.
    wall_end: SystemTime,
}

impl MemberSettings {
    /// Returns the time that this member, as a new leader, adds to every lease: two election timeouts for the old
    /// leader to step down, as in etcd, and two heartbeats for the age of its last quorum confirmation. It is zero with
    /// lease checkpoints, because every renewal is then logged, and so needs the quorum.
    pub(crate) fn lease_grace(&self) -> Duration {
        if self.checkpoints_leases { Duration::ZERO } else { 2 * (self.election + self.heartbeat) }
    }
}

impl Membership {
    /// Confirms the leadership with a ReadIndex request once per heartbeat, while this member leads and has leases.
    /// Each confirmation yields a window for renewing leases without the quorum. That window is open only while the
    /// next confirmation is overdue. At all other times, each renewal asks the quorum.
    pub(super) async fn track_grace_period(self: Arc<Self>) {
        let MemberSettings { heartbeat, election, .. } = self.peers.settings;
        let mut window = None::<GracePeriod>;

        loop {
            // In a partition the health probes fail, so `shortest_grace` becomes zero. Renewals without the quorum must
            // still be allowed until the last confirmed `window` ends.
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

    /// Confirms the leadership with a ReadIndex request. Returns the window in which this leader may renew leases
    /// without its quorum; `None` if the request failed or the leadership was lost meanwhile.
    async fn confirm_quorum(&self) -> Option<GracePeriod> {
        let term = self.standing().term;
        let asked = Instant::now();
        let wall_asked = SystemTime::now();
        self.handle.read_index().await.ok()?;

        // The read index may have come from a new leader, in which case it does not confirm this one.
        if self.handle.newest_term() != term || !self.keyspace.replica().keeps_time() {
            return None;
        }

        let grace = self.shortest_grace();
        Some(GracePeriod { term, end: asked + grace, wall_end: wall_asked + grace })
    }

    /// Returns the shortest lease grace period of all members. It is zero if a member's period is unknown, and in a
    /// cluster of one, which needs none.
    fn shortest_grace(&self) -> Duration {
        let announced = self.others().into_iter().map(|id| self.peers.lease_grace_of(id).unwrap_or_default());
        announced.min().unwrap_or_default().min(self.peers.settings.lease_grace())
    }

    /// Sets the grace period that this member adds to leases when it becomes leader: the longest of its own and those
    /// that its peers have announced. Its own is not enough: the old leader may rely on a longer one, which this member
    /// announced before a restart. A peer's period covers that, because a leader relies only on the shortest of all.
    pub(super) fn adopt_longest_grace(&self) {
        let others = self.others();
        let known = self.peers.known();
        let announced = others.iter().filter_map(|id| known.get(id)?.greeting.as_ref()?.lease_grace);
        self.handle.set_lease_grace(announced.fold(self.peers.settings.lease_grace(), Duration::max));
    }

    /// True while this member may renew leases without its quorum. Stepping down does not end that window, but hearing
    /// of a later term does.
    pub(super) fn is_in_grace_period(&self) -> bool {
        let Some(window) = *self.grace_period.borrow() else { return false };
        window.term == self.handle.newest_term() && Instant::now() < window.end && SystemTime::now() < window.wall_end
    }

    /// Waits until this member may renew leases without the quorum, renews the lease `id`, and returns its TTL. Never
    /// resolves if the lease is unknown or its TTL has run out, because only a quorum can confirm that a lease is gone.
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
