//! Counts failed compare-and-swaps by Kubernetes type.

use std::collections::HashMap;

use parking_lot::Mutex;
use prometheus::core::Collector;
use prometheus::proto::MetricFamily;
use prometheus::{IntCounterVec, Opts};

use super::built_in_types;
use objects::keys::resource_name;

/// The label of every key that is no object of a built-in type.
const OTHER: &str = "(other)";

/// The conflicts since the start, by folder.
#[derive(Debug, Default)]
pub struct ConflictCounts(Mutex<HashMap<&'static str, u64>>);

impl ConflictCounts {
    pub fn count(&self, key: &[u8]) {
        let folder = built_in_types::folder_of(key).unwrap_or(OTHER);
        *self.0.lock().entry(folder).or_default() += 1;
    }

    pub(super) fn families(&self) -> Vec<MetricFamily> {
        let help = "Transactions that wrote nothing because their conditions failed.";
        let options = Opts::new("sternpost_txn_conflicts_total", help);
        let counters = IntCounterVec::new(options, &["resource"]).expect("a valid name");

        // The metric exists before the first conflict.
        counters.with_label_values(&[OTHER]);
        for (folder, count) in &*self.0.lock() {
            counters.with_label_values(&[resource_name(folder)]).inc_by(*count);
        }
        counters.collect()
    }
}
