//! Real pods: their bytes on the disk, and the rate at which they come back.

use crate::Failure;
use crate::bench::cell::{Cell, Size};
use crate::bench::figures::{Figures, note};
use crate::bench::rows::read::{BIG_KEYS, scan};
use crate::bench::rows::space::{defragment, file_bytes};
use crate::drive::connect;
use crate::samples::POD_BYTES;
use crate::worker::Work;

/// The whole data directory after the fill, and the database file after a rewrite, which leaves no value in the log.
pub(crate) async fn on_disk(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let size = Size { clients: 1, connections: 1, keys: cell.scaled(BIG_KEYS), value_bytes: POD_BYTES };
    cell.pods = true;
    cell.fill(size.keys, POD_BYTES).await?;
    cell.rest().await?;
    cell.server.await_wal_purge().await;
    let mut figures = Figures::new();
    note(&mut figures, "with_log_bytes", cell.place.bytes_of(&[""])? as f64);
    defragment(connect(&cell.common(size)).await?).await?;
    cell.rest().await?;
    let bytes = file_bytes(cell)? as f64;
    note(&mut figures, "file_bytes", bytes);
    note(&mut figures, "file_bytes_per_pod", bytes / size.keys as f64);
    Ok(figures)
}

/// All pods as a stream.
pub(crate) async fn stream(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    cell.pods = true;
    scan(cell, POD_BYTES, Work::Stream).await
}
