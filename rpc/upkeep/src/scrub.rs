//! The scrub: slowly reads all stored data once per interval, and logs any corruption.

use std::sync::Arc;
use std::time::Duration;

use compaction::Scrubbing;
use rpc_state::metrics::Metrics;
use rpc_wire::advice::AFTER_CORRUPTION_WHILE_RUNNING;
use storage::{Error, Keyspace, ScrubStep};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tracing::{error, info, warn};

/// Scrubs every `interval`, until `stop` turns true or the keyspace ends.
pub async fn run(keyspace: Keyspace, interval: Duration, metrics: Arc<Metrics>, mut stop: watch::Receiver<bool>) {
    let begun = Instant::now();
    let mut scrubbing = Scrubbing::new(interval, Duration::ZERO);
    loop {
        if stopped(&mut stop, scrubbing.wait(begun.elapsed())).await {
            return;
        }
        scrubbing.begun(begun.elapsed());
        match scrub(&keyspace, &metrics, &mut stop).await {
            Ok(true) => {}
            Ok(false) | Err(Error::Stopped | Error::CorruptAlarm) => return,
            // That loss has its own advice.
            Err(_) if keyspace.server().directory_loss().is_some() => return,
            // This corruption has ended the writes, or the keyspace.
            Err(error) => return error!(%error, "the scrub met damage; {AFTER_CORRUPTION_WHILE_RUNNING}"),
        }
    }
}

/// One whole scrub; false if it was stopped. Errors: those of a step.
async fn scrub(keyspace: &Keyspace, metrics: &Metrics, stop: &mut watch::Receiver<bool>) -> Result<bool, Error> {
    let begun = Instant::now();
    let mut rows = 0;
    let mut frames = 0;
    let mut bytes_read = 0;
    let mut corrupt = 0_usize;
    loop {
        let step_begun = Instant::now();
        let step: ScrubStep = keyspace.maintenance().scrub_step(Scrubbing::STEP_BYTES).await?;
        for error in &step.damage {
            warn!(%error, "the scrub met damage; nobody is answered wrongly because of it; {AFTER_CORRUPTION_WHILE_RUNNING}");
        }
        metrics.maintenance.scrub_step(&step);
        rows += step.rows;
        frames += step.frames;
        bytes_read += step.bytes_read;
        corrupt += step.damage.len();
        if step.done {
            metrics.maintenance.scrubbed(begun.elapsed());
            let seconds = begun.elapsed().as_secs_f64();
            info!(rows, frames, bytes_read, damaged = corrupt, seconds, "scrubbed");
            return Ok(true);
        }
        if stopped(stop, Scrubbing::rest(step_begun.elapsed(), step.bytes_read)).await {
            return Ok(false);
        }
    }
}

/// Waits; true at once if `stop` turns true.
async fn stopped(stop: &mut watch::Receiver<bool>, pause: Duration) -> bool {
    timeout(pause, stop.wait_for(|stop| *stop)).await.is_ok()
}
