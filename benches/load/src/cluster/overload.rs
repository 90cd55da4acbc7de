//! The overload that may follow minute 30: a higher rate for a while, then the usual rate, and its conditions.

use std::ops::Range;
use std::time::Duration;

use crate::Failure;
use crate::cluster::phase::Phase;
use crate::cluster::renewals::{LEASES, Renewals};
use crate::cluster::run::Run;
use crate::cluster::usage::UsageLog;
use crate::cluster::verdict::{Condition, EVENT_P99_MS_MAX, WRITE_P99_MS_MAX};

/// An overloaded apiserver rejects requests beyond this many open ones. Without a limit, the recovery would measure the
/// backlog of the load generator.
pub(super) const OPEN_PER_APISERVER: usize = 1000;
/// Latency must be normal this long after the rate has dropped.
const RECOVERY: Duration = Duration::from_secs(10);
/// It is then measured for this long.
const RECOVERED: Duration = Duration::from_secs(5);
const THROUGHPUT_SHARE_MIN: f64 = 0.9;
const HEAP_GROWTH_MAX: f64 = 1.1;

#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct OverloadOptions {
    /// After minute 30, raises the rate for so many seconds, and checks throughput, memory, leases and the recovery.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(3..=3600))]
    overload: Option<u64>,
    /// Multiplies the rate during the overload.
    #[arg(long, default_value_t = 2, requires = "overload", value_parser = clap::value_parser!(u32).range(2..=1000))]
    overload_factor: u32,
}

/// The seconds of the run in which the schedule runs faster.
#[derive(Clone, Copy, Debug)]
pub(super) struct Overload {
    start_s: u64,
    seconds: u64,
    factor: u32,
}

impl Overload {
    pub(super) fn start(self) -> Duration {
        Duration::from_secs(self.start_s)
    }

    pub(super) fn end(self) -> Duration {
        Duration::from_secs(self.start_s + self.seconds)
    }

    /// The time for a request that the usual rate plans for `usual`.
    pub(super) fn hasten(self, usual: Duration) -> Duration {
        let hastened = usual.saturating_sub(self.start()).min(Duration::from_secs(self.seconds) * self.factor);
        usual - hastened + hastened / self.factor
    }

    fn thirds(self) -> [Range<u64>; 3] {
        let border = |third| self.start_s + self.seconds * third / 3;
        [0, 1, 2].map(|third| border(third)..border(third + 1))
    }
}

/// Overloads the store, if the options ask for it, and waits for the recovery. Errors: a renewal has no answer.
pub(super) async fn apply(run: &Run, options: OverloadOptions) -> Result<(), Failure> {
    let Some(seconds) = options.overload else { return Ok(()) };

    let renewals = Renewals::grant(run).await?;
    // At a whole second, because the timeline counts the throughput.
    let overload = Overload { start_s: run.elapsed().as_secs() + 1, seconds, factor: options.overload_factor };
    run.overload.set(Some(overload));

    let end = overload.end() + RECOVERY + RECOVERED;
    let phases = async {
        run.reaches(overload.start()).await;
        run.say(&format!("{} times the rate for {seconds} s", overload.factor));
        run.during(Phase::Overload, run.reaches(overload.end())).await;
        run.during(Phase::Recovery, run.reaches(overload.end() + RECOVERY)).await;
        run.during(Phase::Recovered, run.reaches(end)).await;
        Ok(())
    };
    let ((), expired) = tokio::try_join!(phases, renewals.keep_until(run, end))?;
    run.tally.borrow_mut().expired_leases = Some(expired);
    Ok(())
}

/// The conditions of a gentle degradation; none if the run had no overload.
pub(super) fn conditions(run: &Run, usage: &UsageLog) -> Vec<Condition> {
    let Some(overload) = run.overload.get() else { return Vec::new() };
    let tally = run.tally.borrow();

    let offered = run.plan.write_rate() * f64::from(overload.factor);
    let rates = overload.thirds().map(|third| tally.timeline.rate(third));
    let throughput = Condition::on_cost(
        "overload: throughput within 10 % of its peak".to_owned(),
        Some(is_sustained(rates, run.plan.write_rate()..offered)),
        format!(
            "{rates:.0?} of {offered:.0} writes a second; {} requests dropped, {} refused",
            tally.dropped, tally.refused
        ),
    );

    let [.., last_third] = overload.thirds();
    let peaks = usage.heap_peaks_kib(Duration::from_secs(last_third.start));
    let memory = Condition::on_cost(
        "overload: heap flat from the last third on".to_owned(),
        peaks.map(|(early, late)| late as f64 <= early as f64 * HEAP_GROWTH_MAX),
        peaks.map_or_else(String::new, |(early, late)| format!("{} MiB before, {} MiB then", early >> 10, late >> 10)),
    );

    let leases = Condition::on_cost(
        "overload: no renewed lease expires".to_owned(),
        tally.expired_leases.map(|expired| expired == 0),
        tally.expired_leases.map_or_else(String::new, |expired| format!("{expired} of {LEASES} expired")),
    );

    let recovered = tally.sum(|phase| phase == Phase::Recovered);
    let writes =
        Condition::on_p99(&format!("writes {RECOVERY:?} after the overload"), &recovered.writes, WRITE_P99_MS_MAX);
    let events =
        Condition::on_p99(&format!("events {RECOVERY:?} after the overload"), &recovered.events, EVENT_P99_MS_MAX);
    vec![throughput, memory, leases, writes, events]
}

/// The peak lies between the usual rate and the offered one: a higher rate only works off a backlog.
fn is_sustained(rates: [f64; 3], offered: Range<f64>) -> bool {
    let peak = rates.into_iter().fold(offered.start, f64::max).min(offered.end);
    rates.iter().all(|rate| *rate >= peak * THROUGHPUT_SHARE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schedule_runs_faster_only_during_the_overload() {
        let overload = Overload { start_s: 100, seconds: 10, factor: 2 };
        let planned = [99, 100, 102, 120, 121].map(|usual| overload.hasten(Duration::from_secs(usual)).as_secs());
        assert_eq!(planned, [99, 100, 101, 110, 111]);
        assert_eq!(overload.thirds(), [100..103, 103..106, 106..110]);
    }

    #[test]
    fn throughput_may_saturate_but_not_collapse() {
        for (rates, expected) in [
            ([130.0, 125.0, 120.0], true),
            ([185.0, 215.0, 200.0], true),
            ([150.0, 140.0, 120.0], false),
            ([80.0, 80.0, 80.0], false),
        ] {
            assert_eq!(is_sustained(rates, 100.0..200.0), expected, "{rates:?}");
        }
    }
}
