//! `load cluster`: what the apiservers of a large Kubernetes cluster ask of their store, on a schedule, with a verdict.
//!
//! All tasks run on one thread and share one `Run`.

mod audit;
mod capacity;
mod fill;
mod ledger;
mod link;
mod objects;
mod overload;
mod phase;
mod plan;
mod reads;
mod renewals;
mod results;
mod run;
mod schedule;
mod steady;
mod store;
mod tally;
mod timeline;
mod upkeep;
mod usage;
mod verdict;
mod watch_cache;
mod watches;
mod windows;
mod writes;

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};
use tokio::task::LocalSet;

use crate::bench::data_volume::DataVolume;
use crate::bench::server::{Binaries, Kind};
use crate::{Failure, keys, process};
use capacity::CapacityOptions;
use overload::OverloadOptions;
use plan::{ApiserverOptions, Plan, Profile, Scales};
use results::{OpenRound, ResultOptions};
use run::Run;
use schedule::Arrivals;
use steady::{DiskStall, OnStall, SteadyOptions, SteadyRun};
use store::Store;
use timeline::TimelineFile;
use usage::UsageLog;
use verdict::CheckedConditions;
use watches::Watchers;

#[derive(Debug, clap::Args)]
#[command(args_override_self = true)]
pub(crate) struct Arguments {
    /// The cluster.
    #[arg(long)]
    profile: Profile,
    #[command(flatten)]
    scales: Scales,
    #[command(flatten)]
    apiservers: ApiserverOptions,
    #[command(flatten)]
    overload: OverloadOptions,
    #[command(flatten)]
    steady: SteadyOptions,
    #[command(flatten)]
    capacity: CapacityOptions,
    /// Starts these servers in turn: sternpost, before, etcd or etcd-apart. Without it, --endpoint names an empty store, or its members.
    #[arg(long, value_delimiter = ',', conflicts_with_all = ["endpoint", "server_pid", "data_dir"])]
    servers: Vec<Kind>,
    /// The URL of a running store, or those of its members, separated by commas.
    #[arg(long, default_value = "http://127.0.0.1:2379")]
    endpoint: String,
    /// The process of that store, to report its CPU time and memory.
    #[arg(long)]
    server_pid: Option<u32>,
    /// Decides the ids in the objects, which of them are read, and the gaps of --steady.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The time between the fill and the load. etcd deletes the WAL of the fill within 30 s.
    #[arg(long, default_value_t = 35, value_parser = clap::value_parser!(u64).range(..=55))]
    settle_seconds: u64,
    /// Starts three members. A follower is stopped at minute 22, and the leader is killed at minute 26.
    #[arg(long, requires = "servers")]
    members: bool,
    /// Clients and peers connect with mutual TLS. etcd is then fastest as etcd-apart.
    #[arg(long, requires = "servers", conflicts_with = "endpoint")]
    tls: bool,
    /// Writes the latencies of each second to this CSV file, for benches/plot.
    #[arg(long, value_name = "FILE")]
    timeline: Option<PathBuf>,
    /// A further flag for the servers, as in --flag=--history-retention=0.
    #[arg(long = "flag", requires = "servers", allow_hyphen_values = true)]
    flags: Vec<String>,
    /// Where the servers' data is kept meanwhile.
    #[arg(long, default_value = "target/bench")]
    place: PathBuf,
    /// Gives the servers a file system of this size on a loop device, which counts the bytes that reach it. Needs root.
    #[arg(long, requires = "servers")]
    loop_gib: Option<u32>,
    /// Leaves the data, and the file behind the loop device, for the next run: deleting them would slow that run.
    #[arg(long, requires = "servers")]
    keep_disk: bool,
    /// The data directory of the store at --endpoint, to report its size; several if given again.
    #[arg(long)]
    data_dir: Vec<PathBuf>,
    /// The conditions that decide the exit code.
    #[arg(long, default_value = "all")]
    judge: CheckedConditions,
    #[command(flatten)]
    results: ResultOptions,
    #[command(flatten)]
    binaries: Binaries,
}

/// Runs the workload and prints the verdict. Errors: a store cannot be started or is not empty; a condition has failed.
pub(crate) async fn run(arguments: &Arguments) -> Result<(), Failure> {
    let mut ended = signal(SignalKind::terminate())?;
    let mut stopped = signal(SignalKind::interrupt())?;
    let tasks = LocalSet::new();
    tokio::select! {
        result = tasks.run_until(run_each(arguments)) => result,
        _ = ended.recv() => Err("ended by SIGTERM".into()),
        _ = stopped.recv() => Err("ended by SIGINT".into()),
    }
}

async fn run_each(arguments: &Arguments) -> Result<(), Failure> {
    keys::set_seed(arguments.seed);
    if let Some(other) = arguments.servers.iter().find(|kind| [Kind::Kine, Kind::Floor].contains(kind)) {
        return Err(format!("--servers takes sternpost, before, etcd and etcd-apart, not {}", other.name()).into());
    }
    arguments.binaries.check_flags_for(&arguments.servers)?;
    arguments.binaries.check_programs_of(&arguments.servers)?;
    let timeline = arguments.timeline.as_deref().map(TimelineFile::create).transpose()?;

    let plan = Plan::new(arguments.profile, arguments.scales);
    println!("{plan}");
    if arguments.servers.is_empty() {
        let store = Store::running(arguments)?;
        let failed = run_and_check(plan, store, arguments, timeline.as_ref(), None, OnStall::Record).await?;
        return verdict_of(Vec::from_iter(failed));
    }

    let mut volume = DataVolume::new(&arguments.place, arguments.loop_gib.is_some(), arguments.keep_disk)?;
    if arguments.loop_gib.is_some() && !volume.has_own_disk() {
        return Err("--loop-gib needs root".into());
    }
    let run_name = arguments.results.run_name()?;
    let mut failed = Vec::new();
    for &kind in &arguments.servers {
        let round = arguments.results.begin(kind, &run_name)?;
        let outcome_of_run = run_round(kind, plan, &mut volume, arguments, timeline.as_ref(), round.as_ref()).await;
        if let (Some(round), Err(failure)) = (&round, &outcome_of_run) {
            round.append_failure(&failure.to_string())?;
        }
        failed.extend(outcome_of_run?);
    }
    verdict_of(failed)
}

