//! The cost of one act beside the steady load.

use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::time::{sleep, sleep_until};

use crate::Failure;
use crate::bench::figures::{Figures, set_figure};
use crate::cluster::link::Presence;
use crate::cluster::phase::Phase;
use crate::cluster::run::Run;
use crate::cluster::store::Store;
use crate::cluster::upkeep;
use crate::cluster::watches::Watchers;
use crate::cluster::windows::WindowId;
use crate::report::{Latencies, quantile_ms};

/// CPU time counts for this long after an act, to include deferred work such as a backlog or a garbage collection.
const AFTERMATH: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Act {
    /// An apiserver restarts, and lists all pods, nodes and leases.
    List,
    /// A client reads a snapshot.
    Snapshot,
    /// A physical compaction of all writes since the fill.
    Compaction,
    /// A follower, or the only node, stops in order and starts again.
    Restart,
}

pub(super) struct ActCost {
    act: Act,
    /// The writes that were planned during the act.
    pub(super) window: WindowId,
    took: Duration,
    /// Of all servers, with the steady load and the aftermath.
    cpu_time: Duration,
}

impl Act {
    fn name(self) -> &'static str {
        match self {
            Act::List => "list",
            Act::Snapshot => "snapshot",
            Act::Compaction => "compaction",
            Act::Restart => "restart",
        }
    }

    /// The writes of a restart are those of `restart_window`: it takes one server many times as long as the other.
    pub(super) async fn measure(
        self,
        run: &Rc<Run>,
        store: &mut Store<'_>,
        watchers: &mut Watchers,
        restart_window: Duration,
    ) -> Result<ActCost, Failure> {
        let cpu_before = store.cpu_time();
        let began = Instant::now();
        let window = run.tally.borrow_mut().windows.open(began);

        let done = match self {
            Act::List => run.during(Phase::List, watchers.restart_first(run)).await,
            Act::Snapshot => run.during(Phase::Snapshot, upkeep::snapshot(run)).await.map(drop),
            Act::Compaction => {
                let revision = upkeep::delivered_up_to(run, run.revision.get());
                run.during(Phase::Compaction, upkeep::compact_physically(run, revision)).await
            }
            Act::Restart => run.during(Phase::MemberDown, restart(run, store)).await,
        };
        done.map_err(|failure| format!("the {}: {failure}", self.name()))?;
        let took = began.elapsed();
        let window_end = began + if self == Act::Restart { restart_window.max(took) } else { took };
        run.tally.borrow_mut().windows.close(window, window_end);

        sleep(AFTERMATH).await;
        let cpu_time = store.cpu_time().saturating_sub(cpu_before);
        sleep_until(window_end.into()).await;
        Ok(ActCost { act: self, window, took, cpu_time })
    }

    /// Adds the number, the p99 and the slowest of the writes during the act.
    pub(super) fn record_writes(self, figures: &mut Figures, writes: &Latencies) {
        set_figure(figures, &format!("{}_writes", self.name()), writes.len() as f64);
        if !writes.is_empty() {
            set_figure(figures, &format!("{}_p99_ms", self.name()), quantile_ms(writes, 0.99));
            set_figure(figures, &format!("{}_max_ms", self.name()), quantile_ms(writes, 1.0));
        }
    }
}

impl ActCost {
    /// Adds the act's duration and CPU time. The load alone keeps `steady_cores` busy.
    pub(super) fn record(&self, figures: &mut Figures, steady_cores: f64) {
        let name = self.act.name();
        let of_load = (self.took + AFTERMATH).mul_f64(steady_cores);

        set_figure(figures, &format!("{name}_s"), self.took.as_secs_f64());
        set_figure(figures, &format!("{name}_cpu_s"), self.cpu_time.saturating_sub(of_load).as_secs_f64());
        set_figure(figures, &format!("{name}_with_load_cpu_s"), self.cpu_time.as_secs_f64());
    }
}

async fn restart(run: &Run, store: &mut Store<'_>) -> Result<(), Failure> {
    let member = (store.leader().await? + 1) % run.members.len();
    upkeep::set_presence(run, member, Presence::Away);
    store.stop(member).await?;

    store.start_again(member).await?;
    upkeep::set_presence(run, member, Presence::BackSince(Instant::now()));
    Ok(())
}
