//! Writing and reading single keys.

use crate::bench::cell::{Cell, Size};
use crate::bench::figures::Figures;
use crate::bench::flushes::FlushCounts;
use crate::bench::server::Kind;
use crate::worker::{Order, Work};
use crate::{Common, Failure};

const KEYS: u64 = 100_000;
const VALUE_BYTES: usize = 256;
pub(super) const MANY: usize = 1000;
pub(super) const CONNECTIONS: usize = 100;
/// The keys of the rows with values of 1 KiB: 16 for each client.
pub(super) const OBJECTS: u64 = 16_000;
pub(super) const OBJECT_BYTES: usize = 1024;
/// After so many lone puts a single node reuses its WAL files.
const WARM_UP_PUTS: u64 = 20_000;
/// So few that the server's threads sleep between two gets.
const LONE_GETS_PER_SECOND: u64 = 300;

/// Any work of a thousand clients with values of 1 KiB, through mutual TLS.
pub(crate) async fn objects(cell: &mut Cell<'_>, work: Work) -> Result<Figures, Failure> {
    let size = Size { clients: MANY, connections: CONNECTIONS, keys: cell.scaled(OBJECTS), value_bytes: OBJECT_BYTES };
    cell.fill(size.keys, OBJECT_BYTES).await?;
    cell.demand_tls().await?;

    let flushes_before = FlushCounts::read([&cell.server]).await?;
    let (mut figures, _) = cell.steady(size, work, 0).await?;
    FlushCounts::read([&cell.server]).await?.record_since(&flushes_before, &mut figures);
    Ok(figures)
}

/// One client.
pub(crate) async fn alone(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let size = Size { clients: 1, connections: 1, keys: cell.scaled(OBJECTS), value_bytes: VALUE_BYTES };
    cell.fill(size.keys, VALUE_BYTES).await?;
    let put = Work::Put { batch: 1, order: Order::Drawn };
    // SQLite reuses its WAL after 1,000 pages.
    if cell.server.kind != Kind::Kine {
        cell.counted(&Common { count: cell.scaled(WARM_UP_PUTS), ..cell.common(size) }, put).await?;
    }
    cell.steady_writes(size, put, 0).await
}

/// Linearizable gets that arrive one by one.
pub(crate) async fn lone_gets(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let size = Size { clients: 1, connections: 1, keys: cell.scaled(OBJECTS), value_bytes: VALUE_BYTES };
    cell.fill(size.keys, VALUE_BYTES).await?;
    Ok(cell.steady(size, Work::Get { serializable: false }, LONE_GETS_PER_SECOND).await?.0)
}

/// Updates as an apiserver makes them, each client of keys of its own.
pub(crate) async fn cas(cell: &mut Cell<'_>, value_bytes: usize) -> Result<Figures, Failure> {
    let size = Size { clients: MANY, connections: CONNECTIONS, keys: KEYS, value_bytes };
    cell.steady_writes(size, Work::Cas, 0).await
}
