//! Long lists, in pages and as a stream.

use std::time::Duration;

use crate::bench::cell::{Cell, Size};
use crate::bench::figures::{Figures, Meter, record_latencies, set_figure};
use crate::drive::{drive, workers};
use crate::worker::Work;
use crate::{Common, Failure};

const BIG_KEYS: u64 = 150_000;
const BIG_BYTES: usize = 10 * 1024;
const BIG_PAGE: u64 = 10_000;
/// Scans of everything that are measured where one takes seconds.
const SCANS: u64 = 3;
/// Keys of a page that hardly takes memory.
const SMALL_PAGE: i64 = 50;
/// How long a server may take to come to rest.
const REST: Duration = Duration::from_secs(3);

/// 1.5 GB in pages.
pub(crate) async fn big_pages(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let limit = i64::try_from(cell.scaled(BIG_PAGE))?;
    scan(cell, Work::Pages { limit }).await
}

/// 1.5 GB as a stream.
pub(crate) async fn big_stream(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    scan(cell, Work::Stream).await
}

/// One client counts or lists all keys once. Errors: there are not `keys` of them.
pub(super) async fn read_all(cell: &Cell<'_>, keys: u64, work: Work) -> Result<(), Failure> {
    let common = Common { count: 1, ..cell.common(Size { clients: 1, connections: 1, keys, value_bytes: 0 }) };
    let (_, found) = drive(workers(&common, work).await?, &common).await?;
    if found != keys {
        return Err(format!("{found} of {keys} keys were found").into());
    }
    Ok(())
}

/// A few scans by one client. A request is a page or a chunk, what is asked for is a scan.
async fn scan(cell: &mut Cell<'_>, work: Work) -> Result<Figures, Failure> {
    let keys = cell.scaled(BIG_KEYS);
    let size = Size { clients: 1, connections: 1, keys, value_bytes: BIG_BYTES };
    cell.fill(keys, BIG_BYTES).await?;
    // Neither what filling left in memory nor a cache that fills up is growth: it begins with full caches, and a read of
    // everything in small pages.
    cell.rest().await?;
    let mut common = cell.common(size);
    common.count = 1;
    drive(workers(&common, Work::Pages { limit: SMALL_PAGE }).await?, &common).await?;
    tokio::time::sleep(REST.min(cell.warm_up())).await;
    common.count = SCANS;
    let workers = workers(&common, work).await?;
    let meter = Meter::begin(cell.server.pid());
    let (latencies, items) = drive(workers, &common).await?;
    let used = meter.end();
    if items != SCANS * keys {
        return Err(format!("{SCANS} scans of {keys} keys gave {items}").into());
    }
    let mut figures = used.figures(latencies.len());
    set_figure(&mut figures, "items_rate", items as f64 / used.seconds());
    set_figure(&mut figures, "growth_mib", used.growth_mib());
    record_latencies(&mut figures, "", &latencies);
    Ok(figures)
}
