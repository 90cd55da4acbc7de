//! The state that the tasks of one run share, and the way in which they call the store.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use prost::Message;
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, sleep_until, timeout};

use crate::Failure;
use crate::cluster::ledger::Ledger;
use crate::cluster::link::{Link, Member};
use crate::cluster::objects::{ByResource, Objects, Resource, in_turn};
use crate::cluster::overload::Overload;
use crate::cluster::phase::Phase;
use crate::cluster::plan::{ApiserverOptions, Plan};
use crate::cluster::tally::Tally;
use crate::cluster::timeline::Timeline;
use crate::cluster::watch_cache::CacheWaiters;
use crate::cluster::writes::EventLease;
use crate::connection::{Connection, code_of};
use crate::samples::{START_S, Sample};

/// A request that has no answer after this time ends the run.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The same for a call that walks the whole store.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(600);
/// The pause after a failed attempt doubles from the first to the last.
const FIRST_PAUSE: Duration = Duration::from_millis(20);
pub(super) const LAST_PAUSE: Duration = Duration::from_millis(320);

pub(super) struct Run {
    pub(super) plan: Plan,
    pub(super) options: ApiserverOptions,
    pub(super) members: Rc<[Member]>,
    pub(super) apiservers: Vec<Apiserver>,
    pub(super) objects: Rc<ByResource<Objects>>,
    pub(super) event: Sample,
    /// The number of the first event that the schedule creates.
    pub(super) first_event: u64,
    pub(super) event_lease: Mutex<Option<EventLease>>,
    /// The newest revision that a write was acknowledged with.
    pub(super) revision: Cell<i64>,
    pub(super) tally: RefCell<Tally>,
    /// Set just before the overload begins.
    pub(super) overload: Cell<Option<Overload>>,
    began: Cell<Instant>,
    is_over: watch::Sender<bool>,
}

pub(super) struct Apiserver {
    pub(super) links: ByResource<Link>,
    pub(super) event_link: Link,
    pub(super) ledgers: ByResource<RefCell<Ledger>>,
    pub(super) waiters: ByResource<CacheWaiters>,
    /// While it restarts, the next apiserver takes its requests.
    pub(super) is_restarting: Cell<bool>,
}

/// The answer to a request.
pub(super) struct Answer<T> {
    pub(super) reply: T,
    /// An earlier attempt has failed, and may have taken effect.
    pub(super) is_repeated: bool,
}

impl Run {
    pub(super) fn new(plan: Plan, options: ApiserverOptions, members: Rc<[Member]>) -> Run {
        let apiserver = |number| Apiserver {
            links: ByResource::new(|_| Link::new(&members, number)),
            event_link: Link::new(&members, number),
            ledgers: ByResource::new(|_| RefCell::default()),
            waiters: ByResource::new(|_| CacheWaiters::default()),
            is_restarting: Cell::new(false),
        };
        let stored = |sample: Sample| if options.random_values { sample.with_random_values() } else { sample };
        let objects = |resource| match resource {
            Resource::Pods => Objects::new(resource, stored(Sample::pod(plan.pod_bytes)), plan.pods),
            Resource::Nodes => Objects::new(resource, stored(Sample::node()), plan.nodes),
            Resource::Leases => Objects::new(resource, stored(Sample::lease()), plan.leases),
        };
        Run {
            plan,
            options,
            apiservers: (0..plan.apiservers as u64).map(apiserver).collect(),
            members,
            objects: Rc::new(ByResource::new(objects)),
            event: stored(Sample::event()),
            first_event: plan.events,
            event_lease: Mutex::new(None),
            revision: Cell::new(0),
            tally: RefCell::new(Tally::new()),
            overload: Cell::new(None),
            began: Cell::new(Instant::now()),
            is_over: watch::Sender::new(false),
        }
    }

    /// A run on the objects that this one has left, with new connections and counts.
    pub(super) fn successor(&self, plan: Plan) -> Run {
        Run {
            objects: Rc::clone(&self.objects),
            first_event: self.first_event + self.tally.borrow().sum(|_| true).writes.len(),
            revision: self.revision.clone(),
            ..Run::new(plan, self.options, Rc::clone(&self.members))
        }
    }

