//! Defragments the database file on request, and logs and counts every defragmentation.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rpc_net::threads::on_own_thread;
use rpc_state::metrics::Metrics;
use storage::{Error, Keyspace, Shrunk};
use tokio::sync::Semaphore;
use tracing::{info, warn};

static DEFRAGMENTING: Semaphore = Semaphore::const_new(1);

/// Defragments the file and logs the result. It replaces the WAL too, which has the values that compactions have dropped.
/// Returns the files that may still have them. Dropping the future does not cancel work that has begun.
pub async fn defragment(
    keyspace: &Keyspace,
    metrics: &Arc<Metrics>,
    reason: &'static str,
) -> Result<Vec<String>, Error> {
    let keyspace = keyspace.clone();
    let metrics = Arc::clone(metrics);
    let work = move || {
        let begun = Instant::now();
        record_begun(&metrics, reason, keyspace.status().db_bytes);
        let erasure = keyspace.erase_forgotten();
        record_ended(&metrics, &erasure.rewritten, begun.elapsed());
        metrics.space.record_defragmentation();
        erasure.rewritten.map(|_| erasure.remains.iter().map(ToString::to_string).collect())
    };
    on_own_thread(&DEFRAGMENTING, work).await.map_err(|error| Error::io("start a thread", &error))?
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
