//! Clients that go on until they are told to stop, while the time is divided into phases.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::Failure;
use crate::report::{Latencies, latencies, record};
use crate::worker::{Done, Worker};

/// How long a client waits after an error, so that a dead server is not asked a million times a second.
const AFTER_ERROR: Duration = Duration::from_millis(10);

/// What was answered in one phase. A request counts where its answer came, so a stall counts where it ended.
pub(crate) struct Phase {
    /// From when a request was begun, or from when it was due, if requests are made at a rate.
    pub(crate) latencies: Latencies,
    /// The items that the requests transferred.
    pub(crate) items: u64,
}

/// Makes one request after the other.
pub(crate) trait Client: Send + 'static {
    /// Makes the `turn`th request of all clients together.
    fn once(&mut self, turn: u64) -> impl Future<Output = Result<Done, Failure>> + Send;
}

impl Client for Worker {
    async fn once(&mut self, turn: u64) -> Result<Done, Failure> {
        Worker::once(self, turn).await
    }
}

/// Clients at work.
pub(crate) struct Drive {
    shared: Arc<Shared>,
    tasks: JoinSet<Result<(), Failure>>,
}

struct Shared {
    /// Of all clients: a histogram for each would not fit into the processor's cache.
    phases: Mutex<Vec<Phase>>,
    phase: AtomicUsize,
    stop: AtomicBool,
    turns: AtomicU64,
    answered: AtomicU64,
    first: u64,
    rate: u64,
    epoch: Instant,
    error: Mutex<Option<String>>,
}

impl Shared {
    fn record(&self, done: Result<Done, Failure>, latency: Duration) -> Result<(), Failure> {
        let mut phases = self.phases.lock().map_err(|_| "a client panicked")?;
        let phase = phases.get_mut(self.phase.load(Ordering::SeqCst)).ok_or("there is no such phase")?;
        match done {
            Ok(done) => {
                record(&mut phase.latencies, latency);
                phase.items += done.items;
            }
            Err(failure) => {
                self.error.lock().map_err(|_| "a client panicked")?.get_or_insert_with(|| failure.to_string());
            }
        }
        Ok(())
    }
}

impl Phase {
    fn new() -> Result<Phase, Failure> {
        Ok(Phase { latencies: latencies()?, items: 0 })
    }

    /// Requests that were answered well.
    pub(crate) fn requests(&self) -> u64 {
        self.latencies.len()
    }
}

impl Drive {
    /// Sets the clients to work in phase 0 of `phases`: `rate` requests a second, or as many as they can for 0. The first request is the
    /// `first`th, which decides what it asks for.
    pub(crate) fn begin<C: Client>(clients: Vec<C>, rate: u64, first: u64, phases: usize) -> Result<Drive, Failure> {
        let shared = Arc::new(Shared {
            phases: Mutex::new((0..phases).map(|_| Phase::new()).collect::<Result<_, _>>()?),
            phase: AtomicUsize::new(0),
            stop: AtomicBool::new(false),
            turns: AtomicU64::new(0),
            answered: AtomicU64::new(0),
            first,
            rate,
            epoch: Instant::now(),
            error: Mutex::default(),
        });
        let mut tasks = JoinSet::new();
        for client in clients {
            tasks.spawn(work(client, Arc::clone(&shared)));
        }
        Ok(Drive { shared, tasks })
    }

    /// From now on answers count for this phase.
    pub(crate) fn enter(&self, phase: usize) {
        self.shared.phase.store(phase, Ordering::SeqCst);
    }

    /// Requests that were answered so far, well or not.
    pub(crate) fn answered(&self) -> u64 {
        self.shared.answered.load(Ordering::SeqCst)
    }

    /// Ends when all that was begun is answered. Gives each phase, and what the first error said.
    pub(crate) async fn end(mut self) -> Result<(Vec<Phase>, Option<String>), Failure> {
        self.shared.stop.store(true, Ordering::SeqCst);
        while let Some(ended) = self.tasks.join_next().await {
            ended??;
        }
        let shared = Arc::into_inner(self.shared).ok_or("a client still works")?;
        Ok((shared.phases.into_inner()?, shared.error.into_inner()?))
    }
}

async fn work<C: Client>(mut client: C, shared: Arc<Shared>) -> Result<(), Failure> {
    while !shared.stop.load(Ordering::Relaxed) {
        let turn = shared.turns.fetch_add(1, Ordering::Relaxed);
        let mut began = Instant::now();
        if shared.rate > 0 {
            began = shared.epoch + Duration::from_secs_f64(turn as f64 / shared.rate as f64);
            tokio::time::sleep_until(began.into()).await;
        }
        let done = client.once(shared.first + turn).await;
        let failed = done.is_err();
        shared.record(done, began.elapsed())?;
        if failed {
            tokio::time::sleep(AFTER_ERROR).await;
        }
        shared.answered.fetch_add(1, Ordering::Relaxed);
    }
    Ok(())
}
