//! Begins each request at its planned time, however long the earlier ones take. A client that waits would hide stalls.

use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::Failure;
use crate::cluster::objects::Resource;
use crate::cluster::overload::OPEN_PER_APISERVER;
use crate::cluster::plan::{Plan, WRITES_PER_POD};
use crate::cluster::run::Run;
use crate::cluster::{reads, writes};
use crate::gaps::random_gap;

/// The time between two writes that replace one pod.
const POD_STEP: Duration = Duration::from_secs(1);
/// From this time on, the load has its full rate.
pub(super) const RAMP_UP: Duration = POD_STEP.saturating_mul(WRITES_PER_POD - 1);
/// The keys of each resource are listed this often, in seconds.
const KEY_LIST_PERIOD_S: f64 = 60.0;
/// With more open requests the run ends, before the load generator runs out of memory.
const OPEN_MAX: usize = 200_000;

/// How the requests of one kind follow each other.
#[derive(Clone, Copy, Debug)]
pub(super) enum Arrivals {
    Even,
    /// With exponential gaps, as from independent clients. Lists of keys stay periodic, and end before the measured acts.
    Random {
        key_lists_until: Duration,
    },
}

#[derive(Clone, Copy, Debug)]
enum Action {
    Write(Resource),
    Event,
    Get,
    ReadRevision,
    /// `None` stands for the events.
    ListKeys(Option<Resource>),
}

impl Action {
    /// Where the action's random gaps begin. The writes of a pod share theirs, and so stay `POD_STEP` apart.
    fn first_draw(self) -> u64 {
        let series = match self {
            Action::Write(Resource::Pods) => 1,
            Action::Write(Resource::Nodes) => 2,
            Action::Write(Resource::Leases) => 3,
            Action::Event => 4,
            Action::Get => 5,
            Action::ReadRevision => 6,
            Action::ListKeys(_) => 7,
        };
        series << 48
    }
}

/// One kind of request at a steady rate.
struct Beat {
    action: Action,
    per_second: f64,
    /// The time of the next request, without an overload.
    due: Duration,
    /// The requests that have begun.
    turn: u64,
}

impl Beat {
    fn all(plan: &Plan) -> Vec<Beat> {
        let beat = |action, per_second, due| Beat { action, per_second, due, turn: 0 };
        let mut beats = vec![
            beat(Action::Write(Resource::Leases), plan.lease_rate, Duration::ZERO),
            beat(Action::Write(Resource::Nodes), plan.node_rate, Duration::ZERO),
            beat(Action::Event, plan.event_rate, Duration::ZERO),
            beat(Action::Get, plan.get_rate(), Duration::ZERO),
            beat(Action::ReadRevision, plan.revision_read_rate, Duration::ZERO),
        ];
        for step in 0..WRITES_PER_POD {
            beats.push(beat(Action::Write(Resource::Pods), plan.replacement_rate, POD_STEP * step));
        }
        for (quarter, resource) in (1..).zip(Resource::ALL.map(Some).into_iter().chain([None])) {
            beats.push(beat(Action::ListKeys(resource), 1.0 / KEY_LIST_PERIOD_S, plan.minute / 4 * quarter));
        }
        beats
    }

    /// The planned time of the next request, from the start of the run.
    fn next(&self, run: &Run) -> Duration {
        run.overload.get().map_or(self.due, |overload| overload.hasten(self.due))
    }

    fn advance(&mut self, arrivals: Arrivals) {
        let mean = Duration::from_secs_f64(1.0 / self.per_second);
        self.due += match (arrivals, self.action) {
            (Arrivals::Even, _) | (_, Action::ListKeys(_)) => mean,
            (Arrivals::Random { .. }, action) => random_gap(action.first_draw() + self.turn, mean),
        };
        self.turn += 1;
    }

    fn has_ended(&self, arrivals: Arrivals) -> bool {
        match (arrivals, self.action) {
            (Arrivals::Random { key_lists_until }, Action::ListKeys(_)) => self.due >= key_lists_until,
            _ => false,
        }
    }
}

/// Begins requests until the run is over, and waits for their answers. Errors: the first wrong or missing answer.
pub(super) async fn keep(run: &Rc<Run>, arrivals: Arrivals) -> Result<(), Failure> {
    let mut beats = Beat::all(&run.plan);
    let mut open: JoinSet<Result<(), Failure>> = JoinSet::new();
    while run.reaches(beats.iter().map(|beat| beat.next(run)).min().unwrap_or_default()).await {
        while let Some(ended) = open.try_join_next() {
            ended??;
        }

        beats.retain(|beat| !beat.has_ended(arrivals));
        let now = run.elapsed();
        // Decided once for all kinds of request, so that dropping keeps their mix.
        let is_full = open.len() >= OPEN_PER_APISERVER * run.plan.apiservers;
        let dropped = run.overload.get().filter(|_| is_full).map(|overload| overload.start()..overload.end());
        for beat in &mut beats {
            while beat.next(run) <= now && open.len() <= OPEN_MAX {
                let planned = beat.next(run);
                if dropped.as_ref().is_some_and(|dropped| dropped.contains(&planned)) {
                    run.tally.borrow_mut().dropped += 1;
                } else {
                    open.spawn_local(request(Rc::clone(run), beat.action, beat.turn, run.began() + planned));
                }
                beat.advance(arrivals);
            }
        }
        if open.len() > OPEN_MAX {
            return Err(format!("more than {OPEN_MAX} requests wait for their answers; lower --scale-rate").into());
        }
    }
    open.join_all().await.into_iter().collect()
}

async fn request(run: Rc<Run>, action: Action, turn: u64, planned: Instant) -> Result<(), Failure> {
    run.tally.borrow_mut().record_lateness(planned, planned.elapsed());
    match action {
        Action::Write(resource) => writes::object(&run, resource, turn, planned).await,
        Action::Event => writes::event(&run, turn, planned).await,
        Action::Get => reads::object(&run, turn, planned).await,
        Action::ReadRevision => reads::revision(&run, turn, planned).await,
        Action::ListKeys(resource) => reads::keys(&run, resource, turn, planned).await,
    }
}
