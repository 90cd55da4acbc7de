//! Rows whose client is etcd's own `tools/benchmark`.

use crate::Failure;
use crate::bench::cell::Cell;
use crate::bench::figures::{Figures, Meter, note};
use crate::bench::place::output;
use crate::bench::rows::put::{OBJECT_BYTES, OBJECTS};
use crate::bench::server::Transport;
use crate::keys::key;

const REQUESTS: u64 = 30_000;
const MIXED_REQUESTS: u64 = 3000;
const MIXED_KEYS: u64 = 100_000;

/// Puts of 1 KiB.
pub(crate) async fn put(cell: &mut Cell<'_>, transport: Transport) -> Result<Figures, Failure> {
    cell.restart_with(transport).await?;
    let sizes = format!("--key-size=25 --key-space-size={OBJECTS} --val-size={OBJECT_BYTES}");
    run(cell, REQUESTS, &format!("put --clients=1000 --conns=100 {sizes}"))
}

/// Gets of 1 KiB. The tool reads one key only.
pub(crate) async fn get(cell: &mut Cell<'_>, transport: Transport) -> Result<Figures, Failure> {
    cell.fill(1, OBJECT_BYTES).await?;
    cell.restart_with(transport).await?;
    run(cell, REQUESTS, &format!("range {} --clients=1000 --conns=100", String::from_utf8(key(0))?))
}

/// Transactions: half put a key, half read the first 1000 keys.
pub(crate) async fn txn_mixed(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let keys = cell.scaled(MIXED_KEYS);
    cell.fill(keys, 256).await?;
    cell.rest().await?;
    run(cell, MIXED_REQUESTS, &format!("txn-mixed --clients=100 --conns=10 --val-size=256 --key-space-size={keys}"))
}

fn run(cell: &Cell<'_>, requests: u64, words: &str) -> Result<Figures, Failure> {
    let program = std::env::var("BENCHMARK_BINARY").map_err(|_| "BENCHMARK_BINARY names no program")?;
    let requests = cell.scaled(requests);
    let words = format!("{words} --total={requests} --endpoints={}", cell.server.endpoint());
    let mut arguments: Vec<&str> = words.split(' ').collect();
    if let Some(tls) = &cell.server.tls {
        arguments.extend(["--cacert", &tls.authority, "--cert", &tls.certificate, "--key", &tls.key]);
    }
    let meter = Meter::begin(cell.server.pid());
    let report = output(&program, &arguments)?;
    let mut figures = meter.end().figures(requests);
    if report.contains("Error distribution") || !report.contains("Requests/sec:") {
        return Err(format!("the tool reports: {report}").into());
    }
    // Reads and writes have a report each.
    let rates = report.lines().filter_map(|line| line.trim().strip_prefix("Requests/sec:"));
    note(&mut figures, "rate", rates.map(|rate| rate.trim().parse::<f64>()).sum::<Result<_, _>>()?);
    Ok(figures)
}
