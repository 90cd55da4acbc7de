//! The watches of the apiservers: one for each resource, with notices of progress.

use std::cell::RefCell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::{Duration, Instant};

use prost::Message;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::Failure;
use crate::cluster::ledger::Ledger;
use crate::cluster::link::Link;
use crate::cluster::objects::{Resource, in_turn};
use crate::cluster::plan::KubernetesRelease;
use crate::cluster::reads;
use crate::cluster::run::{LAST_PAUSE, Run, TIMEOUT};
use crate::cluster::watch_cache::CacheWaiters;
use crate::connection::{Connection, Replies, Requests};
use crate::pb::etcdserverpb as pb;
use crate::pb::etcdserverpb::watch_request::RequestUnion;
use crate::worker::WATCH;

/// An apiserver 1.34 has 56 watches. Those of the other resources get no events here, but the store must pass them by.
const QUIET_WATCHES: usize = 53;
/// While a get waits for its cache, an apiserver asks for progress this often.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// The pause between two checks whether all events have arrived.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A `WatchResponse` without keys and values: to copy them would take as much CPU time as the server needs.
#[derive(Message)]
struct WatchReply {
    #[prost(message, optional, tag = "1")]
    header: Option<pb::ResponseHeader>,
    #[prost(bool, tag = "3")]
    created: bool,
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(string, tag = "6")]
    cancel_reason: String,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

#[derive(Message)]
struct Event {
    #[prost(message, optional, tag = "2")]
    kv: Option<Numbers>,
    #[prost(message, optional, tag = "3")]
    prev_kv: Option<Numbers>,
}

#[derive(Message)]
struct Numbers {
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(int64, tag = "4")]
    version: i64,
}

/// The tasks that watch, by apiserver. They end when this is dropped.
pub(super) struct Watchers(Vec<JoinSet<()>>);

impl Watchers {
    /// All apiservers watch from the newest revision.
    pub(super) fn begin(run: &Rc<Run>) -> Watchers {
        for apiserver in &run.apiservers {
            for resource in Resource::ALL {
                apiserver.ledgers.of(resource).borrow_mut().delivered = run.revision.get();
            }
        }
        let of_apiserver = |number| {
            let mut tasks = quiet_watches(run, number);
            for resource in Resource::ALL {
                tasks.spawn_local(follow(Rc::clone(run), number, resource));
            }
            tasks
        };
        Watchers((0..run.apiservers.len() as u64).map(of_apiserver).collect())
    }

    /// The first apiserver loses its connections, lists all resources at once, and watches each from its list on.
    pub(super) async fn restart_first(&mut self, run: &Rc<Run>) -> Result<(), Failure> {
        let (apiserver, tasks) = run.apiservers.first().zip(self.0.first_mut()).ok_or("there is no apiserver")?;
        apiserver.is_restarting.set(true);
        tasks.shutdown().await;
        apiserver.event_link.close();
        *tasks = quiet_watches(run, 0);
        let tasks = RefCell::new(tasks);
        let fill_cache = async |resource| {
            let link = apiserver.links.of(resource);
            link.close();
            let revision = reads::all_objects(run, link, &run.objects.of(resource).sample).await?;
            apiserver.ledgers.of(resource).borrow_mut().resume_after(revision, Instant::now());
            tasks.borrow_mut().spawn_local(follow(Rc::clone(run), 0, resource));
            Ok::<(), Failure>(())
        };
        tokio::try_join!(fill_cache(Resource::Pods), fill_cache(Resource::Nodes), fill_cache(Resource::Leases))?;
        apiserver.is_restarting.set(false);
        Ok(())
    }
}

/// The ledgers of all watches.
pub(super) fn ledgers(run: &Run) -> impl Iterator<Item = &RefCell<Ledger>> {
    run.apiservers.iter().flat_map(|apiserver| Resource::ALL.map(|resource| apiserver.ledgers.of(resource)))
}

