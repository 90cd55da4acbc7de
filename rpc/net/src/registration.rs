//! Puts metrics on the page of metrics.

use prometheus::Registry;
use prometheus::core::Collector;

/// Adds a new metric to the page, and returns it.
pub fn register<M: Collector + Clone + 'static>(registry: &Registry, metric: prometheus::Result<M>) -> M {
    metric.and_then(|metric| registry.register(Box::new(metric.clone())).map(|()| metric)).expect("a valid, new name")
}
