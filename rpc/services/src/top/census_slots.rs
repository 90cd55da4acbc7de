//! Decides when sizes are counted, and shares each count among the callers who ask for the same.
//!
//! A count reads the index of all keys of its scope. So it runs only while somebody asks, in short steps with pauses,
//! and it is repeated the less often the longer it takes.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use storage::{Key, KeyRange, Revision};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;

use super::census::Census;
use super::scope::TopScope;
use super::viewer::Viewer;
use crate::context::Context;

/// The counts that are kept for root, and those for all other users together.
const SLOTS_MAX: usize = 4;
/// The pause behind a step, as a multiple of the step: all counts together take at most 25 % of one core.
const PAUSE_PER_STEP: u32 = 3;
/// The rest behind a count, as a multiple of its steps: a table that stays open takes 2 % of one core.
const REST_PER_COUNT: u32 = 49;
/// A count of so few versions rests for at most `SHORT_REST`, even if a busy machine made it slow.
const FEW_VERSIONS: u64 = 50_000;
const SHORT_REST: Duration = Duration::from_secs(1);
const REST_AFTER_FAILURE: Duration = Duration::from_secs(10);
/// A call that starts a count waits this long for it.
const CALL_TIMEOUT: Duration = Duration::from_millis(250);
/// A count stops if nobody has asked for it for so long.
const ABANDONED_AFTER: Duration = Duration::from_secs(30);

/// The counts take turns, step by step.
static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// The kept counts.
#[derive(Debug, Default)]
pub(super) struct CensusSlots(Mutex<Vec<Arc<CensusSlot>>>);

/// What a caller learns about the sizes.
#[derive(Clone, Debug, Default)]
pub(super) struct CensusState {
    /// The last count that has ended.
    pub(super) last: Option<Arc<Census>>,
    pub(super) is_counting: bool,
    /// Empty unless the latest count has failed.
    pub(super) failure: String,
}

#[derive(Debug)]
struct CensusSlot {
    scope: TopScope,
    viewer: Viewer,
    state: watch::Sender<CensusState>,
    schedule: Mutex<Schedule>,
}

#[derive(Debug)]
struct Schedule {
    asked: Instant,
    rests_until: Instant,
    /// The store as the last count found it.
    counted: Option<StoreStamp>,
}

/// It changes whenever a size may have changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct StoreStamp {
    revision: Revision,
    old_bytes: u64,
}

impl StoreStamp {
    fn now(context: &Context) -> StoreStamp {
        let history = context.keyspace.history();
        StoreStamp { revision: history.current(), old_bytes: history.bytes().0 }
    }
}

impl CensusSlots {
    /// The latest sizes. Starts a count if one is due.
    pub(super) async fn ask(&self, context: &Arc<Context>, scope: &TopScope, viewer: &Viewer) -> CensusState {
        let Some(slot) = self.slot(scope, viewer) else {
            let failure = "the server is counting for too many other tables; try again later".to_owned();
            return CensusState { failure, ..CensusState::default() };
        };
        let mut state = slot.state.subscribe();
        let stamp = StoreStamp::now(context);
        if slot.begin_if_due(stamp) {
            tokio::spawn(slot.run(Arc::clone(context), stamp));
            drop(timeout(CALL_TIMEOUT, state.wait_for(|state| !state.is_counting)).await);
        }
        state.borrow().clone()
    }

    /// Finds or makes the slot. `None` if all slots are counting.
    fn slot(&self, scope: &TopScope, viewer: &Viewer) -> Option<Arc<CensusSlot>> {
        let mut slots = self.0.lock();
        if let Some(slot) = slots.iter().find(|slot| slot.scope == *scope && slot.viewer == *viewer) {
            return Some(Arc::clone(slot));
        }
        let rivals = slots.iter().enumerate().filter(|(_, slot)| slot.viewer.is_limited() == viewer.is_limited());
        if rivals.clone().count() >= SLOTS_MAX {
            let resting = rivals.filter(|(_, slot)| !slot.state.borrow().is_counting);
            let (oldest, _) = resting.min_by_key(|(_, slot)| slot.schedule.lock().asked)?;
            slots.swap_remove(oldest);
        }
        let now = Instant::now();
        slots.push(Arc::new(CensusSlot {
            scope: scope.clone(),
            viewer: viewer.clone(),
            state: watch::Sender::default(),
            schedule: Mutex::new(Schedule { asked: now, rests_until: now, counted: None }),
        }));
        slots.last().cloned()
    }
}

impl CensusSlot {
    /// Notes a call. True if the caller must run a count.
    fn begin_if_due(&self, stamp: StoreStamp) -> bool {
        let mut schedule = self.schedule.lock();
        schedule.asked = Instant::now();
        let is_due = schedule.asked >= schedule.rests_until && schedule.counted != Some(stamp);
        is_due && self.state.send_if_modified(|state| !std::mem::replace(&mut state.is_counting, true))
    }

    async fn run(self: Arc<Self>, context: Arc<Context>, stamp: StoreStamp) {
        let outcome = tokio::select! {
            outcome = self.count(&context, stamp.revision) => outcome,
            () = context.stopping() => Ok(None),
        };
        let mut schedule = self.schedule.lock();
        self.state.send_modify(|state| {
            state.is_counting = false;
            match outcome {
                Ok(None) => {}
                Ok(Some((census, work))) => {
                    schedule.rests_until = Instant::now() + rest_after(work, census.versions);
                    schedule.counted = Some(stamp);
                    state.last = Some(Arc::new(census));
                    state.failure.clear();
                }
                Err(failure) => {
                    schedule.rests_until = Instant::now() + REST_AFTER_FAILURE;
                    state.failure = failure.message().to_owned();
                }
            }
        });
    }

    /// The count and the time of its steps; `None` if it was abandoned.
    async fn count(
        self: &Arc<Self>,
        context: &Arc<Context>,
        revision: Revision,
    ) -> Result<Option<(Census, Duration)>, Status> {
        let mut census = Census::new(revision);
        let mut work = Duration::ZERO;
        let mut left = Some(self.scope.range());
        while let Some(range) = left {
            if self.schedule.lock().asked.elapsed() > ABANDONED_AFTER {
                return Ok(None);
            }
            let _turn = TURN.lock().await;
            let slot = Arc::clone(self);
            let step = move |context: &Context, _: &_| {
                let begun = Instant::now();
                let sizes = context.keyspace.server().key_sizes(&range)?;
                census.add(&slot.scope, &slot.viewer, sizes.keys);
                let left = sizes.next.map(Key::new).transpose()?.map(|start| KeyRange { start, ..range });
                Ok((census, left, begun.elapsed()))
            };
            let took;
            (census, left, took) = context.read_blocking(step).await?;
            work += took;
            sleep(took * PAUSE_PER_STEP).await;
        }
        Ok(Some((census, work)))
    }
}

fn rest_after(work: Duration, versions: u64) -> Duration {
    let rest = work * REST_PER_COUNT;
    if versions <= FEW_VERSIONS { rest.min(SHORT_REST) } else { rest }
}
