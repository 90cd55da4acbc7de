//! What the store uses during a run: disk space, bytes written, memory, and the CPU time of its threads.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use crate::Failure;
use crate::bench::data_volume::bytes_below;
use crate::cluster::run::Run;
use crate::cluster::store::Store;
use crate::cluster::upkeep::COMPACTION_PERIOD;
use crate::process::{self, ThreadUsage, Usage};

/// The threads of which Sternpost has one each, so that more cores do not help them.
const SERIAL_THREADS: [&str; 5] = ["committer", "hub", "raft", "raft-writer", "maintenance"];
/// The threads that serve connections and long reads.
const RPC_THREADS: &str = "rpc";
/// Disk use must be flat from this minute on.
pub(super) const FLAT_FROM: u32 = 15;
const SAMPLES_PER_MINUTE: u32 = 10;
const SAMPLE_INTERVAL_MAX: Duration = Duration::from_secs(1);

pub(super) struct UsageLog {
    pids: Rc<[Cell<Option<u32>>]>,
    directories: Vec<PathBuf>,
    /// The size of the data directories, at times of the run.
    disk: Vec<(Duration, u64)>,
    /// The heap of all servers together, at the same times.
    heap_kib: Vec<(Duration, u64)>,
    /// By member and process: a member that was started again has several.
    processes: BTreeMap<(usize, u32), Process>,
    /// The bytes that have reached the store's disk, if that is known.
    pub(super) written_to_disk: Option<u64>,
    pub(super) counts_by: &'static str,
}

/// One process at the start of the run, and when it was last seen.
#[derive(Default)]
struct Process {
    first: UsageSample,
    last: UsageSample,
    heap_kib_max: u64,
}

impl Process {
    fn running(pid: u32) -> Process {
        let first = UsageSample::at(pid);
        Process { last: first.clone(), first, heap_kib_max: 0 }
    }
}

#[derive(Clone, Default)]
struct UsageSample {
    usage: Usage,
    threads: BTreeMap<u32, ThreadUsage>,
}

impl UsageSample {
    fn at(pid: u32) -> UsageSample {
        UsageSample { usage: Usage::of(pid), threads: process::threads(pid) }
    }

    fn micros_of(&self, name: &str) -> u64 {
        self.threads.values().filter(|thread| thread.name == name).map(|thread| thread.cpu_micros).sum()
    }
}

impl UsageLog {
    pub(super) fn new(store: &Store<'_>) -> UsageLog {
        let first = |(member, pid)| ((member, pid), Process::running(pid));
        UsageLog {
            pids: Rc::clone(&store.pids),
            directories: store.directories.clone(),
            disk: Vec::new(),
            heap_kib: Vec::new(),
            processes: known(&store.pids).into_iter().map(first).collect(),
            written_to_disk: None,
            counts_by: store.counts_by(),
        }
    }

    /// Samples the store until the run is over. Errors: a data directory cannot be read.
    pub(super) async fn record(&mut self, run: &Run) -> Result<(), Failure> {
        let pause = (run.plan.minute / SAMPLES_PER_MINUTE).min(SAMPLE_INTERVAL_MAX);
        while run.reaches(run.elapsed() + pause).await {
            self.sample(run).await?;
        }
        Ok(())
    }

    /// Samples the store during `work`, and at its end. Errors: a data directory cannot be read.
    pub(super) async fn record_during(&mut self, run: &Run, work: impl Future) -> Result<(), Failure> {
        tokio::select! {
            recorded = self.record(run) => recorded?,
            _ = work => {}
        }
        self.sample(run).await
    }

    /// Samples the store once. Errors: a data directory cannot be read.
    pub(super) async fn sample(&mut self, run: &Run) -> Result<(), Failure> {
        let pids = known(&self.pids);
        let directories = self.directories.clone();
        // On another thread, so that no request begins late.
        let sample = move || {
            let samples: Vec<_> = pids.into_iter().map(|(member, pid)| ((member, pid), UsageSample::at(pid))).collect();
            let bytes = directories.iter().map(|directory| bytes_below(directory, &[""]));
            (samples, bytes.sum::<Result<u64, Failure>>())
        };
        let (samples, bytes) = tokio::task::spawn_blocking(sample).await?;

        self.disk.push((run.elapsed(), bytes?));
        self.heap_kib.push((run.elapsed(), samples.iter().map(|(_, sample)| sample.usage.heap_kib).sum()));
        for (key, sample) in samples.into_iter().filter(|(_, sample)| sample.usage.resident_kib > 0) {
            let process = self.processes.entry(key).or_default();
            process.heap_kib_max = process.heap_kib_max.max(sample.usage.heap_kib);
            process.last.usage = sample.usage;
            // Idle threads end, and their CPU time must still count.
            process.last.threads.extend(sample.threads);
        }
        Ok(())
    }

    /// The largest heap before a time of the run, and from then on.
    pub(super) fn heap_peaks_kib(&self, border: Duration) -> Option<(u64, u64)> {
        let (early, late) = self.heap_kib.split_at(self.heap_kib.partition_point(|(time, _)| *time < border));
        let peak = |samples: &[(Duration, u64)]| samples.iter().map(|(_, kib)| *kib).max().filter(|kib| *kib > 0);
        peak(early).zip(peak(late))
    }

