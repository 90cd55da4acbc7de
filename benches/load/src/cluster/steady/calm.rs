//! Waits until the disk has recovered from the setup, whose stalls would hit only the server that is ready sooner.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::Failure;
use crate::report::{latencies, quantile_ms, record};

/// Longer than the 2.4 s between the stalls of a newly written disk image.
const CALM_FOR: Duration = Duration::from_secs(3);
const PROBE_GAP: Duration = Duration::from_millis(10);
/// Below the shortest TTL of the fill's leases.
const TIMEOUT: Duration = Duration::from_secs(55);

pub(super) struct CalmDisk {
    pub(super) waited: Duration,
    pub(super) median_fsync_ms: f64,
}

/// Overwrites one block in `directory` until no fsync has exceeded `limit` for `CALM_FOR`. Errors: not within `TIMEOUT`.
pub(super) async fn wait(directory: &Path, limit: Duration) -> Result<CalmDisk, Failure> {
    let file = File::create(directory.join("fsync-probe"))?;
    let began = Instant::now();
    let mut calm_since = began;
    let mut fsyncs = latencies()?;

    while calm_since.elapsed() < CALM_FOR {
        if began.elapsed() > TIMEOUT {
            return Err(format!("bare fsyncs still exceed {limit:?} after {TIMEOUT:?}; raise --calm-ms").into());
        }

        let probe_began = Instant::now();
        file.write_all_at(&[1; 4096], 0)?;
        file.sync_data()?;
        let took = probe_began.elapsed();

        if took > limit {
            calm_since = Instant::now();
            fsyncs.reset();
        } else {
            record(&mut fsyncs, took);
        }
        sleep(PROBE_GAP).await;
    }
    Ok(CalmDisk { waited: began.elapsed(), median_fsync_ms: quantile_ms(&fsyncs, 0.5) })
}
