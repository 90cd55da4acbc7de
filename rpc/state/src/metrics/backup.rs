//! The metrics of the backup in a bucket. A server without one only says if it had one.

use prometheus::proto::MetricFamily;

use super::family::{Labels, counter, counters, gauge};
use crate::backup::{BackupStatus, BackupTask, SharedBackupState};

pub(super) fn families(shared: &SharedBackupState) -> Vec<MetricFamily> {
    let Some(BackupStatus { interval, lag, extent }) = shared.status() else {
        let help = "1 if the store had a continuous backup, and runs without --backup-to and --no-backup.";
        return Vec::from_iter(
            shared.read(|state| state.is_stopped).then(|| gauge("sternpost_backup_stopped", help, 1.0)),
        );
    };
    let time = |name: &str, help: &str, time_ms: u64| gauge(name, help, time_ms as f64 / 1000.0);
    shared.read(|state| {
        let done = |task| state.written.get(&task).copied().unwrap_or(0);
        let failed = |task| state.failed.get(&task).copied().unwrap_or(0);
        let objects: [(Labels<'_>, u64); 4] = [
            (&[("kind", "full"), ("result", "done")], done(BackupTask::Full)),
            (&[("kind", "full"), ("result", "failed")], failed(BackupTask::Full)),
            (&[("kind", "piece"), ("result", "done")], done(BackupTask::Piece)),
            (&[("kind", "piece"), ("result", "failed")], failed(BackupTask::Piece)),
        ];
        vec![
            gauge(
                "sternpost_backup_lag_seconds",
                "The time since the bucket last had every change.",
                lag.as_secs_f64(),
            ),
            gauge("sternpost_backup_interval_seconds", "The value of --backup-interval.", interval.as_secs_f64()),
            time(
                "sternpost_backup_oldest_timestamp_seconds",
                "From when on a restore lacks nothing.",
                extent.oldest_ms,
            ),
            time("sternpost_backup_last_success_timestamp_seconds", "The time of the last object.", extent.success_ms),
            time("sternpost_backup_last_full_timestamp_seconds", "The time of the last full.", extent.full_ms),
            counters("sternpost_backup_objects_total", "Uploads by this member, by kind and result.", objects),
            counter("sternpost_backup_bytes_total", "Bytes that this member has uploaded.", state.bytes),
            counter("sternpost_backup_holes_total", "Holes that this member has made or found.", state.holes),
            gauge(
                "sternpost_backup_prefix_conflict",
                "1 on the leader while another store owns or contests the prefix.",
                f64::from(u8::from(state.conflict.is_some())),
            ),
            counter(
                "sternpost_backup_prune_failures_total",
                "Prunings that left objects behind.",
                state.failed_prunings,
            ),
        ]
    })
}
