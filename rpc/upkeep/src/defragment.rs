//! Defragments the database file on request, and logs and counts every defragmentation.

use std::sync::Arc;
use std::time::Duration;

use rpc_state::metrics::Metrics;
use storage::{Error, Keyspace, Shrunk};
use tokio::time::Instant;
use tracing::{info, warn};

/// Defragments the file and logs the result. Dropping the future does not cancel the defragmentation.
pub async fn defragment(keyspace: &Keyspace, metrics: &Arc<Metrics>, reason: &'static str) -> Result<Shrunk, Error> {
    let keyspace = keyspace.clone();
    let metrics = Arc::clone(metrics);
    let task = tokio::spawn(async move {
        let begun = Instant::now();
        record_begun(&metrics, reason, keyspace.status().db_bytes);
        let result = keyspace.defragment().await;
        record_ended(&metrics, &result, begun.elapsed());
        metrics.space.record_defragmentation();
        result
    });
    // The task is lost only while the runtime shuts down.
    task.await.unwrap_or(Err(Error::Stopped))
}

pub(crate) fn record_begun(metrics: &Metrics, reason: &'static str, bytes: u64) {
    info!(reason, bytes, "rewriting the database file");
    metrics.maintenance.defrag_begins();
}

pub(crate) fn record_ended(metrics: &Metrics, result: &Result<Shrunk, Error>, took: Duration) {
    metrics.maintenance.defrag_ended(result, took);
    let seconds = took.as_secs_f64();
    match result {
        Ok(Shrunk { bytes_before, bytes_after }) => {
            info!(bytes_before, bytes_after, seconds, "rewrote the database file");
        }
        Err(error) => warn!(%error, seconds, "the database file stays as it is"),
    }
}
