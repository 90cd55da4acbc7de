//! A run of the workload as one round of a row, for the tables.

use std::path::PathBuf;
use std::time::Duration;

use crate::Failure;
use crate::bench::figures::{Figures, record_latencies, set_figure};
use crate::bench::record::{self, Record};
use crate::bench::server::Kind;
use crate::cluster::run::Run;
use crate::cluster::tally::Tally;
use crate::cluster::usage::UsageLog;
use crate::cluster::verdict::lost_and_invented_events;

#[derive(Debug, clap::Args)]
pub(super) struct ResultOptions {
    /// Appends each server's figures to the results, as a round of the row with this name.
    #[arg(long, requires_all = ["servers", "results"], conflicts_with_all = ["endpoint", "overload"])]
    row: Option<String>,
    /// The results.
    #[arg(long, requires = "row")]
    results: Option<PathBuf>,
    /// The time that names this run, so that several commands make one run. By default now.
    #[arg(long, env = "BENCH_RUN")]
    run: Option<String>,
}

/// The round of one server, until its figures are known.
pub(super) struct OpenRound {
    record: Record,
    results: PathBuf,
}

impl ResultOptions {
    /// The name that all servers of this command share: the tables show only the newest run of a row.
    pub(super) fn run_name(&self) -> Result<String, Failure> {
        Ok(Record::of_run(self.run.as_deref())?.run)
    }

    /// `None` without a row. Errors: the results cannot be written.
    pub(super) fn begin(&self, kind: Kind, run_name: &str) -> Result<Option<OpenRound>, Failure> {
        let Some((row, results)) = self.row.clone().zip(self.results.clone()) else { return Ok(None) };
        record::open(&results)?;
        let record = Record { row, server: kind.name().to_owned(), ..Record::of_run(Some(run_name))? };
        Ok(Some(OpenRound { record, results }))
    }
}

impl OpenRound {
    /// A run that has ended early has no figures: they would lack its slowest writes. Neither has one with wrong events.
    pub(super) fn append(
        &self,
        run: &Run,
        usage: &UsageLog,
        lasted: Duration,
        figures: Figures,
        outcome: &Result<(), Failure>,
    ) -> Result<(), Failure> {
        match (outcome, lost_and_invented_events(run)) {
            (Err(failure), _) => {
                let (seconds, heap_mib) = (lasted.as_secs(), usage.heap_kib_max() >> 10);
                self.append_failure(&format!("after {seconds} s, with a heap of up to {heap_mib} MiB: {failure}"))
            }
            (Ok(()), (0, 0)) => self.append_figures(figures, usage.counts_by),
            (Ok(()), (lost, invented)) => {
                self.append_failure(&format!("{lost} lost events, {invented} without a write"))
            }
        }
    }

    pub(super) fn append_figures(&self, figures: Figures, bytes_by: &str) -> Result<(), Failure> {
        record::append(&self.results, &Record { figures, bytes_by: bytes_by.to_owned(), ..self.record.clone() })
    }

    pub(super) fn append_failure(&self, reason: &str) -> Result<(), Failure> {
        record::append(&self.results, &Record { missing: Some(reason.to_owned()), ..self.record.clone() })
    }
}

/// The figures of the 30 minutes, with all acts.
pub(super) fn timetable_figures(tally: &Tally, usage: &UsageLog) -> Figures {
    let checked = tally.sum(|phase| !phase.is_checked_apart());
    let writes = tally.sum(|_| true).writes.len().max(1) as f64;

    let mut figures = Figures::new();
    record_latencies(&mut figures, "", &checked.writes);
    record_latencies(&mut figures, "event_", &checked.events);
    set_figure(&mut figures, "longest_pause_ms", tally.silence.as_secs_f64() * 1000.0);
    set_figure(&mut figures, "failed_attempts", tally.errors as f64);
    set_figure(&mut figures, "cpu_us", usage.cpu_micros() as f64 / writes);
    set_figure(&mut figures, "written_bytes", usage.written_bytes() as f64 / writes);
    set_figure(&mut figures, "heap_mib", usage.heap_kib_max() as f64 / 1024.0);
    figures
}
