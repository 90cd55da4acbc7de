//! `--steady`: measures the load without upkeep, and then each act by itself.
//!
//! A shortened timetable overweights its acts, and a slow act adds writes to one server's run. Here the seed alone decides
//! which writes are measured, so all servers get the same ones.

mod acts;
mod calm;
mod canary;
mod peer_traffic;

use std::rc::Rc;
use std::time::Duration;

use crate::Failure;
use crate::bench::figures::{Figures, record_latencies, set_figure};
use crate::bench::flushes::FlushCounts;
use crate::cluster::fill;
use crate::cluster::run::Run;
use crate::cluster::schedule::{Arrivals, RAMP_UP};
use crate::cluster::store::Store;
use crate::cluster::usage::UsageLog;
use crate::cluster::watches::Watchers;
use crate::cluster::windows::WindowId;
use crate::report::quantile_ms;
use acts::Act;
use canary::DiskCanary;
use peer_traffic::PeerTraffic;

/// Longer than etcd's restart of about 16 s.
const RESTART_WINDOW: Duration = Duration::from_secs(20);

#[derive(Debug, clap::Args)]
pub(super) struct SteadyOptions {
    /// Replaces the 30 minutes: measures so many seconds with random gaps, and without upkeep or a scrub.
    #[arg(
        long,
        value_name = "SECONDS",
        requires = "servers",
        conflicts_with_all = ["endpoint", "overload", "scale_time"],
        value_parser = clap::value_parser!(u64).range(1..=86_400),
    )]
    steady: Option<u64>,
    /// Then measures these acts, one at a time, while the load goes on.
    #[arg(long, value_delimiter = ',', requires = "steady")]
    acts: Vec<Act>,
    /// The run fails unless each Sternpost flushes so often in the steady phase. A short run needs 0.
    #[arg(long, default_value_t = 2, requires = "steady")]
    min_flushes: u64,
    /// The clock starts when no bare fsync has taken longer than this for 3 s.
    #[arg(long, default_value_t = 25, requires = "steady")]
    calm_ms: u64,
    /// The round is repeated once if a bare fsync beside the servers takes longer than this in the steady phase.
    #[arg(long, default_value_t = 200, requires = "steady")]
    stall_ms: u64,
}

/// What follows a stall of the machine's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnStall {
    Repeat,
    /// The figures count. A server that stalls the disk by its own writes does so in each round.
    Record,
}

#[derive(Debug, thiserror::Error)]
#[error("a bare fsync on the machine's disk took {0:.0?}")]
pub(super) struct DiskStall(Duration);

impl SteadyOptions {
    pub(super) fn is_chosen(&self) -> bool {
        self.steady.is_some()
    }
}

/// The measurement of one store.
pub(super) struct SteadyRun<'a> {
    options: &'a SteadyOptions,
    length: Duration,
    on_stall: OnStall,
    /// The reason to repeat this round.
    stall: Option<DiskStall>,
    figures: Figures,
    /// Known once the steady phase is over.
    phase: Option<SteadyPhase>,
    act_windows: Vec<(Act, WindowId)>,
}

/// What the store has used in the steady phase.
struct SteadyPhase {
    window: WindowId,
    usage: UsageLog,
    peer_segments: Option<u64>,
    slowest_bare_fsync: Duration,
}

impl<'a> SteadyRun<'a> {
    /// Waits until the clock may start. `None` without `--steady`. Errors: the disk does not calm down.
    pub(super) async fn prepare(
        options: &'a SteadyOptions,
        on_stall: OnStall,
        run: &Run,
        store: &Store<'_>,
    ) -> Result<Option<SteadyRun<'a>>, Failure> {
        let Some(length) = options.steady.map(Duration::from_secs) else { return Ok(None) };
        let volume = store.volume.ok_or("--steady needs --servers")?;

        volume.sync()?;
        let calm = calm::wait(&volume.path(), Duration::from_millis(options.calm_ms)).await?;
        fill::renew_leases(run).await?;

