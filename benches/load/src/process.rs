//! What a process has used, as `/proc` tells it.

use std::collections::BTreeMap;
use std::fs;

/// The use of one process up to a moment; all zero where it cannot be read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// CPU time in user mode and in the kernel, with that of ended children, in microseconds.
    pub(crate) cpu_micros: u64,
    /// Resident memory, in KiB.
    pub(crate) resident_kib: u64,
    /// The part of it that belongs to no file, in KiB.
    pub(crate) heap_kib: u64,
    /// The most that was resident since `forget_peak`, in KiB.
    pub(crate) peak_kib: u64,
    /// Bytes sent towards the disk.
    pub(crate) written: u64,
}

/// Linux counts CPU time in hundredths of a second.
const TICK_MICROS: u64 = 10_000;

impl Usage {
    /// The use of a process so far.
    pub(crate) fn of(pid: u32) -> Usage {
        let file = |name: &str| fs::read_to_string(format!("/proc/{pid}/{name}")).unwrap_or_default();
        let (status, io, stat) = (file("status"), file("io"), file("stat"));
        Usage {
            cpu_micros: cpu_times(&stat).take(4).sum(),
            resident_kib: number_after(&status, "VmRSS:"),
            heap_kib: number_after(&status, "RssAnon:"),
            peak_kib: number_after(&status, "VmHWM:"),
            written: number_after(&io, "write_bytes:"),
        }
    }
}

/// The numbers of a `stat` file from the CPU times on, in microseconds: user and system time, then those of ended children.
fn cpu_times(stat: &str) -> impl Iterator<Item = u64> {
    // The name in parentheses may contain anything; the times begin with the 12th field behind it.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(11).map(|ticks| ticks.parse::<u64>().unwrap_or(0) * TICK_MICROS)
}

/// The CPU time of this process so far, without that of the servers that it has stopped, in microseconds.
pub(crate) fn own_micros() -> u64 {
    cpu_times(&fs::read_to_string("/proc/self/stat").unwrap_or_default()).take(2).sum()
}

/// The CPU time of the children that this process has waited for, in microseconds.
pub(crate) fn ended_children_micros() -> u64 {
    cpu_times(&fs::read_to_string("/proc/self/stat").unwrap_or_default()).skip(2).take(2).sum()
}

/// The name of a thread, and its use so far.
#[derive(Clone, Debug)]
pub(crate) struct ThreadUsage {
    pub(crate) name: String,
    pub(crate) cpu_micros: u64,
    /// How often it has slept.
    pub(crate) wake_ups: u64,
    /// How often it has left a core: to sleep, or because it was preempted.
    pub(crate) runs: u64,
}

/// The running threads of a process, by their ids.
pub(crate) fn threads(pid: u32) -> BTreeMap<u32, ThreadUsage> {
    let read = |thread: fs::DirEntry| {
        let stat = fs::read_to_string(thread.path().join("stat")).ok()?;
        let (id, name) = stat.rsplit_once(')')?.0.split_once(" (")?;
        let cpu_micros = cpu_times(&stat).take(2).sum();

        let status = fs::read_to_string(thread.path().join("status")).ok()?;
        let wake_ups = number_after(&status, "voluntary_ctxt_switches:");
        let runs = wake_ups + number_after(&status, "nonvoluntary_ctxt_switches:");
        Some((id.parse().ok()?, ThreadUsage { name: name.to_owned(), cpu_micros, wake_ups, runs }))
    };
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten().filter_map(read).collect()
}

/// True if a thread of the process runs, or waits for a core or the disk.
pub(crate) fn is_busy(pid: u32) -> bool {
    fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten().any(|thread| {
        let stat = fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        stat.rsplit_once(") ").is_some_and(|(_, fields)| fields.starts_with(['R', 'D']))
    })
}

/// Counts how often the threads of a process slept and woke. A thread that ends counts up to the last `sample`.
pub(crate) struct WakeUps {
    pid: u32,
    by_thread: BTreeMap<u32, u64>,
    before: u64,
}

impl WakeUps {
    pub(crate) fn from_now(pid: u32) -> WakeUps {
        let mut wake_ups = WakeUps { pid, by_thread: BTreeMap::new(), before: 0 };
        wake_ups.sample();
        wake_ups.before = wake_ups.count();
        wake_ups
    }

    pub(crate) fn sample(&mut self) {
        self.by_thread.extend(threads(self.pid).into_iter().map(|(id, thread)| (id, thread.wake_ups)));
    }

    /// Up to the last `sample`.
    pub(crate) fn count(&self) -> u64 {
        self.by_thread.values().sum::<u64>().saturating_sub(self.before)
    }
}

/// The CPU time of all processes so far, in microseconds.
pub(crate) fn machine_micros() -> u64 {
    let text = fs::read_to_string("/proc/stat").unwrap_or_default();
    // User, nice and system time; then idle time and waiting; then interrupts.
    let ticks = |index| text.split_whitespace().nth(index)?.parse::<u64>().ok();
    [1, 2, 3, 6, 7].into_iter().filter_map(ticks).sum::<u64>() * TICK_MICROS
}

/// The name of the disk with this device number. `None` for a file system without one, such as tmpfs or an overlay.
pub(crate) fn disk_named(device: u64) -> Option<String> {
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let link = fs::read_link(format!("/sys/dev/block/{major}:{minor}")).ok()?;
    Some(link.file_name()?.to_str()?.to_owned())
}

/// Sectors of 512 bytes written to a disk so far, from any process.
pub(crate) fn sectors_written(disk: &str) -> u64 {
    disk_counter(disk, 9).unwrap_or(0)
}

/// How often a disk has flushed its cache so far.
pub(crate) fn flushes(disk: &str) -> Result<u64, &'static str> {
    disk_counter(disk, 18).ok_or("this kernel counts no flushes")
}

fn disk_counter(disk: &str, column: usize) -> Option<u64> {
    let text = fs::read_to_string("/proc/diskstats").unwrap_or_default();
    let mut lines = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let found = lines.find(|fields| fields.get(2) == Some(&disk));
    found.and_then(|fields| fields.get(column)?.parse().ok())
}

/// Makes the peak count from now on, if that is allowed.
pub(crate) fn forget_peak(pid: u32) {
    if fs::write(format!("/proc/{pid}/clear_refs"), "5").is_err() {
        eprintln!("load: the peak counts from the start of the process");
    }
}

fn number_after(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name));
    line.and_then(|rest| rest.split_whitespace().next()).and_then(|number| number.parse().ok()).unwrap_or(0)
}
