//! A member is ready once its peers can connect to it, so a rolling update waits until their DNS has its new address.
//!
//! While it starts, a member serves no HTTP/2 at its client URLs, so that gRPC clients use another member. Health
//! probes and the JSON gateway still work over HTTP/1.1. Once its data is open, the member accepts gRPC connections if
//! the other members are known to have no quorum. If they begin to serve while this member is still starting, each of
//! those connections gets GOAWAY with its next response.

use std::sync::Arc;
use std::time::Duration;

use cluster::guards::health::PeerHealth;
use storage::MemberId;
use storage::shell::quoted;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::membership::Membership;

/// The longest time that a starting member waits for its peers to connect to it. It outlasts the 30 s for which DNS
/// caches keep an old address. After this wait, the member becomes ready even if some peers still cannot connect.
const CALLERS_WAIT_MAX: Duration = Duration::from_secs(45);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// How far a starting member is from being ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Readiness {
    /// The member has not caught up with the leader yet.
    Starting,
    AwaitsCallers,
    Ready,
}

impl Membership {
    /// While this member is not ready because some peers cannot connect to it yet, returns a message that names them.
    pub(super) fn awaited_callers(&self) -> Option<String> {
        let missing = (*self.readiness.borrow() == Readiness::AwaitsCallers).then(|| self.missing_callers())??;
        Some(format!("waiting until these members can call this one: {missing}"))
    }

    /// True if the others cannot be serving, because too many voters are down or have no leader. A voter that is only
    /// silent, or whose TLS handshake fails, does not count as down: this member may be the one that is cut off.
    pub(super) fn is_quorum_missing(&self) -> bool {
        let view = self.view();
        let may_have_leader = |id| match self.peers.health_of(id) {
            PeerHealth::Reported(health) => health.has_leader,
            PeerHealth::Unknown | PeerHealth::Absent => id != self.id() && !self.peers.is_down(id),
        };
        !self.can_reach_leader() && !view.table.majority(may_have_leader)
    }

    /// Waits up to an election timeout for readiness. Call this once the member has caught up.
    pub(super) async fn become_ready(&self) {
        self.readiness.send_replace(Readiness::AwaitsCallers);
        let mut readiness = self.readiness.subscribe();
        drop(timeout(self.peers.settings.election, readiness.wait_for(|now| *now == Readiness::Ready)).await);
    }

    pub(super) async fn await_callers(self: Arc<Self>) {
        // Compare `--initial-advertise-peer-urls` with the stored peer URLs once this member has caught up. Do so after
        // a timeout too, because wrong URLs can prevent catching up.
        let mut readiness = self.readiness.subscribe();
        let mut caught_up = async || drop(readiness.wait_for(|now| *now != Readiness::Starting).await);
        drop(timeout(2 * self.peers.silence_timeout(), caught_up()).await);
        self.check_peer_urls();
        caught_up().await;

        let deadline = Instant::now() + CALLERS_WAIT_MAX;
        while let Some(members) = self.missing_callers() {
            if Instant::now() >= deadline {
                warn!(members, "these members still cannot call this one, which is ready over its own connections");
                break;
            }
            sleep(CHECK_INTERVAL).await;
        }
        self.readiness.send_replace(Readiness::Ready);
    }

    /// Returns the names of the voters that answer this member's probes but have never called it; `None` if there are
    /// none.
    fn missing_callers(&self) -> Option<String> {
        let table = self.view().table;
        let has_tls =
            |id| table.members.get(&id).is_some_and(|row| row.peer_urls.iter().all(|url| url.starts_with("https")));
        // Do not wait for a member without TLS: during a switch to TLS, it has no certificate to call with.
        let is_able = |id: &MemberId| has_tls(*id) || !has_tls(self.id());
        let missing = table.voters().filter(|id| self.peers.is_one_way(*id)).filter(is_able);
        missing.map(|id| self.peers.label(id)).reduce(|all, next| format!("{all}, {next}"))
    }

    fn check_peer_urls(&self) {
        if !self.peers.settings.are_peer_urls_given {
            return;
        }

        let of_flag = &self.peers.settings.peer_urls;
        let Some(row) = self.view().table.members.get(&self.id()).cloned() else { return };
        if row.peer_urls.len() != of_flag.len() || !row.peer_urls.iter().all(|url| of_flag.contains(url)) {
            warn!(
                stored = row.peer_urls.join(","),
                "--initial-advertise-peer-urls differs from the stored peer URLs, which the other members call; \
                 to change them, run `sternpost member update {:x} --peer-urls {}`",
                self.id().0,
                quoted(of_flag.join(","))
            );
        }
    }
}
