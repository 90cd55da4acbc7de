//! The page for Prometheus: metrics of the server, the keyspace and the process.
//!
//! [`Metrics`] contains what the server counts itself. The keyspace has its own counters, which [`Metrics::page`] reads
//! at each scrape. `keyspace.rs` publishes those that etcd has too, under etcd's names, and `sternpost.rs` the others.
//! The metrics of gRPC calls are in `rpc/net/src/meters`.
//!
//! The page needs no login, so no label has a client's name, or a part of a key beyond `built_in_types.rs`.

mod backup;
pub mod build;
mod built_in_types;
mod certificates;
mod checks;
mod conflicts;
mod durations;
mod family;
mod key_count;
mod keyspace;
mod maintenance;
mod peers;
mod process;
mod replica;
mod space;
mod state_log;
mod sternpost;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicU64, Ordering};

use compaction::Progress;
use prometheus::proto::MetricFamily;
use prometheus::{Registry, TextEncoder};
use storage::Keyspace;

pub use checks::Checks;
use conflicts::ConflictCounts;
pub use durations::{Durations, Timed};
use family::gauges;
use key_count::KeyCount;
pub use keyspace::{alarm_name, data_limit};
pub(crate) use maintenance::MaintenanceMetrics;
use peers::PeerMetrics;
pub use peers::Role;
pub use space::{FullCause, FullStore, LargestPrefix, SpaceMetrics};
use state_log::StateLog;

use crate::backup::SharedBackupState;
use rpc_net::edge::LoadedCertificates;
use rpc_net::memory::Memory;
use rpc_net::meters::{CallTiming, Calls};
use rpc_wire::API_VERSION;

/// The page's content type.
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// The cluster's version, as labels give it.
const CLUSTER_VERSION: &str = "3.7";

/// Log lines that could not be written. Static, because logging starts before `Metrics` exists.
pub static LOG_LINES_LOST: AtomicU64 = AtomicU64::new(0);

/// The server's own metrics. Each is looked up once, so counting needs no search by label.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    /// gRPC calls.
    pub calls: std::sync::Arc<Calls>,
    /// The certificates and CAs in use.
    pub certificates: std::sync::Arc<LoadedCertificates>,
    /// Health checks.
    pub checks: Checks,
    /// Defragmentations and scrubs.
    pub maintenance: MaintenanceMetrics,
    /// Failed compare-and-swaps.
    pub conflicts: ConflictCounts,
    /// How long requests take.
    pub durations: Durations,
    /// The number of keys.
    pub keys: KeyCount,
    /// Leadership and other members.
    pub peers: PeerMetrics,
    /// What a lack of space has caused.
    pub space: SpaceMetrics,
    /// Logs alarms and compactions.
    pub state_log: StateLog,
}

impl Metrics {
    /// All metrics at zero.
    pub fn new(timing: CallTiming) -> Metrics {
        let registry = Registry::new();
        Metrics {
            calls: std::sync::Arc::new(Calls::new(&registry, timing)),
            certificates: std::sync::Arc::default(),
            checks: Checks::new(&registry),
            maintenance: MaintenanceMetrics::new(&registry),
            conflicts: ConflictCounts::default(),
            durations: Durations::new(&registry),
            keys: KeyCount::default(),
            peers: PeerMetrics::new(&registry),
            space: SpaceMetrics::new(&registry),
            state_log: StateLog::default(),
            registry,
        }
    }

    /// Renders the page, in a few milliseconds. A negative `quota_bytes` means no quota; `retention` is the state of automatic compaction.
    pub fn page(
        &self,
        keyspace: &Keyspace,
        quota_bytes: i64,
        retention: &Progress,
        memory: &Memory,
        backup: &SharedBackupState,
        replica: Option<&rpc_wire::pb::sternpost::v1::Replica>,
    ) -> String {
        let status = keyspace.status();
        let stats = keyspace.server().metrics();
        let meters = keyspace.server().meters();
        self.peers.set_applied(status.applied.0);
        let mut families = server(status.member.0);
        let limit = data_limit(keyspace, quota_bytes);
        families.push(family::gauge(
            "etcd_server_quota_backend_bytes",
            "The quota, or less if the volume allows less.",
            limit.bytes,
        ));
        families.push(family::gauge(
            "etcd_disk_defrag_inflight",
            "1 while the database file is being rewritten, or waits to be.",
            self.maintenance.is_defragmenting(),
        ));
        let failed = meters.failed.get() + self.peers.timed_out_writes();
        let help = "Commands that could not be brought into the log.";
        families.push(family::counter("etcd_server_proposals_failed_total", help, failed));
        families.extend(keyspace::families(&status, &stats, meters));
        families.extend(self.keys.family());
        families.extend(self.conflicts.families());
        families.extend(sternpost::families(&status, &stats, meters));
        families.push(sternpost::data_limit(limit));
        families.extend(sternpost::flush_waits(keyspace));
        families.extend(sternpost::kept_history(keyspace));
        families.extend(sternpost::retention(retention));
        families.extend(sternpost::requests(memory));
        families.push(family::counter(
            "sternpost_log_lines_lost_total",
            "Lines of the log that were lost, as nobody took them in time.",
            LOG_LINES_LOST.load(Ordering::Relaxed),
        ));
        families.extend(backup::families(backup));
        families.extend(replica.into_iter().flat_map(replica::families));
        self.render(families)
    }

    /// The page while the keyspace is not open yet. The metrics of the keyspace are absent, not zero.
    pub fn early_page(&self) -> String {
        self.render(server(0).into_iter().filter(|family| family.name() != "etcd_server_id").collect())
    }

    /// Adds the metrics of the process and of its membership.
    fn render(&self, mut families: Vec<MetricFamily>) -> String {
        families.extend(self.registry.gather());
        families.push(certificates::family(&self.certificates));
        families.extend(process::families());
        families.retain(|family| !family.get_metric().is_empty());
        families.sort_unstable_by(|a, b| a.name().cmp(b.name()));
        // It fails only for a family without samples.
        TextEncoder::new().encode_to_string(&families).unwrap_or_default()
    }
}

/// Metrics that are constant while the server runs.
fn server(member: u64) -> Vec<MetricFamily> {
    let one = |name: &str, help: &str, label: &'static str, value: &str| {
        gauges(name, help, [(&[(label, value)] as family::Labels<'_>, 1_u64)])
    };
    vec![
        one("etcd_server_version", "The version of the API, as a label.", "server_version", API_VERSION),
        one("etcd_cluster_version", "The cluster's version, as a label.", "cluster_version", CLUSTER_VERSION),
        one("etcd_server_id", "This member's id, as a label.", "server_id", &keyspace::hex(member)),
        gauges(
            "sternpost_build_info",
            "The version and the commit of the program, as labels.",
            [(&[("commit", build::commit()), ("version", build::VERSION)] as family::Labels<'_>, 1_u64)],
        ),
    ]
}
