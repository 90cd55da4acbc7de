//! Rows whose client is etcd's own `tools/benchmark`.

use crate::Failure;
use crate::bench::cell::Cell;
use crate::bench::figures::{Figures, Meter, note};
use crate::bench::place::output;
use crate::bench::rows::put::{OBJECT_BYTES, OBJECTS};
use crate::keys::key;

/// How many clients make how many requests.
#[derive(Clone, Copy)]
pub(crate) struct Crowd {
    flags: &'static str,
    requests: u64,
}

pub(crate) const MANY_CLIENTS: Crowd = Crowd { flags: "--clients=1000 --conns=100", requests: 30_000 };
pub(crate) const ONE_CLIENT: Crowd = Crowd { flags: "--clients=1 --conns=1", requests: 3000 };

/// Puts of 1 KiB.
pub(crate) async fn put(cell: &mut Cell<'_>, crowd: Crowd) -> Result<Figures, Failure> {
    run(cell, crowd, &format!("put --key-size=25 --key-space-size={OBJECTS} --val-size={OBJECT_BYTES}"))
}

/// Gets of 1 KiB. The tool reads one key only.
pub(crate) async fn get(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    cell.fill(1, OBJECT_BYTES).await?;
    run(cell, MANY_CLIENTS, &format!("range {}", String::from_utf8(key(0))?))
}

/// Each client renews its own lease. The tool opens a stream for each renewal.
pub(crate) async fn keep_alive(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    run(cell, MANY_CLIENTS, "lease-keepalive")
}

fn run(cell: &Cell<'_>, crowd: Crowd, words: &str) -> Result<Figures, Failure> {
    let program = std::env::var("BENCHMARK_BINARY").map_err(|_| "BENCHMARK_BINARY names no program")?;
    let requests = cell.scaled(crowd.requests);
    let words = format!("{words} {} --total={requests} --endpoints={}", crowd.flags, cell.server.endpoint());
    let arguments: Vec<&str> = words.split(' ').collect();
    let meter = Meter::begin(cell.server.pid());
    let report = output(&program, &arguments)?;
    let mut figures = meter.end().figures(requests);

    let rate = report.lines().find_map(|line| line.trim().strip_prefix("Requests/sec:"));
    let rate = rate.filter(|_| !report.contains("Error distribution")).ok_or(format!("the tool reports: {report}"))?;
    note(&mut figures, "rate", rate.trim().parse()?);
    Ok(figures)
}
