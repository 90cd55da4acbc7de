//! Counts failed compare-and-swaps by resource and client.

use std::collections::HashMap;

use objects::escaped_line;
use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{IntCounterVec, Opts};

use crate::registry::{KubeRegistry, folder_of_key, resource_name};
use crate::traffic::TrafficClient;

/// Clients choose keys and names, so the number of series has a limit.
const SERIES_MAX: usize = 256;
/// The labels beyond that limit, and while names are hidden.
const OTHERS: [&str; 2] = ["(other)", "(other)"];
/// The segments of a key that name its resource, unless it is an object of Kubernetes.
const FOLDER_DEPTH: usize = 2;

/// The conflicts since the start.
#[derive(Debug, Default)]
pub struct ConflictCounts(Mutex<HashMap<[String; 2], u64>>);

impl ConflictCounts {
    pub fn count(&self, key: &[u8], client: &TrafficClient) {
        let labels = [resource_of(key), escaped_line(client.to_string())];

        let mut counts = self.0.lock();
        let has_capacity = counts.len() < SERIES_MAX || counts.contains_key(&labels);
        *counts.entry(if has_capacity { labels } else { OTHERS.map(str::to_owned) }).or_default() += 1;
    }

    /// Everybody may read the page, so a store with RBAC names neither keys nor users.
    pub(super) fn families(&self, hides_names: bool) -> Vec<MetricFamily> {
        let help = "Transactions that wrote nothing because their conditions failed.";
        let options = Opts::new("sternpost_txn_conflicts_total", help);
        let counters = IntCounterVec::new(options, &["resource", "client"]).expect("a valid name");

        let others = counters.with_label_values(&OTHERS);
        for (labels, count) in &*self.0.lock() {
            if hides_names { others.inc_by(*count) } else { counters.with_label_values(labels).inc_by(*count) }
        }
        counters.collect()
    }
}

fn resource_of(key: &[u8]) -> String {
    match (KubeRegistry::new(KubeRegistry::STANDARD).parse(key), folder_of_key(key, 0, FOLDER_DEPTH, b'/')) {
        (Some(object), _) => escaped_line(resource_name(object.folder)),
        (None, []) => "(top level)".to_owned(),
        (None, folder) => escaped_line(folder),
    }
}

#[cfg(test)]
mod tests {
    use prometheus::TextEncoder;

    use super::*;

    fn samples(counts: &ConflictCounts, hides_names: bool) -> Vec<String> {
        let page = TextEncoder::new().encode_to_string(&counts.families(hides_names)).expect("a page");
        page.lines().filter_map(|line| line.strip_prefix("sternpost_txn_conflicts_total")).map(str::to_owned).collect()
    }

    #[test]
    fn the_series_are_bounded_and_lose_no_conflict() {
        let counts = ConflictCounts::default();
        let client = TrafficClient::new("ann", None, "");
        for nth in 0..1000 {
            counts.count(b"/registry/minions/a", &client);
            counts.count(format!("/app/{nth}/key").as_bytes(), &client);
        }

        let named = samples(&counts, false);
        assert_eq!(named.len(), SERIES_MAX + 1);
        assert!(named.contains(&r#"{client="ann@local",resource="nodes"} 1000"#.to_owned()));
        assert!(named.contains(&r#"{client="(other)",resource="(other)"} 745"#.to_owned()));
        assert_eq!(samples(&counts, true), [r#"{client="(other)",resource="(other)"} 2000"#]);
    }
}