        let mut figures = Figures::new();
        set_figure(&mut figures, "seconds", length.as_secs_f64());
        set_figure(&mut figures, "calm_wait_s", calm.waited.as_secs_f64());
        set_figure(&mut figures, "fsync_ms", calm.median_fsync_ms);
        Ok(Some(SteadyRun { options, length, on_stall, stall: None, figures, phase: None, act_windows: Vec::new() }))
    }

    pub(super) fn arrivals(&self) -> Arrivals {
        Arrivals::Random { key_lists_until: RAMP_UP + self.length }
    }

    /// Measures beside the schedule, and ends the run. Errors: too few flushes; a new leader; an act has failed.
    pub(super) async fn measure(
        &mut self,
        run: &Rc<Run>,
        store: &mut Store<'_>,
        watchers: &mut Watchers,
    ) -> Result<(), Failure> {
        let phase = self.measure_phase(run, store).await?;
        let steady_cores = Duration::from_micros(phase.usage.cpu_micros()).div_duration_f64(self.length);
        let slowest_fsync = phase.slowest_bare_fsync;
        self.phase = Some(phase);

        if self.on_stall == OnStall::Repeat && slowest_fsync > Duration::from_millis(self.options.stall_ms) {
            self.stall = Some(DiskStall(slowest_fsync));
            run.end();
            return Ok(());
        }

        for &act in &self.options.acts {
            let cost = act.measure(run, store, watchers, RESTART_WINDOW.min(self.length)).await?;
            cost.record(&mut self.figures, steady_cores);
            self.act_windows.push((act, cost.window));
        }

        run.end();
        Ok(())
    }

    pub(super) fn take_stall(&mut self) -> Option<DiskStall> {
        self.stall.take()
    }

    async fn measure_phase(&mut self, run: &Run, store: &Store<'_>) -> Result<SteadyPhase, Failure> {
        let end = RAMP_UP + self.length;
        let window = run.tally.borrow_mut().windows.open(run.began() + RAMP_UP);
        run.tally.borrow_mut().windows.close(window, run.began() + end);
        let leader = store.leader().await?;
        let canary = DiskCanary::start(&store.volume.ok_or("--steady needs --servers")?.make_elsewhere()?)?;

        run.reaches(RAMP_UP).await;
        let mut usage = UsageLog::new(store);
        let written_before = store.written_bytes_without_sync();
        let traffic_before = PeerTraffic::read(store).await?;
        let flushes_before = FlushCounts::read(&store.servers).await?;

        usage.record_during(run, run.reaches(end)).await?;
        usage.written_to_disk =
            store.written_bytes_without_sync().zip(written_before).map(|(now, before)| now - before);
        let traffic = PeerTraffic::read(store).await?;
        let flushes = FlushCounts::read(&store.servers).await?;
        let slowest_bare_fsync = canary.finish().await?;

        if store.leader().await? != leader {
            return Err("the leader has changed in the steady phase".into());
        }
        if let Some(fewest) = flushes.record_since(&flushes_before, &mut self.figures) {
            require_flushes(fewest, self.options.min_flushes)?;
        }

        let tally = run.tally.borrow();
        set_figure(&mut self.figures, "slowest_bare_fsync_ms", slowest_bare_fsync.as_secs_f64() * 1000.0);
        set_figure(&mut self.figures, "late_p50_ms", quantile_ms(&tally.lateness, 0.5));
        set_figure(&mut self.figures, "late_p99_ms", quantile_ms(&tally.lateness, 0.99));
        let peer_segments = traffic.zip(traffic_before).map(|(now, before)| now.segments_since(&before));
        Ok(SteadyPhase { window, usage, peer_segments, slowest_bare_fsync })
    }

    /// Prints and returns the figures. All requests must have their answers by now.
    pub(super) fn report(self, run: &Run) -> Figures {
        let mut figures = self.figures;
        let Some(phase) = self.phase else { return figures };
        let tally = run.tally.borrow();

        let latencies = tally.windows.latencies(phase.window);
        record_latencies(&mut figures, "", &latencies.writes);
        record_latencies(&mut figures, "event_", &latencies.events);
        set_figure(&mut figures, "failed_attempts", tally.errors as f64);
        phase.record_costs(&mut figures, latencies.writes.len());

        for (act, window) in self.act_windows {
            act.record_writes(&mut figures, &tally.windows.latencies(window).writes);
        }

        println!("  the steady phase, with costs per write, and the acts:");
        for (name, value) in &figures {
            println!("    {name:<26} {value:>10.2}");
        }
        phase.print_threads(latencies.writes.len());
        figures
    }
}

impl SteadyPhase {
    fn record_costs(&self, figures: &mut Figures, writes: u64) {
        let per_write = |count: u64| count as f64 / writes.max(1) as f64;
        let runs = self.usage.by_thread_name(|thread| thread.runs);
        let wake_ups = self.usage.by_thread_name(|thread| thread.wake_ups);

        set_figure(figures, "writes", writes as f64);
        set_figure(figures, "cpu_us", per_write(self.usage.cpu_micros()));
        set_figure(figures, "written_bytes", per_write(self.usage.written_bytes()));
        set_figure(figures, "thread_runs", per_write(runs.values().sum()));
        set_figure(figures, "wake_ups", per_write(wake_ups.values().sum()));
        set_figure(figures, "heap_mib", self.usage.heap_kib_max() as f64 / 1024.0);
        if let Some(segments) = self.peer_segments {
            set_figure(figures, "peer_messages", per_write(segments));
        }
    }

    fn print_threads(&self, writes: u64) {
        let per_write = |count: u64| count as f64 / writes.max(1) as f64;
        let runs = self.usage.by_thread_name(|thread| thread.runs);
        let micros = self.usage.by_thread_name(|thread| thread.cpu_micros);

        for ((name, runs), micros) in runs.into_iter().zip(micros.into_values()) {
            if runs > 0 {
                println!("    thread {name:<19} {:>10.2} runs, {:.0} µs", per_write(runs), per_write(micros));
            }
        }
    }
}

/// Refuses a phase in which a server has flushed too seldom: its figures would lack the cost of the database file.
fn require_flushes(fewest: u64, needed: u64) -> Result<(), Failure> {
    if fewest < needed {
        let advice = "raise --steady, or lower --min-flushes";
        return Err(format!("a server has made {fewest} of {needed} flushes; {advice}").into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_phase_with_too_few_flushes_is_refused() {
        assert!(require_flushes(2, 2).is_ok());
        assert!(require_flushes(0, 0).is_ok());

        let refusal = require_flushes(1, 2).expect_err("one flush is too few").to_string();
        assert!(refusal.contains("1 of 2 flushes"), "{refusal}");
    }
}
