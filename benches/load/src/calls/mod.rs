//! `load calls`: the CPU time and the memory of each call and command, beside etcd, at several sizes.

mod client;
mod command;
mod cpu_clock;
mod http;
mod meter;
mod page;
mod results;
mod store;
mod suites;
mod timer;
mod values;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::ValueEnum;
use tokio::signal::unix::{SignalKind, signal};

use crate::Failure;
use crate::bench::data_volume::DataVolume;
use crate::bench::server::{Binaries, Kind};
use crate::bench::{machine, record};
pub(crate) use page::CallsMean;
use results::{SuiteRun, TimedRow};
use store::{History, Setup, Store};
use suites::Suite;
use timer::{Selection, Timer};
use values::FOLDERS;

#[derive(Debug, clap::Args)]
#[command(args_override_self = true)]
pub(crate) struct Arguments {
    /// The suites; all by default.
    suites: Vec<Suite>,
    /// The usual size. The numbers of watches, leases and users follow from it.
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u32).range(400..=1_000_000))]
    keys: u32,
    /// The multiples of --keys, separated by commas [default: 1,10, and 1 with --follower]
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=100))]
    scales: Vec<u32>,
    /// Calls a follower of three members with mutual TLS. Commands that etcd lacks and those on files are left out.
    #[arg(long)]
    follower: bool,
    #[command(flatten)]
    selection: Selection,
    /// The servers, separated by commas: sternpost, before or etcd.
    #[arg(long, value_delimiter = ',', default_value = "sternpost,etcd")]
    servers: Vec<Kind>,
    #[command(flatten)]
    binaries: Binaries,
    /// Where the servers' data is kept meanwhile.
    #[arg(long, default_value = "target/bench")]
    place: PathBuf,
    /// The results, in which a measured row replaces its earlier figures. The page has the same name with `.md`.
    #[arg(long, default_value = "benches/calls.jsonl")]
    results: PathBuf,
    /// Measures nothing, and writes the page from the results.
    #[arg(long, conflicts_with = "suites")]
    page_only: bool,
}

/// Measures the suites, and writes the page. Errors: a row has failed, after all others were measured.
pub(crate) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let page = page::path_for(&arguments.results)?;
    if arguments.page_only {
        return Ok(fs::write(page, page::render(&record::read(&arguments.results)?))?);
    }
    arguments.check()?;

    let mut ended = signal(SignalKind::terminate())?;
    let mut stopped = signal(SignalKind::interrupt())?;
    tokio::select! {
        result = measure(arguments, &page) => result,
        _ = ended.recv() => Err("ended by SIGTERM".into()),
        _ = stopped.recv() => Err("ended by SIGINT".into()),
    }
}

impl Arguments {
    fn check(&self) -> Result<(), Failure> {
        if let Some(other) = self.servers.iter().find(|kind| !kind.is_sternpost() && **kind != Kind::Etcd) {
            return Err(format!("--servers takes sternpost, before and etcd, not {}", other.name()).into());
        }
        if !u64::from(self.keys).is_multiple_of(FOLDERS) {
            return Err(format!("--keys takes a multiple of {FOLDERS}, so that all folders have the same size").into());
        }
        if self.servers.contains(&Kind::Etcd) {
            self.binaries.etcdctl()?;
            self.binaries.etcdutl()?;
        }
        self.binaries.check_flags_for(&self.servers)?;
        self.binaries.check_programs_of(&self.servers)
    }

    /// Each suite at each size for each server. The servers take turns, so that a drift of the machine meets them alike.
    fn setups(&self) -> Vec<(Suite, Setup)> {
        let suites = if self.suites.is_empty() { Suite::value_variants() } else { &self.suites };
        let scales: &[u32] = match (self.scales.is_empty(), self.follower) {
            (false, _) => &self.scales,
            (true, true) => &[1],
            (true, false) => &[1, 10],
        };

        let mut setups = Vec::new();
        for &suite in suites {
            for &scale in scales {
                for &kind in &self.servers {
                    let keys = u64::from(self.keys) * u64::from(scale);
                    let setup = Setup { kind, keys, through_follower: self.follower, history: History::Kept };
                    if suite.has_etcd() || self.selection.has_own_rows(setup) {
                        setups.push((suite, setup));
                    }
                }
            }
        }
        setups
    }
}

async fn measure(arguments: &Arguments, page: &Path) -> Result<(), Failure> {
    record::open(&arguments.results)?;
    let mut runs = record::read(&arguments.results)?;
    let mut volume = DataVolume::new(&arguments.place, false, false)?;
    let commit = machine::commit()?;
    let mut measured = 0;
    let mut failed = 0;

    for (suite, setup) in arguments.setups() {
        println!("{}, {} keys, {}", suite.name(), setup.keys, setup.kind.name());
        let began = Instant::now();
        let mut rows = run_suite(suite, setup, arguments, &mut volume).await?;
        if rows.lacks_plain_compaction {
            let without_history = Setup { history: History::Off, ..setup };
            rows.timed.extend(run_suite(suite, without_history, arguments, &mut volume).await?.timed);
        }
        println!("  took {:.1?}", began.elapsed());
        measured += rows.timed.len();
        failed += rows.timed.iter().filter(|row| row.cost.is_none()).count();

        let run = SuiteRun {
            suite,
            server: setup.kind.name().to_owned(),
            keys: setup.keys,
            through_follower: setup.through_follower,
            commit: commit.clone(),
            machine: machine::machine(),
            rows: rows.timed,
        };
        results::merge(&mut runs, run, arguments.selection.is_complete());
        results::write(&arguments.results, &runs)?;
        fs::write(page, page::render(&runs))?;
    }

    if measured == 0 {
        return Err("these suites have no such row for these servers; benches/calls.md has the names".into());
    }
    println!("{}\n{} has the tables", page::summary(&runs), page.display());
    if failed > 0 {
        return Err(format!("{failed} rows have failed").into());
    }
    Ok(())
}

/// One suite on fresh data. A failure that ends it early becomes its last row.
async fn run_suite(
    suite: Suite,
    setup: Setup,
    arguments: &Arguments,
    volume: &mut DataVolume,
) -> Result<timer::Rows, Failure> {
    volume.make_fresh(0, false)?;
    let store = Store::start(setup, &arguments.binaries, volume.path(), suite.flags()).await?;
    let mut timer = Timer::new(store, &arguments.selection, suite.suffix());
    timer.settle().await?;
    let outcome = suite.run(&mut timer).await;

    let mut rows = timer.end();
    if let Err(failure) = outcome {
        let row = TimedRow::failed(results::early_end(suite), &failure);
        println!("{row}");
        rows.timed.push(row);
    }
    fs::remove_dir_all(volume.path())?;
    Ok(rows)
}