/// Waits until all watches are created, so that their handshakes delay no write. Errors: not within `TIMEOUT`.
pub(super) async fn await_creation(run: &Run) -> Result<(), Failure> {
    let began = Instant::now();
    while run.tally.borrow().watches_created < run.apiservers.len() * (Resource::ALL.len() + QUIET_WATCHES) {
        if began.elapsed() > TIMEOUT {
            let cause = run.tally.borrow().first_error.clone().unwrap_or_else(|| "no answer".to_owned());
            return Err(format!("the watches are not created after {TIMEOUT:?}: {cause}").into());
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until all watches have reached the last write, `TIMEOUT` at most. The ledgers then tell what is missing.
pub(super) async fn await_events(run: &Run) {
    let began = Instant::now();
    while began.elapsed() < TIMEOUT && ledgers(run).any(|ledger| ledger.borrow().is_behind()) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Watches one resource for ever. After a failure it goes on behind the last delivered revision.
async fn follow(run: Rc<Run>, number: u64, resource: Resource) {
    let apiserver = in_turn(&run.apiservers, number);
    let ledger = apiserver.ledgers.of(resource);
    let waiters = apiserver.waiters.of(resource);
    let sample = &run.objects.of(resource).sample;
    let watch = async |connection: &mut Connection| {
        let request = create(&run, sample.prefix.into(), sample.end(), ledger.borrow().delivered + 1);
        let (requests, replies) = connection.converse(WATCH, &request).await?;
        tokio::select! {
            ended = take_events(&run, ledger, waiters, replies) => ended,
            ended = ask_for_progress(&run, waiters, requests) => ended,
        }
    };
    loop {
        run.attempt(apiserver.links.of(resource), "a watch", &watch).await;
        sleep(LAST_PAUSE).await;
    }
}

async fn take_events(
    run: &Run,
    ledger: &RefCell<Ledger>,
    waiters: &CacheWaiters,
    mut replies: Replies,
) -> Result<Infallible, Failure> {
    loop {
        let (reply, bytes) = next_reply(run, &mut replies).await?;
        let arrived = Instant::now();
        let mut ledger = ledger.borrow_mut();
        let mut tally = run.tally.borrow_mut();
        tally.watch_bytes += bytes as u64;
        if reply.events.is_empty() && !reply.created {
            ledger.delivered = ledger.delivered.max(reply.header.map_or(0, |header| header.revision));
        }
        for Event { kv, prev_kv } in reply.events {
            let Numbers { mod_revision, version } = kv.unwrap_or_default();
            if prev_kv.is_some() != (asks_for_prev_kv(run) && version != 1) {
                tally.record_wrong_event(|| format!("the event of revision {mod_revision} has a wrong prev_kv"));
            }
            match ledger.receive(mod_revision, arrived) {
                Ok(Some(latency)) => tally.record_event(arrived - latency, latency),
                Ok(None) => {}
                Err(failure) => tally.record_wrong_event(|| failure.to_string()),
            }
        }
        waiters.wake();
    }
}

fn asks_for_prev_kv(run: &Run) -> bool {
    run.options.kubernetes == KubernetesRelease::V1_34
}

async fn ask_for_progress(run: &Run, waiters: &CacheWaiters, mut requests: Requests) -> Result<Infallible, Failure> {
    let request = pb::WatchRequest { request_union: Some(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})) };
    loop {
        match run.options.kubernetes {
            KubernetesRelease::V1_34 => {
                requests.send(&request)?;
                sleep(Duration::from_secs_f64(Resource::ALL.len() as f64 / run.plan.progress_rate)).await;
            }
            KubernetesRelease::V1_38 => {
                if !waiters.is_empty() {
                    requests.send(&request)?;
                }
                sleep(PROGRESS_INTERVAL).await;
            }
        }
    }
}

/// Watches of resources that nobody writes, each on a connection of its own.
fn quiet_watches(run: &Rc<Run>, apiserver: u64) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for number in 0..QUIET_WATCHES {
        tasks.spawn_local(watch_quietly(Rc::clone(run), apiserver, format!("/registry/quiet-{number}")));
    }
    tasks
}

async fn watch_quietly(run: Rc<Run>, apiserver: u64, directory: String) {
    let link = Link::new(&run.members, apiserver);
    let request = create(&run, format!("{directory}/").into(), format!("{directory}0").into(), 0);
    let watch = async |connection: &mut Connection| {
        let (_requests, mut replies) = connection.converse(WATCH, &request).await?;
        while next_reply(&run, &mut replies).await?.0.events.is_empty() {}
        Err::<Infallible, Failure>(format!("{directory} has an event").into())
    };
    loop {
        run.attempt(&link, "a quiet watch", &watch).await;
        sleep(LAST_PAUSE).await;
    }
}

fn create(run: &Run, key: Vec<u8>, range_end: Vec<u8>, start_revision: i64) -> pb::WatchRequest {
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        start_revision,
        prev_kv: asks_for_prev_kv(run),
        progress_notify: true,
        ..Default::default()
    };
    pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

/// The next reply and its length. Errors: the watch has ended.
async fn next_reply(run: &Run, replies: &mut Replies) -> Result<(WatchReply, usize), Failure> {
    let (reply, bytes) = replies.message::<WatchReply>().await?;
    if reply.canceled {
        return Err(format!("the store has cancelled it: {:?}", reply.cancel_reason).into());
    }
    run.tally.borrow_mut().watches_created += usize::from(reply.created);
    Ok((reply, bytes))
}
