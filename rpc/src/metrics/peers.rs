//! Metrics of leadership and of the traffic between members. A single node is its own leader.

use prometheus::core::Collector;
use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};
use storage::MemberId;

use super::keyspace::hex;

/// The metrics of a member.
#[derive(Debug)]
pub(crate) struct PeerMetrics {
    has_leader: IntGauge,
    is_leader: IntGauge,
    is_learner: IntGauge,
    leader_changes: IntCounter,
    sent: IntCounterVec,
    received: IntCounterVec,
    failures: IntCounterVec,
}

fn listed<M: Collector + Clone + 'static>(registry: &Registry, metric: prometheus::Result<M>) -> M {
    metric.and_then(|metric| registry.register(Box::new(metric.clone())).map(|()| metric)).expect("a valid, new name")
}

impl PeerMetrics {
    pub(super) fn new(registry: &Registry) -> PeerMetrics {
        let gauge = |name, help| listed(registry, IntGauge::new(name, help));
        let by_member = |name, help, label| listed(registry, IntCounterVec::new(Opts::new(name, help), &[label]));
        let changes = IntCounter::new("etcd_server_leader_changes_seen_total", "Leaders seen, the first included.");
        let metrics = PeerMetrics {
            has_leader: gauge("etcd_server_has_leader", "1 if there is a leader."),
            is_leader: gauge("etcd_server_is_leader", "1 if it is this member."),
            is_learner: gauge("etcd_server_is_learner", "1 if this member is a learner."),
            leader_changes: listed(registry, changes),
            sent: by_member("etcd_network_peer_sent_bytes_total", "Bytes of messages to a member.", "To"),
            received: by_member("etcd_network_peer_received_bytes_total", "Bytes of messages from a member.", "From"),
            failures: by_member("etcd_network_peer_sent_failures_total", "Failed connections to a member.", "To"),
        };
        metrics.stand(true, true, false, true);
        metrics
    }

    /// Forgets the leadership of a single node.
    pub(crate) fn begin_as_member(&self) {
        self.leader_changes.reset();
    }

    pub(crate) fn stand(&self, has_leader: bool, is_leader: bool, is_learner: bool, is_new_leader: bool) {
        self.has_leader.set(has_leader.into());
        self.is_leader.set(is_leader.into());
        self.is_learner.set(is_learner.into());
        self.leader_changes.inc_by(is_new_leader.into());
    }

    pub(crate) fn sent(&self, to: MemberId) -> IntCounter {
        self.sent.with_label_values(&[hex(to.0)])
    }

    pub(crate) fn received(&self, from: MemberId) -> IntCounter {
        self.received.with_label_values(&[hex(from.0)])
    }

    pub(crate) fn failed(&self, to: MemberId) {
        self.failures.with_label_values(&[hex(to.0)]).inc();
    }
}
