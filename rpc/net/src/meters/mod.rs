//! What the edge counts and logs: the metrics of gRPC calls, and log lines with a rate limit.

mod calls;
mod rare_line;
mod versions;

use prometheus::Registry;
use prometheus::core::Collector;

pub use calls::{Call, CallTiming, Calls, Method};
pub use rare_line::RareLine;

/// Adds a new metric to the page, and returns it.
pub fn register<M: Collector + Clone + 'static>(registry: &Registry, metric: prometheus::Result<M>) -> M {
    metric.and_then(|metric| registry.register(Box::new(metric.clone())).map(|()| metric)).expect("a valid, new name")
}
