//! The keyspace's metrics that etcd has too, under etcd's names.

use prometheus::proto::MetricFamily;
use storage::{AlarmKind, DataLimit, Keyspace, Meters, Metrics, Status};

use super::family::{counter, gauge, gauges, histogram};

/// The families under etcd's names.
pub(super) fn families(status: &Status, stats: &Metrics, meters: &Meters) -> Vec<MetricFamily> {
    let alarms: Vec<(&str, String)> =
        status.alarms.iter().map(|alarm| (alarm_name(alarm.kind), hex(alarm.member.0))).collect();
    let alarms: Vec<_> = alarms.iter().map(|(kind, member)| [("alarm_type", *kind), ("server_id", member)]).collect();
    let mut families = requests(stats, meters);
    families.extend(leases_and_watches(stats, meters));
    families.extend(disk(status, stats, meters));
    families.push(gauges(
        "etcd_debugging_server_alarms",
        "Alarms that are raised.",
        alarms.iter().map(|labels| (labels.as_slice(), 1_u64)),
    ));
    families
}

/// The effective limit for data. The store reports at least the used size, which may exceed the quota; a negative quota is none.
pub fn data_limit(keyspace: &Keyspace, quota_bytes: i64) -> DataLimit {
    let limit = keyspace.maintenance().data_limit();
    match u64::try_from(quota_bytes) {
        Ok(bytes) if !limit.by_volume => DataLimit { bytes, ..limit },
        _ => limit,
    }
}

pub(super) fn limit_source(limit: DataLimit) -> &'static str {
    if limit.by_volume { "volume" } else { "quota" }
}

/// The size that etcd's alert rules compare with the quota, and so the bytes that the quota counts. Free pages are
/// included only while they outweigh the data: a defragmentation is then due, and the fragmentation rule must fire if
/// none comes.
fn total_size(status: &Status) -> u64 {
    /// The server does not defragment a busy file to gain less.
    const TOLERATED_BYTES: u64 = 32 << 20;
    let needed = status.used_bytes.max(status.db_bytes_if_rewritten);
    let free = status.db_bytes.saturating_sub(needed);
    if free > needed.max(TOLERATED_BYTES) { status.db_bytes } else { status.used_bytes }
}

/// As etcd spells it.
pub fn alarm_name(kind: AlarmKind) -> &'static str {
    match kind {
        AlarmKind::NoSpace => "NOSPACE",
        AlarmKind::Corrupt => "CORRUPT",
    }
}

/// An id as etcd shows it in labels.
pub(super) fn hex(id: u64) -> String {
    format!("{id:x}")
}

fn requests(stats: &Metrics, meters: &Meters) -> Vec<MetricFamily> {
    vec![
        counter("etcd_mvcc_range_total", "Ranges read, those of transactions included.", &meters.ranges),
        counter("etcd_mvcc_put_total", "Keys put.", &meters.puts),
        counter("etcd_mvcc_delete_total", "Deletions asked for, whatever number of keys each met.", &meters.deletes),
        counter("etcd_mvcc_txn_total", "Transactions of more than one operation.", &meters.txns),
        gauge("etcd_debugging_mvcc_total_put_size_in_bytes", "Bytes of keys and values put.", &meters.put_bytes),
        gauge("etcd_server_proposals_pending", "Commands that wait for the log.", stats.queued_commands),
        counter("etcd_server_slow_apply_total", "Frames that took more than 100 ms to apply.", &meters.slow_applies),
    ]
}

fn leases_and_watches(stats: &Metrics, meters: &Meters) -> Vec<MetricFamily> {
    let watches = &stats.watches;
    vec![
        counter("etcd_debugging_lease_granted_total", "Leases granted.", &meters.leases_granted),
        counter("etcd_debugging_lease_revoked_total", "Leases that ended, revoked or expired.", &meters.leases_revoked),
        counter("etcd_debugging_lease_renewed_total", "Keep-alives that found their lease.", &meters.leases_renewed),
        counter("etcd_debugging_server_lease_expired_total", "Leases that expired.", &meters.leases_expired),
        histogram("etcd_debugging_lease_ttl_total", "TTLs of leases granted, in seconds.", &meters.lease_ttl),
        gauge("etcd_debugging_mvcc_watch_stream_total", "Streams of watches.", watches.streams),
        gauge("etcd_debugging_mvcc_watcher_total", "Watches.", watches.watches),
        gauge("etcd_debugging_mvcc_slow_watcher_total", "Watches that read what is stored.", watches.behind),
        gauge("etcd_debugging_mvcc_pending_events_total", "Events that wait to be sent.", watches.events_queued),
        counter("etcd_debugging_mvcc_events_total", "Events sent.", &meters.events_taken),
    ]
}

fn disk(status: &Status, stats: &Metrics, meters: &Meters) -> Vec<MetricFamily> {
    let compacted = status.compacted.0.max(0);
    let applied = status.applied.0;
    let dropped = meters.dropped_by_flush.get() + meters.dropped_by_sweep.get();
    vec![
        gauge("etcd_server_proposals_committed_total", "Frames in the log, since the first start.", applied),
        gauge("etcd_server_proposals_applied_total", "Frames applied, since the first start.", applied),
        gauge("etcd_debugging_mvcc_current_revision", "The current revision.", status.revision.0),
        gauge("etcd_debugging_mvcc_compact_revision", "The compacted revision; 0: none.", compacted),
        gauge(
            "etcd_mvcc_db_total_size_in_bytes",
            "Size in use; with free pages while a rewrite is due.",
            total_size(status),
        ),
        gauge(
            "etcd_mvcc_db_total_size_in_use_in_bytes",
            "Pages in use, and about what changes on their way there will take.",
            status.used_bytes,
        ),
        histogram("etcd_disk_wal_fsync_duration_seconds", "Fsyncs of the log.", &meters.wal.sync),
        histogram("etcd_disk_wal_write_duration_seconds", "Writing to the log.", &meters.wal.write),
        gauge("etcd_disk_wal_write_bytes_total", "Bytes written to the log.", &meters.wal.bytes),
        // Flushes are long on purpose and delay no request, so they must not trigger etcd's rule for slow commits.
        histogram(
            "etcd_disk_backend_commit_duration_seconds",
            "Commits that requests wait for: fsyncs of the log.",
            &meters.wal.sync,
        ),
        counter("etcd_debugging_mvcc_db_compaction_keys_total", "Versions that compaction dropped.", dropped),
        gauge(
            "etcd_debugging_mvcc_db_compaction_last",
            "When a compaction took effect, in seconds since 1970; 0: not since the start.",
            (stats.compacted_at_ms / 1000) as f64,
        ),
        histogram(
            "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
            "Sweeping away what a compaction made unreadable, rests included.",
            &meters.sweep_run,
        ),
    ]
}
