//! Puts and gets by etcd's own program `benchmark`, which has etcd's Go client.

use crate::Failure;
use crate::bench::cell::Cell;
use crate::bench::certificates::Certificates;
use crate::bench::data_volume::output;
use crate::bench::figures::{Figures, Meter, set_figure};
use crate::bench::flushes::FlushCounts;
use crate::bench::rows::put::{CONNECTIONS, MANY, OBJECT_BYTES};
use crate::keys::key;

/// The values of so many puts fill Sternpost's memtables several times.
const REQUESTS: u64 = 300_000;
const KEYS: u64 = 100_000;

/// Puts of random keys.
pub(crate) async fn puts(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    let sizes = [format!("--val-size={OBJECT_BYTES}"), format!("--key-space-size={}", cell.scaled(KEYS))];
    measure(cell, "put", &sizes).await
}

/// Linearizable gets of one key: the program reads no other way.
pub(crate) async fn gets(cell: &mut Cell<'_>) -> Result<Figures, Failure> {
    cell.fill(1, OBJECT_BYTES).await?;
    measure(cell, "range", &[String::from_utf8(key(0))?, "--consistency=l".to_owned()]).await
}

async fn measure(cell: &mut Cell<'_>, command: &str, own_arguments: &[String]) -> Result<Figures, Failure> {
    let program = std::env::var("BENCHMARK_BINARY").map_err(|_| "BENCHMARK_BINARY names no program")?;
    cell.demand_tls().await?;
    let Certificates { ca, certificate, key, .. } = cell.server.tls.as_ref().expect("TLS was demanded");

    let requests = cell.scaled(REQUESTS);
    let mut arguments = vec![
        command.to_owned(),
        format!("--endpoints={}", cell.server.endpoint()),
        format!("--cacert={ca}"),
        format!("--cert={certificate}"),
        format!("--key={key}"),
        format!("--clients={MANY}"),
        format!("--conns={CONNECTIONS}"),
        format!("--total={requests}"),
    ];
    arguments.extend_from_slice(own_arguments);

    let flushes_before = FlushCounts::read([&cell.server]).await?;
    let meter = Meter::begin(cell.server.pid());
    let run = move || output(&program, &Vec::from_iter(arguments.iter().map(String::as_str)));
    let report = tokio::task::spawn_blocking(run).await??;

    let mut figures = meter.end().figures(requests);
    set_figure(&mut figures, "rate", rate_of(&report)?);
    FlushCounts::read([&cell.server]).await?.record_since(&flushes_before, &mut figures);
    Ok(figures)
}

/// The program's own rate, which leaves out the time to connect. Errors: a request has failed; it then still exits with 0.
fn rate_of(report: &str) -> Result<f64, Failure> {
    if let Some((_, errors)) = report.split_once("Error distribution:") {
        return Err(format!("requests of `benchmark` have failed: {}", errors.trim()).into());
    }

    let rate = report.lines().find_map(|line| line.trim().strip_prefix("Requests/sec:"));
    Ok(rate.ok_or("`benchmark` has printed no rate")?.trim().parse()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_counts_only_without_errors() {
        let summary = "Summary:\n  Total:\t2.0 secs.\n  Requests/sec:\t1500.25\n";
        assert_eq!(rate_of(summary).ok(), Some(1500.25));
        assert!(rate_of(&format!("{summary}Error distribution:\n  [3]\ttoo many requests\n")).is_err());
        assert!(rate_of("").is_err());
    }
}
