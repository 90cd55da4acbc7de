//! `--capacity`: finds the most nodes whose load a store holds.
//!
//! The store is filled once, and keeps its objects. Each step raises or lowers only the rates.

mod events;
mod search;
mod step;

use std::rc::Rc;
use std::time::Duration;

use crate::Failure;
use crate::bench::figures::{Figures, set_figure};
use crate::cluster::plan::Plan;
use crate::cluster::run::Run;
use crate::cluster::store::Store;
use crate::cluster::{Arguments, fill, upkeep};
use search::Search;
use step::StepOutcome;

#[derive(Debug, clap::Args)]
pub(super) struct CapacityOptions {
    /// Replaces the 30 minutes: finds the most nodes whose rates each server holds, beginning with those of the scales.
    #[arg(
        long,
        requires = "servers",
        conflicts_with_all = ["endpoint", "overload", "scale_time", "steady", "timeline"],
    )]
    pub(super) capacity: bool,
    /// The length of each step of that search.
    #[arg(long, default_value_t = 60, requires = "capacity", value_parser = clap::value_parser!(u64).range(1..=3600))]
    step_seconds: u64,
    /// The pods that are created and deleted before the first step. 5,000 nodes delete 540,000 in three hours.
    #[arg(long, default_value_t = 540_000, requires = "capacity")]
    deleted_pods: u64,
    /// Runs only the first step, to compare the costs of one load or to profile it. A load that is not held is no error.
    #[arg(long, requires = "capacity", conflicts_with = "row")]
    one_step: bool,
}

/// Returns the figures of the highest load that was held. Errors: there is none; a wrong answer or a lost event.
pub(super) async fn find(first: Plan, store: &Store<'_>, arguments: &Arguments) -> Result<Figures, Failure> {
    let options = &arguments.capacity;
    println!("\n{}", store.name);
    let mut run = Rc::new(Run::new(first.with_spare_leases(), arguments.apiservers, Rc::clone(&store.members)));
    fill::all(&run).await?;
    fill::deleted_pods(&run, options.deleted_pods).await?;
    upkeep::sweep_fill(&run, Duration::from_secs(arguments.settle_seconds)).await?;

    if options.one_step {
        return Ok(run_step(&mut run, store, options, first.simulated_nodes()).await?.figures);
    }

    let mut search = Search::starting_at(first.simulated_nodes());
    let mut best = None;
    while let Some(nodes) = search.next_nodes() {
        let outcome = run_step(&mut run, store, options, nodes).await?;
        let is_held = outcome.miss.is_none();
        search.record(nodes, is_held);
        if is_held {
            best = Some((nodes, outcome.figures));
        }
    }

    let failed = search.failed().expect("the search ends only after a failure");
    let (nodes, mut figures) = best.ok_or_else(|| format!("{} does not even hold {failed} nodes", store.name))?;
    println!("  capacity: {nodes} nodes, and not {failed}");
    set_figure(&mut figures, "held_nodes", nodes as f64);
    set_figure(&mut figures, "failed_nodes", failed as f64);
    Ok(figures)
}

/// Replaces `run` by that of the step.
async fn run_step(
    run: &mut Rc<Run>,
    store: &Store<'_>,
    options: &CapacityOptions,
    nodes: u64,
) -> Result<StepOutcome, Failure> {
    println!("  trying the rates of {nodes} nodes");
    let setup = Rc::new(run.successor(run.plan.at_rates_of(nodes)));
    events::replace(&setup).await?;
    store.volume.ok_or("--capacity needs --servers")?.sync()?;

    *run = Rc::new(setup.successor(setup.plan));
    let outcome = step::measure(run, store, Duration::from_secs(options.step_seconds)).await?;

    let figure = |name: &str| outcome.figures.get(name).copied().unwrap_or_default();
    println!(
        "  {nodes} nodes, {:.0} writes a second: {}",
        run.plan.write_rate(),
        outcome.miss.as_ref().map_or_else(|| "held".to_owned(), |miss| format!("not held, because {miss}")),
    );
    println!(
        "    p99 {:.0} ms, of events {:.0} ms; {:.0} µs a write; {:.2} cores for the store, {:.2} for the load generator, \
         which began {:.0} ms late at its p99",
        figure("p99_ms"),
        figure("event_p99_ms"),
        figure("cpu_us"),
        figure("server_cores"),
        figure("generator_cores"),
        figure("late_p99_ms"),
    );
    Ok(outcome)
}
