//! Health checks, counted.

use prometheus::{IntCounter, IntCounterVec, IntGaugeVec, Opts, Registry};
use rpc_net::registration::register;

/// How checks of the server's health ended.
#[derive(Debug)]
pub struct Checks {
    success: IntCounter,
    failures: IntCounter,
    last: IntGaugeVec,
    all: IntCounterVec,
}

impl Checks {
    /// Registers the counters.
    pub(super) fn new(registry: &Registry) -> Checks {
        let single = |name: &str, help: &str| register(registry, IntCounter::new(name, help));
        let last = Opts::new("etcd_server_healthcheck", "How each check of /livez and /readyz ended last: 1 is well.");
        let last = register(registry, IntGaugeVec::new(last, &["name", "type"]));
        let all = Opts::new("etcd_server_healthchecks_total", "Checks of /livez and /readyz, by how they ended.");
        let all = register(registry, IntCounterVec::new(all, &["name", "status", "type"]));
        Checks {
            success: single("etcd_server_health_success", "Requests for /health that found all well."),
            failures: single("etcd_server_health_failures", "Requests for /health that did not."),
            last,
            all,
        }
    }

    /// Counts a request for `/health`.
    pub fn health(&self, is_healthy: bool) {
        if is_healthy { self.success.inc() } else { self.failures.inc() }
    }

    /// Counts the result of a check; `page` has no leading slash.
    pub fn check(&self, page: &str, name: &str, is_healthy: bool) {
        self.last.with_label_values(&[name, page]).set(i64::from(is_healthy));
        self.all.with_label_values(&[name, if is_healthy { "success" } else { "error" }, page]).inc();
    }
}
