//! What the servers and the commands use during one row.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::Failure;
use crate::calls::cpu_clock;
use crate::calls::results::Cost;
use crate::process::{self, Usage};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A server counts as idle below this share of a core. The heartbeats of a member take less than half of it.
const IDLE_CORES: f64 = 0.04;

pub(super) struct Meter {
    cpu: Duration,
    /// By process. A server that starts during the row begins at zero.
    heap_kib: BTreeMap<u32, u64>,
}

impl Meter {
    pub(super) fn begin(servers: &[u32]) -> Result<Meter, Failure> {
        servers.iter().copied().for_each(process::forget_peak);
        let heap_kib = servers.iter().map(|&pid| (pid, Usage::of(pid).heap_kib)).collect();
        Ok(Meter { cpu: cpu_time(servers)?, heap_kib })
    }

    /// `command_mib` is the largest heap of the row's commands.
    pub(super) fn end(self, servers: &[u32], command_mib: f64) -> Result<Cost, Failure> {
        let cpu = cpu_time(servers)?.saturating_sub(self.cpu);
        let added_kib: u64 = servers.iter().map(|&pid| self.added_kib(pid)).sum();
        Ok(Cost::new(cpu, added_kib as f64 / 1024.0 + command_mib))
    }

    /// The system has only the peak of all resident memory, so the mapped files are taken off it.
    fn added_kib(&self, pid: u32) -> u64 {
        let usage = Usage::of(pid);
        let files_kib = usage.resident_kib.saturating_sub(usage.heap_kib);
        let before_kib = self.heap_kib.get(&pid).copied().unwrap_or(0);
        usage.peak_kib.saturating_sub(files_kib + before_kib)
    }
}

/// A server that stops moves from the first part of this sum to the second, where the commands are too.
fn cpu_time(servers: &[u32]) -> Result<Duration, Failure> {
    let running: Result<Duration, Failure> = servers.iter().copied().map(cpu_clock::of_process).sum();
    Ok(running? + cpu_clock::of_ended_children()?)
}

/// Waits until the servers have been idle for `quiet`, and no thread of theirs waits for a core or the disk.
pub(super) async fn await_idle(servers: &[u32], quiet: Duration) -> Result<(), Failure> {
    let allowed = quiet.mul_f64(IDLE_CORES * servers.len() as f64);
    let mut samples = VecDeque::from([(Instant::now(), cpu_time(servers)?)]);
    loop {
        sleep(POLL_INTERVAL).await;
        let now = cpu_time(servers)?;
        samples.push_back((Instant::now(), now));
        while samples.front().is_some_and(|(_, then)| now.saturating_sub(*then) > allowed) {
            samples.pop_front();
        }

        let is_quiet = samples.front().is_some_and(|(since, _)| since.elapsed() >= quiet);
        if is_quiet && !servers.iter().copied().any(process::is_busy) {
            return Ok(());
        }
    }
}
