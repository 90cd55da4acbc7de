//! Runs the library's compactor and defragmenter, and turns their reports into log lines and metrics.

use std::sync::Arc;

use compaction::{Progress, Proposal};
use rpc_state::metrics::Metrics;
use storage::upkeep::{UpkeepEvent, UpkeepSettings};
use storage::{Error, Keyspace};
use tokio::sync::{mpsc, watch};
use tracing::{error, info, warn};

use crate::defragment;

/// The thread makes at most a few reports a second. More than these would only wait for a runtime that has stopped.
const REPORTS_MAX: usize = 1024;

/// Starts the upkeep, which ends with the keyspace. `progress` always has the last results of the retention.
pub fn start(keyspace: &Keyspace, settings: UpkeepSettings, metrics: Arc<Metrics>, progress: watch::Sender<Progress>) {
    let (sender, mut reports) = mpsc::channel(REPORTS_MAX);
    if let Err(error) = keyspace.maintenance().start_upkeep(settings, move |event| drop(sender.try_send(event))) {
        keyspace.maintenance().expect_compaction(false);
        return error!(%error, "nothing is compacted or defragmented automatically");
    }

    tokio::spawn(async move {
        while let Some(event) = reports.recv().await {
            if let Some(results) = record(event, &metrics) {
                progress.send_replace(results);
            }
        }
    });
}

/// Returns the results of the retention, if the event has them.
fn record(event: UpkeepEvent, metrics: &Metrics) -> Option<Progress> {
    match event {
        UpkeepEvent::Compacted(progress) => {
            let Progress { proposals, failures, accepted, accepted_after, .. } = progress;
            let revision = accepted.unwrap_or_default();
            info!(%revision, proposals, failures, seconds = accepted_after.as_secs_f64(), "compacted automatically");
            return Some(progress);
        }
        UpkeepEvent::CompactionFailed(progress, error) => {
            let revision = progress.proposed.unwrap_or_default();
            let failures = progress.failures;
            warn!(%revision, %error, failures, "automatic compaction failed, tried again at the next sample");
            return Some(progress);
        }
        UpkeepEvent::Swept(progress) => {
            let revision = progress.swept.unwrap_or_default();
            let seconds = progress.swept_after.as_secs_f64();
            info!(%revision, seconds, "swept what automatic compaction made unreadable");
            return Some(progress);
        }
        UpkeepEvent::CompactedEarly { revision, current, space, overtook_reader } => {
            metrics.space.compacted_early();
            warn!(
                %revision, %current, used_bytes = space.used_bytes, limit_bytes = space.limit.bytes, overtook_reader,
                "compacted early: old revisions nearly filled the store; `sternpost top` shows who writes them"
            );
        }
        UpkeepEvent::EarlyCompactionFailed(Error::OutcomeUnknown) => {
            warn!("an early compaction has timed out, and may still take effect");
        }
        UpkeepEvent::EarlyCompactionFailed(error) => warn!(%error, "an early compaction has failed"),
        UpkeepEvent::Defragmenting(Proposal::RewriteAtWork, bytes) => {
            defragment::record_begun(metrics, "garbage outweighs data", bytes);
        }
        UpkeepEvent::Defragmenting(_, bytes) => defragment::record_begun(metrics, "little else to do", bytes),
        UpkeepEvent::Defragmented(result, took) => defragment::record_ended(metrics, &result, took),
        UpkeepEvent::DefragmentedEarly(shrunk, took) => {
            defragment::record_begun(metrics, "a later copy might lack disk space", shrunk.bytes_before);
            defragment::record_ended(metrics, &Ok(shrunk), took);
        }
    }
    None
}
