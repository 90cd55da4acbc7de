//! Metrics of leadership and of the traffic between members. A single node is its own leader.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use prometheus::{
    HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, exponential_buckets,
};
use rpc_net::registration::register;
use storage::MemberId;

use super::keyspace::hex;

/// A read that waits longer for the leader's position is slow, as in etcd.
const SLOW_READ: Duration = Duration::from_millis(500);
/// A vector without labels appears on the page when it is first used, so a single node does not show it.
const NO_LABELS: &[&str] = &[];

/// The metrics of a member.
#[derive(Debug)]
pub struct PeerMetrics {
    has_leader: IntGauge,
    is_leader: IntGauge,
    is_learner: IntGauge,
    leader_changes: IntCounter,
    sent: IntCounterVec,
    received: IntCounterVec,
    failures: IntCounterVec,
    round_trips: HistogramVec,
    active: IntGaugeVec,
    slow_reads: IntCounterVec,
    failed_reads: IntCounterVec,
    receiving_snapshot: IntGaugeVec,
    received_snapshot_bytes: IntGaugeVec,
    differs: IntGaugeVec,
    diverged: IntGaugeVec,
    stalled: IntGaugeVec,
    behind: IntGaugeVec,
    clock_offset: IntGaugeVec,
    /// The highest position that another member has committed.
    committed_elsewhere: AtomicU64,
    timed_out_writes: AtomicU64,
}

/// A server's role in its cluster, as the metrics show it. A single node leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Starting,
    Leader,
    Follower { has_leader: bool },
    Learner { has_leader: bool },
}

impl PeerMetrics {
    pub(super) fn new(registry: &Registry) -> PeerMetrics {
        let gauge = |name, help| register(registry, IntGauge::new(name, help));
        let by_member = |name, help, label| register(registry, IntCounterVec::new(Opts::new(name, help), &[label]));
        let changes = IntCounter::new("etcd_server_leader_changes_seen_total", "Leaders seen, the first included.");
        let own_gauge = |name, help| register(registry, IntGaugeVec::new(Opts::new(name, help), NO_LABELS));
        let own_counter = |name, help| register(registry, IntCounterVec::new(Opts::new(name, help), NO_LABELS));
        let round_trips = HistogramOpts::new("etcd_network_peer_round_trip_time_seconds", "Round trips to a member.")
            .buckets(exponential_buckets(0.0001, 2.0, 16).expect("valid bounds"));
        let active = Opts::new("etcd_network_active_peers", "1 if the remote member answers the local one.");
        let metrics = PeerMetrics {
            has_leader: gauge("etcd_server_has_leader", "1 if there is a leader."),
            is_leader: gauge("etcd_server_is_leader", "1 if it is this member."),
            is_learner: gauge("etcd_server_is_learner", "1 if this member is a learner."),
            leader_changes: register(registry, changes),
            sent: by_member("etcd_network_peer_sent_bytes_total", "Bytes of messages to a member.", "To"),
            received: by_member("etcd_network_peer_received_bytes_total", "Bytes of messages from a member.", "From"),
            failures: by_member("etcd_network_peer_sent_failures_total", "Failed connections to a member.", "To"),
            round_trips: register(registry, HistogramVec::new(round_trips, &["To"])),
            active: register(registry, IntGaugeVec::new(active, &["Local", "Remote"])),
            slow_reads: own_counter("etcd_server_slow_read_indexes_total", "Reads that waited long for the leader."),
            failed_reads: own_counter("etcd_server_read_indexes_failed_total", "Reads that waited for it in vain."),
            receiving_snapshot: own_gauge(
                "sternpost_member_copying",
                "1 while this member fetches the state of another.",
            ),
            received_snapshot_bytes: own_gauge(
                "sternpost_member_copied_bytes",
                "Bytes of that state that have arrived.",
            ),
            differs: own_gauge("sternpost_member_differs", "1 if the state here differs from that of other members."),
            diverged: own_gauge(
                "sternpost_member_diverged_folders",
                "Kept folders that may have writes which the cluster lacks.",
            ),
            stalled: own_gauge(
                "sternpost_member_stalled",
                "1 while this member cannot log or apply, or its writes do not commit.",
            ),
            behind: own_gauge("sternpost_member_behind_frames", "Frames committed elsewhere and not applied here."),
            clock_offset: own_gauge("sternpost_member_clock_offset_seconds", "This clock minus that of the members."),
            committed_elsewhere: AtomicU64::new(0),
            timed_out_writes: AtomicU64::new(0),
        };
        metrics.set_role(Role::Leader);
        metrics.count_leader_change();
        metrics
    }

