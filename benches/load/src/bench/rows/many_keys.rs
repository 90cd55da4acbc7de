//! Two million small keys: the bytes that they cost.

use crate::bench::cell::{Cell, Size};
use crate::bench::figures::{Figures, set_figure};
use crate::worker::{Order, Work};
use crate::{Common, Failure};

const KEYS: u64 = 2_000_000;
const UPDATES: u64 = 500_000;
const VALUE_BYTES: usize = 500;
/// The puts of one transaction of updates.
const BATCH: u64 = 100;

/// The bytes from rest to rest, of the fill and of the updates. Both come in transactions of 100.
pub(crate) async fn written(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let size = Size { clients: 16, connections: 4, keys: cell.scaled(KEYS), value_bytes: VALUE_BYTES };
    let mut figures = Figures::new();
    let before = cell.volume.written(cell.server.pid())?;
    cell.fill(size.keys, VALUE_BYTES).await?;
    set_figure(&mut figures, "fill_written_gb", (cell.written_at_rest().await? - before) as f64 / 1e9);

    let before = cell.volume.written(cell.server.pid())?;
    let common = Common { count: cell.scaled(UPDATES / BATCH), ..cell.common(size) };
    cell.counted(&common, Work::Put { batch: BATCH, order: Order::Drawn }).await?;
    set_figure(&mut figures, "updates_written_gb", (cell.written_at_rest().await? - before) as f64 / 1e9);
    Ok(figures)
}
