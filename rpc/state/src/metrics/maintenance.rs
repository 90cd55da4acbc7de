//! Metrics of defragmentations and scrubs: their counts and the results of the last run.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prometheus::{Gauge, Histogram, HistogramOpts, IntCounter, IntCounterVec, Opts, Registry, exponential_buckets};
use rpc_net::registration::register;
use storage::{Error, ScrubStep, Shrunk};

/// The metrics of defragmentations and scrubs.
#[derive(Debug)]
pub struct MaintenanceMetrics {
    defrags_running: AtomicUsize,
    defrags: IntCounterVec,
    defrag_seconds: Histogram,
    defragmented_at: Gauge,
    defrag_took: Gauge,
    bytes_before: Gauge,
    bytes_after: Gauge,
    scrubs: IntCounter,
    scrubbed_bytes: IntCounter,
    scrub_corruptions: IntCounter,
    scrubbed_at: Gauge,
    scrub_took: Gauge,
}

impl MaintenanceMetrics {
    /// Registers the metrics. Every result label appears at once; gauges of the last run are 0 until there is one.
    pub(super) fn new(registry: &Registry) -> MaintenanceMetrics {
        let gauge = |name: &str, help: &str| register(registry, Gauge::new(name, help));
        let counter = |name: &str, help: &str| register(registry, IntCounter::new(name, help));
        let results = |name: &str, help: &str, results: &[&str]| {
            let vec = register(registry, IntCounterVec::new(Opts::new(name, help), &["result"]));
            results.iter().for_each(|result| drop(vec.with_label_values(&[*result])));
            vec
        };
        let defrag = HistogramOpts::new("etcd_disk_backend_defrag_duration_seconds", "Rewriting the database file.")
            .buckets(exponential_buckets(0.1, 2.0, 13).expect("valid bounds"));
        MaintenanceMetrics {
            defrags_running: AtomicUsize::new(0),
            defrags: results(
                "sternpost_shrink_runs_total",
                "Requests to rewrite the database file, the server's own included, by result.",
                &["done", "failed", "no_room"],
            ),
            defrag_seconds: register(registry, Histogram::with_opts(defrag)),
            defragmented_at: gauge(
                "sternpost_shrink_last_run_timestamp_seconds",
                "When the file was last rewritten; 0: never.",
            ),
            defrag_took: gauge("sternpost_shrink_last_run_duration_seconds", "How long that took."),
            bytes_before: gauge("sternpost_shrink_last_run_before_bytes", "How large the file was before."),
            bytes_after: gauge("sternpost_shrink_last_run_after_bytes", "How large it was afterwards."),
            scrubs: counter("sternpost_scrub_runs_total", "Scrubs that reached their end."),
            scrubbed_bytes: counter("sternpost_scrub_read_bytes_total", "Bytes that scrubs read."),
            scrub_corruptions: counter(
                "sternpost_scrub_damage_total",
                "Places that scrubs found damaged and nobody needs.",
            ),
            scrubbed_at: gauge("sternpost_scrub_last_run_timestamp_seconds", "When a scrub last ended; 0: never."),
            scrub_took: gauge("sternpost_scrub_last_run_duration_seconds", "How long it took, rests included."),
        }
    }

    /// True while a defragmentation runs, or waits to run.
    pub(super) fn is_defragmenting(&self) -> bool {
        self.defrags_running.load(Ordering::Relaxed) > 0
    }

    /// Records the start of a defragmentation.
    pub fn defrag_begins(&self) {
        self.defrags_running.fetch_add(1, Ordering::Relaxed);
    }

    /// Records the result and duration of a defragmentation.
    pub fn defrag_ended(&self, result: &Result<Shrunk, Error>, took: Duration) {
        self.defrags_running.fetch_sub(1, Ordering::Relaxed);
        let word = match result {
            Ok(_) => "done",
            Err(Error::NoRoomToShrink { .. }) => "no_room",
            Err(_) => "failed",
        };
        self.defrags.with_label_values(&[word]).inc();
        if let Ok(Shrunk { bytes_before, bytes_after }) = result {
            self.defrag_seconds.observe(took.as_secs_f64());
            self.defragmented_at.set(now());
            self.defrag_took.set(took.as_secs_f64());
            self.bytes_before.set(*bytes_before as f64);
            self.bytes_after.set(*bytes_after as f64);
        }
    }

    /// Records a step of a scrub.
    pub fn scrub_step(&self, step: &ScrubStep) {
        self.scrubbed_bytes.inc_by(step.bytes_read);
        self.scrub_corruptions.inc_by(step.damage.len() as u64);
    }

    /// Records a complete scrub.
    pub fn scrubbed(&self, took: Duration) {
        self.scrubs.inc();
        self.scrubbed_at.set(now());
        self.scrub_took.set(took.as_secs_f64());
    }
}

/// Seconds since 1970.
fn now() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_run_is_the_last_defragmentation_that_succeeded() {
        let maintenance = MaintenanceMetrics::new(&Registry::new());
        maintenance.defrag_begins();
        assert!(maintenance.is_defragmenting());
        let shrunk = Shrunk { bytes_before: 30, bytes_after: 10 };
        maintenance.defrag_ended(&Ok(shrunk), Duration::from_secs(2));
        assert!(!maintenance.is_defragmenting());
        for error in [Error::NoRoomToShrink { needed: 2, free: 1 }, Error::Stopped, Error::Stopped] {
            maintenance.defrag_begins();
            maintenance.defrag_ended(&Err(error), Duration::from_secs(9));
        }
        let runs = ["done", "no_room", "failed"].map(|word| maintenance.defrags.with_label_values(&[word]).get());
        assert_eq!(runs, [1, 1, 2]);
        assert_eq!(
            (maintenance.bytes_before.get(), maintenance.bytes_after.get(), maintenance.defrag_took.get()),
            (30.0, 10.0, 2.0)
        );
        assert_eq!(maintenance.defrag_seconds.get_sample_count(), 1);
        assert!(maintenance.defragmented_at.get() > 1e9);
    }

    #[test]
    fn scrubs_are_counted_with_what_they_read_and_found() {
        let maintenance = MaintenanceMetrics::new(&Registry::new());
        let damage = vec![Error::corrupt("log", "torn")];
        let step = ScrubStep { bytes_read: 100, damage, ..ScrubStep::default() };
        maintenance.scrub_step(&step);
        maintenance.scrub_step(&step);
        assert_eq!(
            (maintenance.scrubbed_bytes.get(), maintenance.scrub_corruptions.get(), maintenance.scrubs.get()),
            (200, 2, 0)
        );
        maintenance.scrubbed(Duration::from_secs(3));
        assert_eq!((maintenance.scrubs.get(), maintenance.scrub_took.get()), (1, 3.0));
        assert!(maintenance.scrubbed_at.get() > 1e9);
    }
}
