//! Measuring side by side: rows of work, the servers in turn, several rounds, fresh data.

mod apiserver;
mod cell;
pub(crate) mod certificates;
pub(crate) mod data_volume;
pub(crate) mod figures;
pub(crate) mod flushes;
pub(crate) mod heap;
mod late_syncs;
pub(crate) mod machine;
mod phases;
pub(crate) mod record;
mod rows;
mod seccomp;
pub(crate) mod server;
mod slow_disk;
pub(crate) mod table;
mod table_lines;

use std::path::PathBuf;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

use crate::Failure;
use cell::Cell;
use data_volume::DataVolume;
use record::Record;
use rows::{GROUPS, Group, Needs, Row};
use server::{Binaries, Kind, Server};

/// The shortest time that is measured.
const LEAST: Duration = Duration::from_millis(250);

#[derive(Debug, clap::Args)]
#[command(after_help = rows::list(), args_override_self = true)]
pub(crate) struct Arguments {
    /// Rows or groups of rows, or `all`.
    #[arg(required = true)]
    rows: Vec<String>,
    /// Rounds; each has every server once.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// What to multiply numbers of keys, watches and leases with, and the time.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Seconds to measure at scale 1, after a fifth of that to warm up.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// The size of the row `large` at scale 1, in GB of values.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    gigabytes: u32,
    /// The delay of each fsync in the rows `slow-fsync*`. 50 also divides their rates by 5, and takes 5 times as long.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(10..=500))]
    fsync_ms: u64,
    /// Decides which keys are drawn.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Only these servers, separated by commas. `before` runs in any row, and only if it is named.
    #[arg(long, value_delimiter = ',')]
    servers: Vec<Kind>,
    #[command(flatten)]
    binaries: Binaries,
    /// Where the servers' data is kept meanwhile.
    #[arg(long, default_value = "target/bench")]
    place: PathBuf,
    /// A directory instead of a file system on a loop device; bytes are then those of its whole disk.
    #[arg(long)]
    no_loop: bool,
    /// Leaves the data, and the file behind the loop device, for the next run: deleting them would slow that run.
    #[arg(long)]
    keep_disk: bool,
    /// Leaves holes in the file behind the loop device: bytes stay right, latencies do not.
    #[arg(long)]
    sparse_disk: bool,
    /// The time that names this run, so that several commands make one run. By default now.
    #[arg(long, env = "BENCH_RUN")]
    run: Option<String>,
    /// Where to append the results.
    #[arg(long, default_value = "benches/results.jsonl")]
    results: PathBuf,
}

/// Measures what was asked for. Errors: a row is unknown; a server failed, after everything else was measured.
pub(crate) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let chosen = choose(&arguments.rows)?;
    if ![arguments.seconds, arguments.scale].iter().all(|number| (0.0..1e6).contains(number)) {
        return Err("--seconds and --scale take a number from 0 to a million".into());
    }
    if chosen.iter().all(|(group, _)| group.servers_among(&arguments.servers).is_empty()) {
        return Err("these rows measure none of --servers".into());
    }
    arguments.binaries.check_flags_for(&arguments.servers)?;

    record::open(&arguments.results)?;
    let mut volume = DataVolume::new(&arguments.place, !arguments.no_loop, arguments.keep_disk)?;
    let proto = Record {
        scale: arguments.scale,
        seed: arguments.seed,
        bytes_by: volume.counts_by().to_owned(),
        ..Record::of_run(arguments.run.as_deref())?
    };
    println!("{} commit {} scale {} seed {}", proto.machine, proto.commit, proto.scale, proto.seed);
    let (mut ended, mut stopped) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let mut failures = 0;
    tokio::select! {
        result = measure(arguments, &chosen, &mut volume, &proto, &mut failures) => result?,
        _ = ended.recv() => return Err("ended by SIGTERM".into()),
        _ = stopped.recv() => return Err("ended by SIGINT".into()),
    }
    if failures > 0 {
        return Err(format!("{failures} rounds have no figures").into());
    }
    Ok(())
}

/// The groups, with those of their rows that were asked for.
fn choose(names: &[String]) -> Result<Vec<(&'static Group, Vec<&'static Row>)>, Failure> {
    let asked = |name: &str| names.iter().any(|asked| asked == name || asked == "all");
    let known = |name: &String| {
        name == "all" || GROUPS.iter().any(|group| group.name == name || group.rows.iter().any(|row| row.name == name))
    };
    if let Some(unknown) = names.iter().find(|name| !known(name)) {
        return Err(format!("no row is called {unknown}; --help lists them").into());
    }
    let rows_of = |group: &'static Group| {
        let rows: Vec<_> = group.rows.iter().filter(|row| asked(row.name) || asked(group.name)).collect();
        (group, rows)
    };
    Ok(GROUPS.iter().map(rows_of).filter(|(_, rows)| !rows.is_empty()).collect())
}

async fn measure(
    arguments: &Arguments,
    chosen: &[(&'static Group, Vec<&'static Row>)],
    volume: &mut DataVolume,
    proto: &Record,
    failures: &mut u32,
) -> Result<(), Failure> {
    for (group, rows) in chosen {
        let kinds = group.servers_among(&arguments.servers);
        for round in 0..arguments.rounds {
            for turn in 0..kinds.len() {
                // Each round begins with another server.
                let Some(&kind) = kinds.get((turn + usize::try_from(round)?) % kinds.len()) else { continue };
                let named = Record { server: kind.name().to_owned(), round: round + 1, ..proto.clone() };
                *failures += measure_cell(arguments, group, rows, volume, kind, &named).await?;
            }
        }
    }
    Ok(())
}

/// The rows of a group with one server; says how many failed.
async fn measure_cell(
    arguments: &Arguments,
    group: &Group,
    rows: &[&Row],
    volume: &mut DataVolume,
    kind: Kind,
    named: &Record,
) -> Result<u32, Failure> {
    let Needs { disk_mib, time: limit } = group.needs(arguments.gigabytes);
    volume.make_fresh(disk_mib, arguments.sparse_disk)?;
    let server = Server::start(kind, &arguments.binaries, &volume.path(), &[]).await;
    let mut failures = 0;
    let mut cell = server.map(|server| Cell {
        server,
        volume,
        binaries: &arguments.binaries,
        scale: arguments.scale,
        seed: arguments.seed,
        measured: Duration::from_secs_f64(arguments.seconds * arguments.scale).max(LEAST),
        filled: 0,
        pods: false,
        gigabytes: arguments.gigabytes,
        fsync_delay: Duration::from_millis(arguments.fsync_ms),
    });
    for row in rows {
        let load_average = machine::load_average();
        let result = match &mut cell {
            Ok(cell) => match timeout(limit, (row.work)(cell)).await {
                Ok(result) => result,
                Err(_) => Err(format!("not done after {limit:?}").into()),
            },
            Err(failure) => Err(failure.to_string().into()),
        };
        let mut record = Record { row: row.name.to_owned(), load_average, ..named.clone() };
        match result {
            Ok(figures) => record.figures = figures,
            Err(failure) => {
                failures += 1;
                record.missing = Some(failure.to_string());
            }
        }
        table::print_round(&record);
        record::append(&arguments.results, &record)?;
    }
    if let Ok(cell) = &mut cell {
        cell.server.stop().await?;
    }
    Ok(failures)
}
