//! The last hour of requests, fsync time and space, for the charts. The samples live in memory only.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Value, json};
use storage::{Distribution, Keyspace};
use tokio::sync::watch;
use tokio::time::timeout;

const INTERVAL: Duration = Duration::from_secs(5);
const SAMPLES_MAX: usize = 720;

/// One interval.
#[derive(Debug, Serialize)]
struct TrendSample {
    /// Its end, in milliseconds since 1970.
    time: u64,
    /// Per second: the ranges that this member read, and the puts and deletions that it applied.
    reads: f64,
    writes: f64,
    /// The mean time of an fsync of the WAL; `None` if there was no fsync.
    sync_ms: Option<f64>,
    /// The bytes that count against the quota, and those of old versions in the database file.
    used: u64,
    old: u64,
}

/// The counters of a keyspace at one moment.
struct MeterReading {
    taken: Instant,
    reads: u64,
    writes: u64,
    syncs: Distribution,
}

impl MeterReading {
    fn of(keyspace: &Keyspace) -> MeterReading {
        let meters = keyspace.server().meters();
        let writes = meters.puts.get() + meters.deletes.get();
        MeterReading { taken: Instant::now(), reads: meters.ranges.get(), writes, syncs: meters.wal.sync.read() }
    }

    fn sample_since(&self, before: &MeterReading, keyspace: &Keyspace) -> TrendSample {
        let seconds = self.taken.duration_since(before.taken).as_secs_f64();
        let rate = |now: u64, then: u64| rounded(now.saturating_sub(then) as f64 / seconds);
        let syncs = self.syncs.total().saturating_sub(before.syncs.total());
        TrendSample {
            time: keyspace.server().wall_ms(),
            reads: rate(self.reads, before.reads),
            writes: rate(self.writes, before.writes),
            sync_ms: (syncs > 0).then(|| rounded(1000.0 * (self.syncs.sum - before.syncs.sum) / syncs as f64)),
            used: keyspace.status().used_bytes,
            old: keyspace.history().bytes().0,
        }
    }
}

/// Two decimals keep an hour of samples short as JSON.
fn rounded(number: f64) -> f64 {
    (number * 100.0).round() / 100.0
}

/// The samples, oldest first; clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct TrendLog(Arc<Mutex<VecDeque<TrendSample>>>);

impl TrendLog {
    /// Takes samples until `stop` turns true.
    pub(super) async fn record(self, keyspace: Keyspace, mut stop: watch::Receiver<bool>) {
        let mut before = MeterReading::of(&keyspace);
        while timeout(INTERVAL, stop.wait_for(|stop| *stop)).await.is_err() {
            let now = MeterReading::of(&keyspace);
            self.push(now.sample_since(&before, &keyspace));
            before = now;
        }
    }

    fn push(&self, sample: TrendSample) {
        let mut samples = self.0.lock();
        // After the clock was set back, the charts would run backwards.
        samples.retain(|earlier| earlier.time < sample.time);
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(sample);
    }

    /// The samples that are later than a time, and the times of the first and the last of all.
    pub(super) fn after(&self, time_ms: u64) -> Value {
        let samples = self.0.lock();
        let later: Vec<_> = samples.iter().filter(|sample| sample.time > time_ms).collect();
        let [first, last] = [samples.front(), samples.back()].map(|sample| sample.map(|sample| sample.time));
        json!({"samples": later, "first": first, "last": last})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_keeps_one_hour_in_the_order_of_time() {
        let log = TrendLog::default();
        let push = |time| log.push(TrendSample { time, reads: 0.0, writes: 0.0, sync_ms: None, used: 0, old: 0 });
        let times = || log.0.lock().iter().map(|sample| sample.time).collect::<Vec<_>>();
        (1..=1000).for_each(push);
        assert_eq!(times(), Vec::from_iter(281..=1000));
        assert_eq!(INTERVAL.as_secs() * times().len() as u64, 3600);
        push(283);
        assert_eq!(times(), [281, 282, 283]);
    }
}
