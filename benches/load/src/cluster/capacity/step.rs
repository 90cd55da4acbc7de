//! One step of the search: the load of so many nodes, with compactions, and the verdict whether the store holds it.

use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::Failure;
use crate::bench::figures::{Figures, record_latencies, set_figure};
use crate::cluster::phase::Phase;
use crate::cluster::run::Run;
use crate::cluster::schedule::{self, Arrivals};
use crate::cluster::store::Store;
use crate::cluster::usage::UsageLog;
use crate::cluster::verdict::lost_and_invented_events;
use crate::cluster::watches::{self, Watchers};
use crate::cluster::{audit, upkeep};
use crate::process;
use crate::report::{Latencies, quantile_ms};

/// Kubernetes' objective for the latency of a write.
const P99_MS_MAX: f64 = 1000.0;
/// A step has so many periods. From the third on, each begins with a compaction of the last period but one.
const PERIODS: u32 = 5;
/// A step ends early once the writes of so many seconds wait for their answers.
const BACKLOG_S_MAX: f64 = 3.0;
const BACKLOG_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Why a store does not hold a load.
#[derive(Debug, thiserror::Error)]
pub(super) enum Miss {
    #[error("the writes of {BACKLOG_S_MAX} s were waiting")]
    Backlog,
    #[error("a compaction took {0:.1?}, so the next one was due")]
    SlowCompaction(Duration),
    #[error("the p99 of {0} was {1:.0} ms")]
    Latency(&'static str, f64),
    #[error("an attempt failed: {0}")]
    FailedAttempt(String),
}

pub(super) struct StepOutcome {
    pub(super) miss: Option<Miss>,
    pub(super) figures: Figures,
}

/// Errors: a wrong or missing answer, or a lost event. No load excuses those.
pub(super) async fn measure(run: &Rc<Run>, store: &Store<'_>, length: Duration) -> Result<StepOutcome, Failure> {
    let _watchers = Watchers::begin(run);
    watches::await_creation(run).await?;
    let mut usage = UsageLog::new(store);
    let generator_before = process::own_micros();

    run.begin();
    let period = length / PERIODS;
    let last_period = run.tally.borrow_mut().windows.open(run.began() + length - period);
    let ((), (), backlog, slow_compaction) = tokio::try_join!(
        schedule::keep(run, Arrivals::Random { key_lists_until: length }),
        usage.record(run),
        end_in_time(run, length),
        compact_in_periods(run, period),
    )?;
    usage.sample(run).await?;
    let cores = |micros: u64| Duration::from_micros(micros).div_duration_f64(run.elapsed());
    let server_cores = cores(usage.cpu_micros());
    let generator_cores = cores(process::own_micros() - generator_before);

    // The cost of a write includes its compaction, and the next step must not pay for it.
    watches::await_events(run).await;
    upkeep::compact_physically(run, upkeep::delivered_up_to(run, run.revision.get())).await?;
    usage.sample(run).await?;

    audit::all(run).await?;
    let (lost, invented) = lost_and_invented_events(run);
    let tally = run.tally.borrow();
    if lost + invented > 0 || tally.wrong_events > 0 {
        return Err(format!("{lost} lost events, {invented} without a write, {} wrong", tally.wrong_events).into());
    }

    let all = tally.sum(|_| true);
    let mut figures = Figures::new();
    record_latencies(&mut figures, "", &all.writes);
    record_latencies(&mut figures, "event_", &all.events);
    set_figure(&mut figures, "cpu_us", usage.cpu_micros() as f64 / all.writes.len().max(1) as f64);
    set_figure(&mut figures, "late_p99_ms", quantile_ms(&tally.lateness, 0.99));
    set_figure(&mut figures, "server_cores", server_cores);
    set_figure(&mut figures, "generator_cores", generator_cores);
    set_figure(&mut figures, "heap_mib", usage.heap_kib_max() as f64 / 1024.0);

    // A backlog that grows slowly shows first in the last period.
    let last = tally.windows.latencies(last_period);
    let latency = || {
        latency_miss([
            ("writes", &all.writes),
            ("events", &all.events),
            ("reads", &tally.reads),
            ("the last period's writes", &last.writes),
            ("the last period's events", &last.events),
        ])
    };
    let failed_attempt = tally.first_error.clone().map(Miss::FailedAttempt);
    Ok(StepOutcome { miss: backlog.or(slow_compaction).or_else(latency).or(failed_attempt), figures })
}

fn latency_miss(all: [(&'static str, &Latencies); 5]) -> Option<Miss> {
    all.into_iter().find_map(|(what, latencies)| {
        let p99 = quantile_ms(latencies, 0.99);
        (p99 >= P99_MS_MAX).then_some(Miss::Latency(what, p99))
    })
}

async fn end_in_time(run: &Run, length: Duration) -> Result<Option<Miss>, Failure> {
    let mut miss = None;
    while miss.is_none() && run.elapsed() < length && run.reaches(run.elapsed() + BACKLOG_CHECK_INTERVAL).await {
        let waiting_s = run.tally.borrow().open_writes as f64 / run.plan.write_rate();
        miss = (waiting_s > BACKLOG_S_MAX).then_some(Miss::Backlog);
    }
    run.end();
    Ok(miss)
}

/// Compacts to the revision of one period before, as an apiserver does. The compactions are physical, so that no server
/// can put its sweeps off until the step is over.
async fn compact_in_periods(run: &Run, period: Duration) -> Result<Option<Miss>, Failure> {
    let mut earlier = run.revision.get();
    for nth in 1..PERIODS {
        if !run.reaches(period * nth).await {
            break;
        }

        let revision = upkeep::delivered_up_to(run, earlier);
        earlier = run.revision.get();
        let began = Instant::now();
        run.during(Phase::Compaction, upkeep::compact_physically(run, revision)).await?;
        if began.elapsed() > period {
            run.end();
            return Ok(Some(Miss::SlowCompaction(began.elapsed())));
        }
    }
    Ok(None)
}
