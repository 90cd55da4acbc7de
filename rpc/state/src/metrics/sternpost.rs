//! Metrics that etcd lacks: flushes, the sweep, changes in memory, writes by prefix.

use compaction::Progress;
use prometheus::proto::MetricFamily;
use rpc_net::memory::{Memory, MemoryBudget};
use storage::{DataLimit, KeyRange, Keyspace, Meters, Metrics, Revision, Status};

use super::built_in_types;
use super::family::{Labels, counter, counters, gauge, gauges, histogram};

/// The families under our own name.
pub(super) fn families(status: &Status, stats: &Metrics, meters: &Meters) -> Vec<MetricFamily> {
    let mut families = memory(stats, meters);
    families.extend(base(status, meters));
    families.extend(sweep(status, stats, meters));
    families.extend(written(stats));
    families
}

/// The effective limit for data, labelled with its source.
pub(super) fn data_limit(limit: DataLimit) -> MetricFamily {
    let by = super::keyspace::limit_source(limit);
    let help = "Puts are refused when etcd_mvcc_db_total_size_in_use_in_bytes reaches this.";
    gauges("sternpost_data_limit_bytes", help, [(&[("limit", by)] as Labels<'_>, limit.bytes)])
}

/// The extent of the kept history, and the bytes that compression saves.
pub(super) fn kept_history(keyspace: &Keyspace) -> [MetricFamily; 6] {
    let view = keyspace.server().uneven_history();
    let (bytes, bytes_max) = view.bytes();
    let everything = KeyRange::all();
    let quiet = view.gaps(&everything).filter(|gap| gap.range == everything).map(|gap| gap.begins);
    let oldest_retained: [(Labels<'_>, Revision); 2] = [
        (&[("keys", "all")], view.oldest_retained_of_all()),
        (&[("keys", "quiet")], quiet.fold(view.oldest_retained(), Revision::max)),
    ];
    // A time that cannot be read is left out.
    let has_kept_history = keyspace.maintenance().space_use().history_bytes > 0;
    let reaches = oldest_retained.into_iter().filter_map(|(labels, revision)| {
        // A store without Kubernetes' objects keeps nothing below a compaction, by default.
        let revision = if has_kept_history { revision } else { revision.max(keyspace.status().compacted) };
        let since_ms = view.time_since(revision).ok()?.unwrap_or(u64::MAX);
        Some((labels, keyspace.server().wall_ms().saturating_sub(since_ms) / 1000))
    });
    [
        gauges(
            "sternpost_history_reach_seconds",
            "How far back history can be read: of all keys, and of those that did not lose it for changing most.",
            reaches,
        ),
        gauge(
            "sternpost_compression_saved_bytes",
            "By how much the values in the database file are smaller than they were written.",
            keyspace.maintenance().bytes_saved_by_compression(),
        ),
        gauge(
            "sternpost_history_floor_revision",
            "The lowest revision that history can be read at.",
            view.oldest_retained().0,
        ),
        gauge("sternpost_history_bytes", "Old versions in the database file.", bytes),
        gauge(
            "sternpost_history_kept_bytes",
            "The compacted ones among them. They yield to writes that need their space.",
            keyspace.maintenance().space_use().history_bytes,
        ),
        gauge(
            "sternpost_history_limit_bytes",
            "Above so many kept bytes, compacted versions are dropped early; 0: none are kept.",
            bytes_max,
        ),
    ]
}

/// The waits of writes for a flush.
pub(super) fn flush_waits(keyspace: &Keyspace) -> [MetricFamily; 2] {
    let seconds = keyspace.maintenance().flush_wait_time().as_secs_f64();
    [
        counter(
            "sternpost_flush_waits_total",
            "Times that all writes waited for a flush.",
            keyspace.maintenance().flush_waits(),
        ),
        counter("sternpost_flush_wait_seconds_total", "How long they waited.", seconds),
    ]
}

fn memory(stats: &Metrics, meters: &Meters) -> Vec<MetricFamily> {
    let parts = [("active", stats.active_memtable), ("flushing", stats.frozen_memtable)];
    let labels = parts.map(|(part, _)| [("part", part)]);
    let of = |number: fn(storage::MemtableSize) -> u64| {
        labels.iter().zip(parts).map(move |(labels, (_, part))| (labels.as_slice(), number(part)))
    };
    vec![
        gauges(
            "sternpost_recent_bytes",
            "Memory that changes not yet in the database file take.",
            of(|part| part.bytes),
        ),
        gauges("sternpost_recent_changes", "Changes that are not yet in the database file.", of(|part| part.changes)),
        gauge("sternpost_queue_commands", "Commands that wait for the log.", stats.queued_commands),
        gauge("sternpost_queue_bytes", "Bytes of commands that wait for the log.", stats.queued_bytes),
        histogram("sternpost_frame_apply_duration_seconds", "Applying a frame of the log.", &meters.apply),
    ]
}

fn base(status: &Status, meters: &Meters) -> Vec<MetricFamily> {
    let log_bytes = status.size_bytes.saturating_sub(status.db_bytes);
    vec![
        gauge("sternpost_base_bytes", "Disk that the database file takes.", status.db_bytes),
        gauge(
            "sternpost_base_rewritten_bytes",
            "About the disk that it would take if it were rewritten.",
            status.db_bytes_if_rewritten,
        ),
        gauge("sternpost_log_bytes", "Disk that the log takes.", log_bytes),
        histogram("sternpost_flush_duration_seconds", "Bringing changes to the database file.", &meters.flush),
        counter("sternpost_flush_changes_total", "Changes brought to the database file.", &meters.changes_flushed),
        counter(
            "sternpost_flush_versions_dropped_total",
            "Unreadable versions that flushes dropped on the way.",
            &meters.dropped_by_flush,
        ),
    ]
}

fn sweep(status: &Status, stats: &Metrics, meters: &Meters) -> Vec<MetricFamily> {
    let last = stats.last_sweep;
    let ended = last.map_or(0.0, |last| last.ended_ms as f64 / 1000.0);
    let took = last.map_or(0.0, |last| last.took.as_secs_f64());
    vec![
        histogram("sternpost_sweep_step_duration_seconds", "Steps of the sweep.", &meters.sweep_step),
        counter("sternpost_sweep_rows_total", "Rows of history that the sweep visited.", &meters.rows_swept),
        counter(
            "sternpost_sweep_versions_dropped_total",
            "Unreadable versions that the sweep dropped.",
            &meters.dropped_by_sweep,
        ),
        gauge("sternpost_sweep_revision", "What was written up to here was visited by the sweep.", status.swept.0),
        gauge("sternpost_sweep_last_run_timestamp_seconds", "When a sweep last ended; 0: not since the start.", ended),
        gauge("sternpost_sweep_last_run_duration_seconds", "How long it took, rests included.", took),
        gauge(
            "sternpost_sweep_last_run_versions_dropped",
            "Versions that it dropped.",
            last.map_or(0, |last| last.versions_dropped),
        ),
    ]
}

/// The memory that requests take.
pub(super) fn requests(memory: &Memory) -> Vec<MetricFamily> {
    let labels = ["requests", "watches"].map(|kind| [("kind", kind)]);
    let of = |number: fn(&MemoryBudget) -> u64| {
        labels
            .iter()
            .zip([&memory.requests, &memory.watches])
            .map(move |(labels, budget)| (labels.as_slice(), number(budget)))
    };
    vec![
        gauges("sternpost_request_memory_bytes", "Memory that requests take.", of(|budget| budget.bytes().1 as u64)),
        gauges(
            "sternpost_request_memory_limit_bytes",
            "Memory that they may take.",
            of(|budget| budget.bytes().0 as u64),
        ),
        counters(
            "sternpost_request_memory_refusals_total",
            "Requests that ended because others needed the memory, or had it.",
            of(MemoryBudget::refusals),
        ),
    ]
}

/// The progress of automatic compaction.
pub(super) fn retention(progress: &Progress) -> Vec<MetricFamily> {
    let of = |revision: Option<Revision>| revision.map_or(0, |revision| revision.0);
    vec![
        counter("sternpost_retention_runs_total", "Compactions that the retention asked for.", progress.proposals),
        counter("sternpost_retention_failures_total", "Those that were not carried out.", progress.failures),
        gauge("sternpost_retention_revision", "The last one that was carried out; 0: none.", of(progress.accepted)),
        gauge(
            "sternpost_retention_swept_revision",
            "The last one that was swept as well; 0: none.",
            of(progress.swept),
        ),
        gauge(
            "sternpost_retention_last_run_duration_seconds",
            "How long the last one took to be carried out.",
            progress.accepted_after.as_secs_f64(),
        ),
        gauge(
            "sternpost_retention_last_sweep_duration_seconds",
            "How long after that it was found swept.",
            progress.swept_after.as_secs_f64(),
        ),
    ]
}

/// Prefixes end with a slash, so this label cannot collide with one.
const OTHER: &str = "other";

fn written(stats: &Metrics) -> Vec<MetricFamily> {
    let mut all = Vec::new();
    let mut other = stats.written_elsewhere;
    for (prefix, written) in &stats.written {
        if built_in_types::is_prefix(prefix) {
            all.push(([("prefix", prefix.as_str())], *written));
        } else {
            other.changes += written.changes;
            other.bytes += written.bytes;
        }
    }
    all.push(([("prefix", OTHER)], other));

    let of = |number: fn(storage::Written) -> u64| {
        all.iter().map(move |(labels, written)| (labels.as_slice() as Labels<'_>, number(*written)))
    };
    vec![
        counters(
            "sternpost_writes_total",
            "Puts and deletions of keys, by the prefix of their Kubernetes type.",
            of(|written| written.changes),
        ),
        counters("sternpost_written_bytes_total", "Bytes of keys and values in them.", of(|written| written.bytes)),
    ]
}