/// Runs one server on fresh data, and once more if the machine's disk has stalled.
async fn run_round(
    kind: Kind,
    plan: Plan,
    volume: &mut DataVolume,
    arguments: &Arguments,
    timeline: Option<&TimelineFile>,
    round: Option<&OpenRound>,
) -> Result<Option<String>, Failure> {
    let mut on_stall = OnStall::Repeat;
    loop {
        volume.make_fresh(arguments.loop_gib.map_or(plan.quota_bytes >> 20, |gib| u64::from(gib) << 10), false)?;
        let store = Store::start(kind, arguments, plan.quota_bytes, volume).await?;
        if arguments.capacity.capacity {
            return find_capacity(plan, store, arguments, round).await;
        }

        match run_and_check(plan, store, arguments, timeline, round, on_stall).await {
            Err(failure) if failure.is::<DiskStall>() => println!("  {failure}, so the round is repeated"),
            outcome => return outcome,
        }
        on_stall = OnStall::Record;
    }
}

fn verdict_of(failed: Vec<String>) -> Result<(), Failure> {
    if failed.is_empty() { Ok(()) } else { Err(format!("not passed: {}", failed.join("; ")).into()) }
}

/// Any capacity is a result, so this names no store as failed.
async fn find_capacity(
    plan: Plan,
    mut store: Store<'_>,
    arguments: &Arguments,
    round: Option<&OpenRound>,
) -> Result<Option<String>, Failure> {
    let figures = capacity::find(plan, &store, arguments).await?;
    if let Some(round) = round {
        round.append_figures(figures, store.counts_by())?;
    }
    store.stop_all().await?;
    Ok(None)
}

/// Fills one store, puts it under load and prints the report. Answers the store's name if it has failed.
async fn run_and_check(
    plan: Plan,
    mut store: Store<'_>,
    arguments: &Arguments,
    timeline: Option<&TimelineFile>,
    round: Option<&OpenRound>,
    on_stall: OnStall,
) -> Result<Option<String>, Failure> {
    println!("\n{}", store.name);
    let run = Rc::new(Run::new(plan, arguments.apiservers, Rc::clone(&store.members)));
    fill::all(&run).await?;
    upkeep::sweep_fill(&run, Duration::from_secs(arguments.settle_seconds)).await?;

    let mut watchers = Watchers::begin(&run);
    watches::await_creation(&run).await?;
    let mut steady = SteadyRun::prepare(&arguments.steady, on_stall, &run, &store).await?;
    let arrivals = steady.as_ref().map_or(Arrivals::Even, SteadyRun::arrivals);
    let mut usage = UsageLog::new(&store);
    let written_before = store.written_bytes()?;
    let generator_before = process::own_micros();

    run.begin();
    let acts = async {
        match &mut steady {
            Some(steady) => steady.measure(&run, &mut store, &mut watchers).await,
            None => follow_timetable(&run, &mut store, &mut watchers, arguments.overload).await,
        }
    };
    let mut outcome = tokio::try_join!(schedule::keep(&run, arrivals), usage.record(&run), acts).map(drop);
    let lasted = run.elapsed();
    let generator_micros = process::own_micros() - generator_before;
    outcome = outcome.and(usage.sample(&run).await);
    usage.written_to_disk = store.written_bytes()?.zip(written_before).map(|(after, before)| after - before);
    if outcome.is_ok() {
        watches::await_events(&run).await;
        outcome = audit::all(&run).await;
    }
    drop(watchers);

    // A stall excuses no wrong answer and no lost event.
    let is_sound = outcome.is_ok() && verdict::lost_and_invented_events(&run) == (0, 0);
    if is_sound && let Some(stall) = steady.as_mut().and_then(SteadyRun::take_stall) {
        return Err(stall.into());
    }

    verdict::print_figures(&run, lasted, generator_micros);
    usage.print(&run, lasted);
    let figures = match steady {
        Some(steady) => steady.report(&run),
        None => results::timetable_figures(&run.tally.borrow(), &usage),
    };
    let mut conditions = verdict::conditions(&run, &usage, &outcome);
    conditions.extend(overload::conditions(&run, &usage));
    let passed = verdict::print(&conditions, arguments.judge);

    if let Some(file) = timeline {
        let tally = run.tally.borrow();
        file.append(&tally.timeline.csv(&store.name, &tally.phases))?;
    }
    if let Some(round) = round {
        round.append(&run, &usage, lasted, figures, &outcome)?;
    }
    drop(run);
    // A server that has broken down may need minutes to stop in order. Dropping the store kills it.
    if outcome.is_ok() {
        store.stop_all().await?;
    }
    Ok((!passed).then(|| store.name.clone()))
}

/// Runs the upkeep of the 30 minutes and any overload, and ends the run.
async fn follow_timetable(
    run: &Rc<Run>,
    store: &mut Store<'_>,
    watchers: &mut Watchers,
    overload: OverloadOptions,
) -> Result<(), Failure> {
    let acts = async {
        upkeep::acts(run, store, watchers).await?;
        overload::apply(run, overload).await?;
        run.end();
        Ok(())
    };
    tokio::try_join!(upkeep::compactions(run), acts).map(drop)
}