    /// The largest size in the first period of compaction from `FLAT_FROM` on, and in the last period before any overload.
    pub(super) fn disk_peaks(&self, run: &Run) -> Option<(u64, u64)> {
        let minute = run.plan.minute;
        let period = minute * COMPACTION_PERIOD;
        let end = self.disk.last().filter(|_| !self.directories.is_empty())?.0;
        let end = run.overload.get().map_or(end, |overload| overload.start());
        let peak_after = |from: Duration| {
            let within = self.disk.iter().filter(|(time, _)| (from..=from + period).contains(time));
            within.map(|(_, bytes)| *bytes).max()
        };
        peak_after(minute * FLAT_FROM).zip(peak_after(end.saturating_sub(period)))
    }

    pub(super) fn print(&self, run: &Run, lasted: Duration) {
        let sizes = || self.disk.iter().map(|(_, bytes)| *bytes as f64 / 1e6);
        if let (Some(first), Some(last), false) = (sizes().next(), sizes().next_back(), self.directories.is_empty()) {
            let most = sizes().fold(0.0, f64::max);
            println!("  on the disk: {first:.1} MB at the start, {last:.1} MB at the end, {most:.1} MB at most");
        }
        if self.pids.is_empty() {
            return;
        }
        let writes = run.tally.borrow().sum(|_| true).writes.len().max(1) as f64;
        let written = self.written_bytes() as f64;
        println!("  written: {:.1} MB, {:.0} bytes a write, by {}", written / 1e6, written / writes, self.counts_by);

        let share = |micros: u64| micros as f64 / 1e6 / lasted.as_secs_f64();
        let mut busiest: Option<(&str, u64)> = None;
        for member in 0..self.pids.len() {
            let heap_mib = self.of_member(member).map(|process| process.heap_kib_max).max().unwrap_or(0) >> 10;
            let all = share(self.used(member, |sample| sample.usage.cpu_micros));
            let mut line =
                format!("  server {}: heap {heap_mib} MiB at most; {:.1} % of a core", member + 1, all * 100.0);
            for thread in SERIAL_THREADS.into_iter().chain([RPC_THREADS]) {
                if self.of_member(member).any(|process| process.last.threads.values().any(|seen| seen.name == thread)) {
                    let micros = self.used(member, |sample| sample.micros_of(thread));
                    line += &format!(", {thread} {:.1} %", share(micros) * 100.0);
                    if thread != RPC_THREADS {
                        busiest = busiest.filter(|(_, most)| *most >= micros).or(Some((thread, micros)));
                    }
                }
            }
            println!("{line}");
        }

        println!(
            "  CPU time of the store: {:.0} µs a write, with all reads, events and upkeep",
            self.cpu_micros() as f64 / writes
        );
        if let Some((thread, micros)) = busiest.filter(|(_, micros)| *micros > 0) {
            let ceiling = writes / (micros as f64 / 1e6);
            println!("  ceiling, by arithmetic: the thread {thread} would fill a core at {ceiling:.0} writes a second");
        }
    }

    /// The CPU time of all servers.
    pub(super) fn cpu_micros(&self) -> u64 {
        (0..self.pids.len()).map(|member| self.used(member, |sample| sample.usage.cpu_micros)).sum()
    }

    /// The bytes that all servers have written.
    pub(super) fn written_bytes(&self) -> u64 {
        let by_processes = || (0..self.pids.len()).map(|member| self.used(member, |sample| sample.usage.written)).sum();
        self.written_to_disk.unwrap_or_else(by_processes)
    }

    /// The largest heap of one server.
    pub(super) fn heap_kib_max(&self) -> u64 {
        self.processes.values().map(|process| process.heap_kib_max).max().unwrap_or(0)
    }

    /// The growth of a counter, summed over all threads of the same name.
    pub(super) fn by_thread_name(&self, counter: impl Fn(&ThreadUsage) -> u64) -> BTreeMap<&str, u64> {
        let mut sums = BTreeMap::new();
        for process in self.processes.values() {
            for (id, thread) in &process.last.threads {
                let before = process.first.threads.get(id).map_or(0, &counter);
                *sums.entry(thread.name.as_str()).or_default() += counter(thread).saturating_sub(before);
            }
        }
        sums
    }

    fn of_member(&self, member: usize) -> impl Iterator<Item = &Process> {
        self.processes.range((member, 0)..=(member, u32::MAX)).map(|(_, process)| process)
    }

    /// The growth of a counter over all processes of a member.
    fn used(&self, member: usize, counter: impl Fn(&UsageSample) -> u64) -> u64 {
        self.of_member(member).map(|process| counter(&process.last).saturating_sub(counter(&process.first))).sum()
    }
}

/// The members whose processes are known.
fn known(pids: &[Cell<Option<u32>>]) -> Vec<(usize, u32)> {
    pids.iter().enumerate().filter_map(|(member, pid)| Some((member, pid.get()?))).collect()
}
