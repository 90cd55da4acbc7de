//! Large values that do not compress, which Sternpost may leave in value files.

use crate::bench::cell::{Cell, Size};
use crate::bench::figures::{Figures, set_figure};
use crate::bench::rows::members::cpu_micros;
use crate::samples::POD_BYTES;
use crate::worker::{Order, Work};
use crate::{Common, Failure};

/// The values of each row. That is several memtables.
const ALL_BYTES: u64 = 400_000_000;

/// Encrypted pods, each in a request of its own.
pub(crate) async fn pods(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    costs(cell, 128, 1, POD_BYTES).await
}

pub(crate) async fn bulk(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    costs(cell, 1, 100, 8000).await
}

pub(crate) async fn mebibytes(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    costs(cell, 1, 1, 1 << 20).await
}

/// The CPU time and the bytes written for each value, with `batch` values in a request.
async fn costs(cell: &mut Cell<'_>, clients: usize, batch: u64, value_bytes: usize) -> Result<Figures, Failure> {
    let requests = cell.scaled(ALL_BYTES / (batch * value_bytes as u64));
    let keys = requests * batch;
    let size = Size { clients, connections: clients.min(4), keys, value_bytes };
    cell.rest().await?;

    let written_before = cell.volume.written(cell.server.pid())?;
    let cpu_before = cpu_micros(&[&cell.server]);
    cell.counted(&Common { count: requests, ..cell.common(size) }, Work::Put { batch, order: Order::Scattered })
        .await?;
    let cpu = cpu_micros(&[&cell.server]).saturating_sub(cpu_before);
    let written = cell.written_at_rest().await? - written_before;

    let mut figures = Figures::new();
    set_figure(&mut figures, "cpu_us", cpu as f64 / keys as f64);
    set_figure(&mut figures, "written_bytes", written as f64 / keys as f64);
    Ok(figures)
}
