//! The figures of a run, and the conditions by which it passes.

use std::time::Duration;

use crate::Failure;
use crate::cluster::run::Run;
use crate::cluster::tally::Tally;
use crate::cluster::usage::{FLAT_FROM, UsageLog};
use crate::cluster::watches::ledgers;
use crate::report::{Latencies, quantile_ms};

pub(super) const WRITE_P99_MS_MAX: f64 = 50.0;
pub(super) const EVENT_P99_MS_MAX: f64 = 100.0;
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// Two rounds of an election, each after twice the default election timeout at most.
const ELECTION_SILENCE_MAX: Duration = Duration::from_secs(4);
/// Disk use counts as flat if its peak grows by no more than this factor.
const DISK_GROWTH_MAX: f64 = 1.1;

/// The conditions that decide the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum CheckedConditions {
    /// All of them.
    All,
    /// Only errors, wrong answers and lost events: for a busy machine, or a run that is too short for the others.
    Answers,
}

pub(super) struct Condition {
    name: String,
    /// `None` if it was not measured.
    holds: Option<bool>,
    seen: String,
    is_about_answers: bool,
}

impl Condition {
    fn on_answers(name: &str, holds: bool, seen: String) -> Condition {
        Condition { name: name.to_owned(), holds: Some(holds), seen, is_about_answers: true }
    }

    pub(super) fn on_cost(name: String, holds: Option<bool>, seen: String) -> Condition {
        Condition { name, holds, seen, is_about_answers: false }
    }

    pub(super) fn on_p99(what: &str, latencies: &Latencies, limit_ms: f64) -> Condition {
        let p99 = quantile_ms(latencies, 0.99);
        let holds = !latencies.is_empty() && p99 < limit_ms;
        Condition::on_cost(format!("p99 of {what} below {limit_ms} ms"), Some(holds), format!("{p99:.1} ms"))
    }
}

/// The writes without an event, and the events without a write.
pub(super) fn lost_and_invented_events(run: &Run) -> (usize, usize) {
    let unseen_deletions = run.tally.borrow().unseen_deletions;
    let lost = ledgers(run).map(|ledger| ledger.borrow().missing()).sum();
    let invented = ledgers(run).map(|ledger| ledger.borrow().unexplained().saturating_sub(unseen_deletions)).sum();
    (lost, invented)
}

/// `outcome` says whether the load and the audit have come to their ends.
pub(super) fn conditions(run: &Run, usage: &UsageLog, outcome: &Result<(), Failure>) -> Vec<Condition> {
    let tally = run.tally.borrow();
    let ending = match outcome {
        Ok(()) => "each object has its last acknowledged version".to_owned(),
        Err(failure) => failure.to_string(),
    };
    let errors = match &tally.first_error {
        Some(first) => format!("{}; the first: {first}", tally.errors),
        None => format!("none; {} attempts were repeated because a member was away", tally.excused),
    };
    let (lost, invented) = lost_and_invented_events(run);
    let events = Condition::on_answers(
        "no lost event",
        lost + invented == 0,
        format!("{lost} lost, {invented} without a write"),
    );
    let silence = format!("{} ms at most", tally.silence.as_millis());
    let checked = tally.sum(|phase| !phase.is_checked_apart());
    let peaks = usage.disk_peaks(run).map(|(early, late)| (early as f64 / 1e6, late as f64 / 1e6));
    let mut conditions = vec![
        Condition::on_answers("all requests are answered, and rightly", outcome.is_ok(), ending),
        Condition::on_answers("no error", tally.errors == 0, errors),
        // A run that has ended early leaves events under way.
        if outcome.is_ok() { events } else { Condition { holds: None, seen: String::new(), ..events } },
        Condition::on_p99("writes", &checked.writes, WRITE_P99_MS_MAX),
        Condition::on_p99("events", &checked.events, EVENT_P99_MS_MAX),
        Condition::on_cost("no second without a write".to_owned(), Some(tally.silence < SILENCE_MAX), silence),
        Condition::on_cost(
            format!("disk use flat from minute {FLAT_FROM}"),
            peaks.map(|(early, late)| late <= early * DISK_GROWTH_MAX),
            peaks.map_or_else(String::new, |(early, late)| format!("{early:.1} MB then, {late:.1} MB at the end")),
        ),
    ];

    if tally.phases.leader_killed.is_some() {
        conditions.push(Condition::on_cost(
            format!("the election pauses writes for less than {ELECTION_SILENCE_MAX:?}"),
            // A run that has ended early may have ended within the pause.
            outcome.is_ok().then_some(tally.election_silence < ELECTION_SILENCE_MAX),
            format!("{} ms", tally.election_silence.as_millis()),
        ));
    }
    conditions
}

/// Prints the conditions. True if none of the checked ones has failed.
pub(super) fn print(conditions: &[Condition], checked: CheckedConditions) -> bool {
    let mut passed = true;
    for Condition { name, holds, seen, is_about_answers } in conditions {
        let is_checked = checked == CheckedConditions::All || *is_about_answers;
        match holds {
            None => println!("  unknown  {name}: not measured"),
            Some(true) => println!("  ok       {name}: {seen}"),
            Some(false) if is_checked => println!("  FAILED   {name}: {seen}"),
            Some(false) => println!("  missed   {name}: {seen}"),
        }
        passed &= !is_checked || *holds != Some(false);
    }
    passed
}

/// Prints the rates and latencies. The load generator has used `generator_micros` of CPU time.
pub(super) fn print_figures(run: &Run, lasted: Duration, generator_micros: u64) {
    let tally = run.tally.borrow();
    let all = tally.sum(|_| true);
    let per_second = |number: u64| number as f64 / lasted.as_secs_f64();
    println!(
        "  {lasted:.1?}: {:.0} writes a second with {:.2} MB, {} of all were late at first; {:.2} MB a second to the watches",
        per_second(all.writes.len()),
        per_second(tally.value_bytes) / 1e6,
        tally.late_writes,
        per_second(tally.watch_bytes) / 1e6,
    );
    println!(
        "  {:<28} {:>10} {:>9} {:>9} {:>9} {:>9}",
        "ms from the planned time", "count", "p50", "p99", "p99.9", "max"
    );
    for (name, latencies) in [
        ("writes", &all.writes),
        ("events", &all.events),
        ("gets and revisions", &tally.reads),
        ("lists of keys", &tally.key_lists),
        ("the load generator begins", &tally.lateness),
    ] {
        println!("{}", table_row(name, latencies));
    }
    print_phases(&tally);
    println!(
        "  load generator: {:.1} % of a core; it cannot use more than one; {} µs a write",
        per_second(generator_micros) / 1e4,
        generator_micros / all.writes.len().max(1),
    );
}

fn print_phases(tally: &Tally) {
    println!(
        "  {:<28} {:>10} {:>9} {:>9} {:>9} {:>9} {:>11}",
        "by phase, ms of writes", "count", "p50", "p99", "p99.9", "max", "events' p99"
    );
    for (phase, latencies) in &tally.by_phase {
        println!("{} {:>11.1}", table_row(phase.name(), &latencies.writes), quantile_ms(&latencies.events, 0.99));
    }
}

fn table_row(name: &str, latencies: &Latencies) -> String {
    let columns = [0.5, 0.99, 0.999, 1.0].map(|quantile| format!("{:>9.1}", quantile_ms(latencies, quantile)));
    format!("  {name:<28} {:>10} {}", latencies.len(), columns.join(" "))
}
