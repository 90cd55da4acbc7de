//! The peak of a server's heap. The system records only the peak of all resident memory, which includes etcd's mapped file.

use std::time::Duration;

use crate::process::Usage;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The heap of a process now, in MiB.
fn heap_mib(pid: Option<u32>) -> f64 {
    pid.map(Usage::of).unwrap_or_default().heap_kib as f64 / 1024.0
}

/// Awaits `work`. Also answers the largest heap that the process was seen with meanwhile, in MiB.
pub(crate) async fn with_heap_peak<T>(pid: Option<u32>, work: impl Future<Output = T>) -> (T, f64) {
    let mut work = std::pin::pin!(work);
    let mut samples = tokio::time::interval(POLL_INTERVAL);
    let mut peak: f64 = 0.0;
    loop {
        tokio::select! {
            done = &mut work => return (done, peak.max(heap_mib(pid))),
            _ = samples.tick() => peak = peak.max(heap_mib(pid)),
        }
    }
}
