//! The flags of etcd that have no effect here, and those that are refused because ignoring them would be dangerous.

use std::collections::BTreeMap;

/// Flags with a value that are accepted and mean nothing here.
pub(super) const INERT: &[&str] = &[
    "backend-batch-interval",
    "backend-batch-limit",
    "backend-bbolt-freelist-type",
    "bootstrap-defrag-threshold-megabytes",
    "client-cert-file",
    "client-key-file",
    "cluster-active-size",
    "cluster-remove-delay",
    "cluster-sync-interval",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "config",
    "discovery-cacert",
    "discovery-cert",
    "discovery-dial-timeout",
    "discovery-fallback",
    "discovery-keepalive-time",
    "discovery-keepalive-timeout",
    "discovery-key",
    "discovery-password",
    "discovery-proxy",
    "discovery-request-timeout",
    "discovery-srv-name",
    "discovery-user",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "feature-gates",
    "grpc-keepalive-min-time",
    "log-package-levels",
    "log-rotation-config-json",
    "logger",
    "max-learners",
    "max-result-buffer",
    "max-retry-attempts",
    "max-snapshots",
    "max-wals",
    "member-name-prefix",
    "next-cluster-version-compatible",
    "peer-election-timeout",
    "peer-heartbeat-interval",
    "proxy-dial-timeout",
    "proxy-failure-wait",
    "proxy-read-timeout",
    "proxy-refresh-interval",
    "proxy-write-timeout",
    "raft-read-timeout",
    "raft-write-timeout",
    "retry-interval",
    "snapshot",
    "snapshot-catchup-entries",
    "snapshot-count",
    "wait-cluster-ready-timeout",
    "wal-dir",
    "warning-unary-request-duration",
];

/// Switches that are accepted and mean nothing here.
pub(super) const INERT_SWITCHES: &[&str] = &[
    "compact-hash-check-enabled",
    "debug",
    "discovery-insecure-skip-tls-verify",
    "discovery-insecure-transport",
    "enable-distributed-tracing",
    "enable-lease-checkpoint-persist",
    "enable-log-rotation",
    "enable-pprof",
    "enable-v2",
    "force",
    "initial-corrupt-check",
    "initial-election-tick-advance",
    "memory-mlock",
    "peer-skip-client-san-verification",
    "pre-vote",
    "set-member-localaddr",
    "socket-reuse-address",
    "socket-reuse-port",
    "stop-grpc-service-on-defrag",
    "strict-reconfig-check",
    "txn-mode-write-with-shared-buffer",
    "unsafe-no-fsync",
    "v",
    "vv",
];

/// A flag that is accepted only with a value that requests no missing feature.
#[derive(Clone, Copy, Debug)]
pub(super) struct Refusal {
    /// The flag's name, without dashes.
    pub(super) name: &'static str,
    /// Whether a value is accepted.
    pub(super) harmless: fn(&str) -> bool,
    /// The reason for the refusal.
    pub(super) why: &'static str,
}

/// These flags ask for discovery. As in etcd, they matter only to a directory without data.
pub(super) const DISCOVERY: &[&str] = &["discovery", "discovery-endpoints", "discovery-srv", "discovery-token"];

const API_V2: &str = "version 2 of the API is not served";

/// Ignored flags that an operator may rely on: the name, values that need no warning, and the actual behaviour.
const MISSED: &[(&str, &[&str], &str)] = &[
    ("wal-dir", &[], "the log stays in the data directory"),
    ("enable-v2", &["false", "False", "FALSE", "f", "F", "0"], API_V2),
];

/// One warning for each such flag.
pub(super) fn warnings(given: &BTreeMap<String, String>) -> Vec<String> {
    let asked = MISSED.iter().filter_map(|(name, harmless, instead)| {
        let value = given.get(*name).filter(|value| !value.is_empty() && !harmless.contains(&value.as_str()))?;
        Some(format!("--{name}={value} has no effect: {instead}"))
    });
    asked.collect()
}

const fn refuse(name: &'static str, harmless: fn(&str) -> bool, why: &'static str) -> Refusal {
    Refusal { name, harmless, why }
}

/// Every flag that may be refused.
pub(super) const REFUSED: &[Refusal] = &[
    refuse("proxy", |value| value.is_empty() || value == "off", "there is no proxy here"),
    refuse("enable-v2v3", str::is_empty, API_V2),
];
