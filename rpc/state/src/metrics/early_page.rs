//! The page for Prometheus while the keyspace is not open yet.

use prometheus::TextEncoder;

use super::{Metrics, certificates, process, server};

impl Metrics {
    /// The metrics of the process and of its membership. Those of the keyspace are absent, not zero.
    pub fn early_page(&self) -> String {
        let mut families = self.registry.gather();
        families.extend(server(0).into_iter().filter(|family| family.name() != "etcd_server_id"));
        families.push(certificates::family(&self.certificates));
        families.extend(process::families());
        families.retain(|family| !family.get_metric().is_empty());
        families.sort_unstable_by(|a, b| a.name().cmp(b.name()));
        // It fails only for a family without samples.
        TextEncoder::new().encode_to_string(&families).unwrap_or_default()
    }
}
