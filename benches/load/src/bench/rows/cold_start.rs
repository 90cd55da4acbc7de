//! A start after a reboot, on a disk with slow reads.

use std::time::Duration;

use crate::Failure;
use crate::bench::cell::{Cell, Size};
use crate::bench::figures::{Figures, set_figure};
use crate::bench::slow_disk::{ReadLimit, evict};
use crate::drive::workers;
use crate::worker::{Order, Work};

const SIZE: Size = Size { clients: 64, connections: 4, keys: 300_000, value_bytes: 256 };
const PUT: Work = Work::Put { batch: 1, order: Order::Drawn };
/// Of any size.
const READS_PER_SECOND: u32 = 50;
/// The load before the warm figure, so that it includes flushes and commits.
const WARM_UP: Duration = Duration::from_secs(3);
/// The time from the start of the process to the measurement.
const SETTLING: Duration = Duration::from_secs(30);

/// The usual figures are those of the puts half a minute after the start. Errors: the server has no disk of its own.
pub(crate) async fn puts(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    // A cgroup counts requests before they merge. Below the loop device it sees them merged, as a cloud's disk does.
    let limit = ReadLimit::new(cell.volume.backing_disk()?, READS_PER_SECOND)?;
    let size = Size { keys: cell.scaled(SIZE.keys), ..SIZE };
    cell.fill(size.keys, size.value_bytes).await?;
    cell.rest().await?;
    let (warm, _) = cell.steady_after(WARM_UP.mul_f64(cell.scale), workers(&cell.common(size), PUT).await?, 0).await?;

    cell.server.stop().await?;
    cell.volume.sync()?;
    evict(&cell.volume.path())?;
    cell.server.run_under(limit.command()?);
    let cold = after_start(cell, size).await;
    cell.server.kill().await?;

    let mut cold = cold?;
    let (cold_rate, warm_rate) = cold.get("rate").copied().zip(warm.get("rate")).ok_or("no rate was measured")?;
    set_figure(&mut cold, "share_of_warm_rate", cold_rate / warm_rate);
    Ok(cold)
}

async fn after_start(cell: &mut Cell<'_>, size: Size) -> Result<Figures, Failure> {
    let ready = cell.server.run().await?;
    let warm_up = SETTLING.mul_f64(cell.scale).saturating_sub(ready);

    let (mut figures, _) = cell.steady_after(warm_up, workers(&cell.common(size), PUT).await?, 0).await?;
    set_figure(&mut figures, "ready_s", ready.as_secs_f64());
    Ok(figures)
}