    /// Forgets the leadership of a single node.
    pub fn begin_as_member(&self) {
        self.leader_changes.reset();
        for gauge in [
            &self.receiving_snapshot,
            &self.received_snapshot_bytes,
            &self.differs,
            &self.diverged,
            &self.stalled,
            &self.behind,
            &self.clock_offset,
        ] {
            gauge.with_label_values(NO_LABELS);
        }
        for counter in [&self.slow_reads, &self.failed_reads] {
            counter.with_label_values(NO_LABELS);
        }
    }

    pub fn set_role(&self, role: Role) {
        let has_leader = match role {
            Role::Starting => false,
            Role::Leader => true,
            Role::Follower { has_leader } | Role::Learner { has_leader } => has_leader,
        };

        self.has_leader.set(has_leader.into());
        self.is_leader.set((role == Role::Leader).into());
        self.is_learner.set(matches!(role, Role::Learner { .. }).into());
    }

    pub fn count_leader_change(&self) {
        self.leader_changes.inc();
    }

    pub fn sent(&self, to: MemberId) -> IntCounter {
        self.sent.with_label_values(&[hex(to.0)])
    }

    pub fn received(&self, from: MemberId) -> IntCounter {
        self.received.with_label_values(&[hex(from.0)])
    }

    pub fn failed(&self, to: MemberId) {
        self.failures.with_label_values(&[hex(to.0)]).inc();
    }

    /// Records a probe of another member; `None` if it got no answer.
    pub fn probed(&self, from: MemberId, to: MemberId, round_trip: Option<Duration>) {
        self.active.with_label_values(&[hex(from.0), hex(to.0)]).set(round_trip.is_some().into());
        if let Some(round_trip) = round_trip {
            self.round_trips.with_label_values(&[hex(to.0)]).observe(round_trip.as_secs_f64());
        }
    }

    /// Takes the probes of a removed member off the page.
    pub fn forget(&self, from: MemberId, to: MemberId) {
        // It may never have been probed.
        drop(self.active.remove_label_values(&[hex(from.0), hex(to.0)]));
        drop(self.round_trips.remove_label_values(&[hex(to.0)]));
    }

    /// The bytes of a snapshot transfer that have arrived; `None` when the transfer has ended.
    pub fn set_snapshot_transfer(&self, bytes: Option<u64>) {
        self.receiving_snapshot.with_label_values(NO_LABELS).set(bytes.is_some().into());
        self.received_snapshot_bytes
            .with_label_values(NO_LABELS)
            .set(bytes.unwrap_or(0).try_into().unwrap_or(i64::MAX));
    }

    pub fn set_differs(&self, differs: bool) {
        self.differs.with_label_values(NO_LABELS).set(differs.into());
    }

    pub fn set_diverged_folders(&self, count: usize) {
        self.diverged.with_label_values(NO_LABELS).set(count.try_into().unwrap_or(i64::MAX));
    }

    pub fn set_stalled(&self, is_stalled: bool) {
        self.stalled.with_label_values(NO_LABELS).set(is_stalled.into());
    }

    pub fn set_clock_offset(&self, offset_ms: i64) {
        self.clock_offset.with_label_values(NO_LABELS).set(offset_ms / 1000);
    }

    pub fn set_committed_elsewhere(&self, position: u64) {
        self.committed_elsewhere.store(position, Ordering::Relaxed);
    }

    /// Brings the lag up to date, before the page is rendered.
    pub(super) fn set_applied(&self, position: u64) {
        let elsewhere = self.committed_elsewhere.load(Ordering::Relaxed);
        if elsewhere > 0 {
            let behind = elsewhere.saturating_sub(position);
            self.behind.with_label_values(NO_LABELS).set(behind.try_into().unwrap_or(i64::MAX));
        }
    }

    /// Counts a write that reached no quorum in time.
    pub fn write_timed_out(&self) {
        self.timed_out_writes.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn timed_out_writes(&self) -> u64 {
        self.timed_out_writes.load(Ordering::Relaxed)
    }

    /// Waits for the leader's position, and counts a wait that is slow or fails.
    pub async fn catch_up<T, E>(&self, wait: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let begun = Instant::now();
        let outcome = wait.await;
        if begun.elapsed() > SLOW_READ {
            self.slow_reads.with_label_values(NO_LABELS).inc();
        }
        if outcome.is_err() {
            self.failed_reads.with_label_values(NO_LABELS).inc();
        }
        outcome
    }
}
