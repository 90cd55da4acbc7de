//! What long runs of writes cost on the disk: bytes written, and the size of the files afterwards.

use std::time::{Duration, Instant};

use crate::bench::cell::{Cell, Size};
use crate::bench::figures::{Figures, Meter, note};
use crate::bench::rows::cluster::paced;
use crate::bench::rows::space::file_bytes;
use crate::bench::server::Kind;
use crate::beside::compact_now;
use crate::process::Usage;
use crate::worker::{Order, Work};
use crate::{Common, Failure};

const SMALL: Size = Size { clients: 64, connections: 16, keys: 100_000, value_bytes: 256 };
/// A key of `SMALL` as rows of `index` and `history`, with checksums and revisions.
const ROW_BYTES: u64 = 56 + 303;
/// Sternpost's files may take so many times the bytes of the live rows.
const OVER_ROWS_MAX: f64 = 1.5;
const LOOK: Duration = Duration::from_millis(250);
const SETTLED_WITHIN: Duration = Duration::from_secs(900);

/// 300,000 puts of random keys, with a compaction every 30 s.
pub(crate) async fn bytes_per_put(cell: &mut Cell<'_>, keys: u64, clients: usize) -> Result<Figures, Failure> {
    let size = Size { clients, keys: cell.scaled(keys), ..SMALL };
    let common = Common { count: cell.scaled(300_000), compact_every: 30, ..cell.common(size) };
    paced(cell, &common, Work::Put { batch: 1, order: Order::Drawn }, 0).await
}

/// Ten million overwrites in transactions of 100, then the files at rest. Errors: Sternpost's are too large, from scale 1 on.
pub(crate) async fn overwrite(cell: &mut Cell<'_>, slow_readers: usize) -> Result<Figures, Failure> {
    let count = cell.scaled(100_000);
    let size = Size { keys: SMALL.keys.min(count * 100), ..SMALL };
    cell.fill(size.keys, size.value_bytes).await?;
    let common = Common { count, compact_every: 30, slow_readers, ..cell.common(size) };
    let mut figures = cell.counted(&common, Work::Put { batch: 100, order: Order::Drawn }).await?;
    note(&mut figures, "loaded_file_bytes", file_bytes(cell)? as f64);
    compact_now(&common, false).await?;
    let all = settled(Duration::from_secs(120).mul_f64(cell.scale), || cell.place.bytes_of(&[""])).await?;
    let over_rows = all as f64 / (size.keys * ROW_BYTES) as f64;
    if cell.server.kind == Kind::Sternpost && cell.scale >= 1.0 && over_rows > OVER_ROWS_MAX {
        return Err(format!("file and log take {over_rows:.2} times the live rows, {OVER_ROWS_MAX} is allowed").into());
    }
    note(&mut figures, "file_bytes", file_bytes(cell)? as f64);
    note(&mut figures, "with_log_bytes", all as f64);
    Ok(figures)
}

/// 100,000 new objects of 10 KiB arrive among 300,000 updates of 2000 others; the cost once all is compacted and carried.
pub(crate) async fn carrying(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let size = Size { clients: 300, connections: 16, keys: cell.scaled(2000), value_bytes: 10 * 1024 };
    let hot = Common { count: cell.scaled(300_000), compact_every: 5, ..cell.common(size) };
    let count = cell.scaled(100_000);
    let long_lived = Common { clients: 100, first: size.keys, count, keys: size.keys + count, ..cell.common(size) };
    let put = Work::Put { batch: 1, order: Order::Ascending };
    let pid = cell.server.pid().ok_or("no server")?;
    let meter = Meter::begin(Some(pid));
    tokio::try_join!(cell.counted(&long_lived, put), cell.counted(&hot, put))?;
    compact_now(&hot, true).await?;
    // In whole MB: an idle server still writes a few bytes.
    let written = settled(Duration::from_secs(2), || Ok(Usage::of(pid).write_calls / 1_000_000)).await?;
    let mut figures = meter.end().figures(hot.count + count);
    note(&mut figures, "write_calls_mb", written as f64);
    note(&mut figures, "with_log_bytes", cell.place.bytes_of(&[""])? as f64);
    Ok(figures)
}

/// The value of `probe` once it has not changed for `quiet`.
async fn settled(quiet: Duration, probe: impl Fn() -> Result<u64, Failure>) -> Result<u64, Failure> {
    let began = Instant::now();
    let mut changed = began;
    let mut value = probe()?;
    while changed.elapsed() < quiet {
        if began.elapsed() > SETTLED_WITHIN {
            return Err(format!("the server has not come to rest within {SETTLED_WITHIN:?}").into());
        }
        tokio::time::sleep(LOOK).await;
        if std::mem::replace(&mut value, probe()?) != value {
            changed = Instant::now();
        }
    }
    Ok(value)
}
