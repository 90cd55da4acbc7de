//! Polls the keyspace for events that should be logged: the store itself never logs.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rpc_net::threads::until_aligned_tick;
use rpc_state::metrics::Metrics;
use storage::upkeep::ClockCorrection;
use storage::{Distribution, Keyspace, SlowWrites};
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::{error, warn};

use crate::kept_history::KeptHistoryNotice;

/// The pause between two polls of alarms and compactions.
const INTERVAL: Duration = Duration::from_millis(250);
/// Fsyncs are checked at every fourth poll, because reading the metrics visits every stream of watches.
const POLLS_PER_SYNC_CHECK: usize = 4;
/// etcd's threshold for a slow fsync.
const SLOW_SYNC_SECONDS: f64 = 1.0;
/// Writes that wait so long for flushes between two checks are logged.
const SLOW_FLUSH_WAIT: Duration = Duration::from_millis(500);

/// Logs alarms, compactions, kept history and its losses, slow writes and fsyncs, and waits for flushes. Runs until
/// `stop` turns true.
pub async fn run(
    keyspace: Keyspace,
    quota_bytes: i64,
    history_retention: Duration,
    metrics: Arc<Metrics>,
    mut stop: watch::Receiver<bool>,
) {
    let mut kept_history = KeptHistoryNotice::new(history_retention, keyspace.status().compacted);
    let mut before = Distribution::default();
    let mut waited_before = Duration::ZERO;
    let mut doubted_clock = false;
    for poll in (0..POLLS_PER_SYNC_CHECK).cycle() {
        let stopped = timeout(until_aligned_tick(INTERVAL), stop.wait_for(|stop| *stop)).await.is_ok();
        metrics.state_log.log_changes(&keyspace, quota_bytes);
        if metrics.space.take_defragmentation() {
            kept_history.record_defragmentation(Instant::now());
        }
        kept_history.log_if_due(keyspace.status().compacted, &keyspace.maintenance().space_use(), Instant::now());
        for report in keyspace.server().take_file_reports() {
            error!("{report}. Find the program that changes files in the data directory");
        }
        let doubts_clock = keyspace.server().doubts_clock();
        if doubts_clock && !doubted_clock {
            warn!(
                "the clock is behind the time of the last write; correct it within five minutes, or it is believed. \
                 Until then, `history` and `undo` take only revisions, and no times"
            );
        }
        doubted_clock = doubts_clock;
        keyspace.server().take_clock_correction().iter().for_each(log_clock_correction);
        if poll == 0 || stopped {
            keyspace
                .maintenance()
                .take_history_losses()
                .iter()
                .for_each(|loss| metrics.space.record_history_loss(loss));
            keyspace.maintenance().take_slow_writes().iter().for_each(log_slow_writes);
            let now = keyspace.server().meters().wal.sync.read();
            if let Some(above_seconds) = slowest_since(&before, &now).filter(|bound| *bound >= SLOW_SYNC_SECONDS) {
                warn!(above_seconds, "slow fsync of the log: all writes waited for the disk");
            }
            before = now;

            let waited = keyspace.maintenance().flush_wait_time() - waited_before;
            waited_before += waited;
            if waited >= SLOW_FLUSH_WAIT {
                warn!(
                    ?waited,
                    "slow flush: all writes waited for the database file; use a faster disk, or raise --recent-bytes"
                );
            }
        }
        if stopped {
            return;
        }
    }
}

fn log_clock_correction(ClockCorrection { step_ms, undated, .. }: &ClockCorrection) {
    let step_seconds = step_ms / 1000;
    if undated.is_empty() {
        warn!(step_seconds, "the clock was set; no revision has a wrong time");
    } else {
        warn!(
            step_seconds,
            "the clock was set, so the times of the revisions {} to {} are unknown now; name them by their numbers",
            undated.start(),
            undated.end()
        );
    }
}

fn log_slow_writes(SlowWrites { count, total, queue, flush, conditions, wal, apply, .. }: &SlowWrites) {
    warn!(count, ?total, ?queue, ?flush, ?conditions, ?wal, ?apply, "slow writes, with the longest wait of each stage");
}

/// The lower bound of the highest bucket that has grown.
fn slowest_since(before: &Distribution, now: &Distribution) -> Option<f64> {
    let (bucket, _) =
        now.counts.iter().enumerate().rfind(|(bucket, count)| *count > before.counts.get(*bucket).unwrap_or(&0))?;
    now.upper_bounds.get(bucket.checked_sub(1)?).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_sync_is_found_once() {
        let syncs = |counts: [u64; 3]| Distribution { upper_bounds: vec![0.5, 1.0], counts: counts.into(), sum: 0.0 };
        assert_eq!(slowest_since(&Distribution::default(), &syncs([4, 1, 1])), Some(1.0));
        assert_eq!(slowest_since(&syncs([4, 1, 1]), &syncs([5, 2, 1])), Some(0.5));
        assert_eq!(slowest_since(&syncs([4, 1, 1]), &syncs([9, 1, 1])), None);
    }
}
