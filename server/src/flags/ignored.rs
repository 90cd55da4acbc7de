//! The flags of etcd that have no effect here, and those that are refused because ignoring them would be dangerous.

use super::grammar::{Given, switch};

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
    "log-output",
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
    "pre-vote",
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

/// Ignored flags that an operator may rely on: the name, the value of a switch that needs no warning, and the actual
/// behaviour.
const MISSED: &[(&str, Option<bool>, &str)] = &[
    ("enable-log-rotation", Some(false), "a log file grows until you rotate it; use logrotate with copytruncate"),
    ("enable-v2", Some(false), API_V2),
    ("pre-vote", Some(true), "every election begins with a pre-vote"),
    ("strict-reconfig-check", Some(true), "a change of members that would lose the quorum is always refused"),
    ("unsafe-no-fsync", Some(false), "every write is fsynced"),
    ("wal-dir", None, "the log stays in the data directory"),
];

/// True for a flag that is accepted with any value, and means nothing here.
pub(super) fn is_inert(name: &str) -> bool {
    INERT.contains(&name) || INERT_SWITCHES.contains(&name)
}

/// One warning for each such flag.
pub(super) fn warnings(given: &Given) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, harmless, instead) in MISSED {
        let Some(value) = given.get(*name) else { continue };
        let is_harmless = value.is_empty() || harmless.is_some_and(|harmless| switch(value) == Ok(harmless));
        if !is_harmless {
            warnings.push(format!("--{name}={value} has no effect: {instead}"));
        }
    }
    warnings
}

const fn refuse(name: &'static str, harmless: fn(&str) -> bool, why: &'static str) -> Refusal {
    Refusal { name, harmless, why }
}

/// Every flag that may be refused.
pub(super) const REFUSED: &[Refusal] = &[
    // YAML reads `off` without quotes as false.
    refuse("proxy", |value| ["", "off", "false"].contains(&value), "there is no proxy here"),
    refuse("enable-v2v3", str::is_empty, API_V2),
];