    /// Starts the clock of the schedule.
    pub(super) fn begin(&self) {
        self.began.set(Instant::now());
        self.tally.borrow_mut().timeline = Timeline::new(self.began());
    }

    pub(super) fn began(&self) -> Instant {
        self.began.get()
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.began().elapsed()
    }

    /// The time for the objects, in seconds since 1970.
    pub(super) fn now_s(&self) -> u64 {
        START_S + self.elapsed().as_secs()
    }

    /// Ends the schedule.
    pub(super) fn end(&self) {
        self.is_over.send_replace(true);
    }

    /// Waits until a time of the run. False if the run ends before.
    pub(super) async fn reaches(&self, time: Duration) -> bool {
        let mut is_over = self.is_over.subscribe();
        tokio::select! {
            biased;
            _ = is_over.wait_for(|is_over| *is_over) => false,
            () = sleep_until((self.began() + time).into()) => true,
        }
    }

    /// Counts the requests that are planned during `work` for a phase.
    pub(super) async fn during<T>(&self, phase: Phase, work: impl Future<Output = T>) -> T {
        self.tally.borrow_mut().phases.enter(phase, Instant::now());
        let result = work.await;
        self.tally.borrow_mut().phases.leave(phase, Instant::now());
        result
    }

    /// Prints a line of progress.
    pub(super) fn say(&self, text: &str) {
        println!("  minute {:>4.1}: {text}", self.elapsed().div_duration_f64(self.plan.minute));
    }

    /// The apiserver that takes a turn's request.
    pub(super) fn apiserver(&self, turn: u64) -> &Apiserver {
        let own = in_turn(&self.apiservers, turn);
        if own.is_restarting.get() { in_turn(&self.apiservers, turn + 1) } else { own }
    }

    /// Makes a call until it is answered. Errors: no answer within `TIMEOUT`.
    pub(super) async fn call<R: Message + Default>(
        &self,
        link: &Link,
        path: &'static str,
        request: &impl Message,
    ) -> Result<Answer<R>, Failure> {
        self.insist(link, path, async |connection| connection.call(path, request).await).await
    }

    /// Repeats `work` until it succeeds, and counts its failures. Errors: no success within `TIMEOUT`.
    pub(super) async fn insist<T>(
        &self,
        link: &Link,
        what: &str,
        work: impl AsyncFn(&mut Connection) -> Result<T, Failure>,
    ) -> Result<Answer<T>, Failure> {
        self.insist_for(TIMEOUT, link, what, work).await
    }

    /// The same with another time limit.
    pub(super) async fn insist_for<T>(
        &self,
        time_limit: Duration,
        link: &Link,
        what: &str,
        work: impl AsyncFn(&mut Connection) -> Result<T, Failure>,
    ) -> Result<Answer<T>, Failure> {
        let attempts = async {
            let mut pause = FIRST_PAUSE;
            loop {
                if let Some(reply) = self.attempt(link, what, &work).await {
                    return Answer { reply, is_repeated: pause > FIRST_PAUSE };
                }
                sleep(pause).await;
                pause = (pause * 2).min(LAST_PAUSE);
            }
        };
        Ok(timeout(time_limit, attempts)
            .await
            .map_err(|_| format!("{what} has not succeeded within {time_limit:?}"))?)
    }

    /// Tries `work` once. A failure is counted, and moves the link to the next member, unless the overload explains it.
    pub(super) async fn attempt<T>(
        &self,
        link: &Link,
        what: &str,
        work: &impl AsyncFn(&mut Connection) -> Result<T, Failure>,
    ) -> Option<T> {
        let (route, connection) = link.connect().await;
        let result = match connection {
            Ok(mut connection) => work(&mut connection).await,
            Err(failure) => Err(failure),
        };
        let failure = match result {
            Ok(reply) => return Some(reply),
            Err(failure) => failure,
        };
        if self.tally.borrow_mut().accept_refusal(code_of(&failure), Instant::now()) {
            return None;
        }

        let describe = || format!("{what} at {}: {failure}", link.member(route).endpoint);
        self.tally.borrow_mut().record_failure(link.was_cut(route), Instant::now(), describe);
        link.leave(route);
        None
    }
}
