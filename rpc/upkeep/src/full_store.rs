//! Finds out what fills a store that stays full, for the log, refused writes, `top` and the web UI.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use rpc_net::threads::until_aligned_tick;
use rpc_state::metrics::{FullCause, FullStore, Metrics};
use storage::upkeep::{EarlyCompaction, RefusedPuts};
use storage::{AlarmKind, Error, Key, KeyRange, Keyspace, Revision, SpaceUse};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};

use crate::largest_prefix::PrefixWalk;

const INTERVAL: Duration = Duration::from_secs(1);
/// A store that is full at fewer checks in a row may still free space by itself, unless it refuses puts.
const CHECKS_MIN: u32 = 10;
/// The keys are counted again after this time.
const RECOUNT_AFTER: Duration = Duration::from_secs(60);
/// After deletions they are counted sooner, but only after a rest of this many times the last count's duration.
const REST_PER_COUNT: u32 = 10;
/// A store is nearly full from this share of its limit on. Kept history does not count, because it yields.
const FULL_PERCENT: u64 = 90;
/// Revisions are the cause if a compaction would free this share of the limit.
const REVISIONS_SHARE: u64 = 8;
/// Otherwise other programs' files are, if they take this share of the volume.
const OTHERS_SHARE: u64 = 3;

/// Keeps `SpaceMetrics::full_store` up to date until `stop` turns true.
pub async fn run(keyspace: Keyspace, early: EarlyCompaction, metrics: Arc<Metrics>, mut stop: watch::Receiver<bool>) {
    tokio::select! {
        () = follow(&keyspace, early, &metrics) => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

/// Checks the store once a second, and at once if a refused write asks for its cause.
async fn follow(keyspace: &Keyspace, early: EarlyCompaction, metrics: &Metrics) {
    let mut questions = metrics.space.questions();
    let mut answered = 0;
    let mut fullness = Fullness::default();
    loop {
        drop(timeout(until_aligned_tick(INTERVAL), questions.changed()).await);
        let question = *questions.borrow_and_update();
        fullness.check(keyspace, early, metrics, question > answered).await;
        answered = question;
        metrics.space.answer(question);
    }
}

/// What is known since the store last had space.
#[derive(Default)]
struct Fullness {
    checks: u32,
    /// The time of the last count, and the compacted revision that it saw.
    counted: Option<(Instant, Revision)>,
    /// The revision at which the last count began, and the time that it took.
    effort: Option<(Revision, Duration)>,
    has_logged_refusal: bool,
}

impl Fullness {
    /// `is_asked` means that a write was refused here. Another member's alarm may have done that, which `refused` omits.
    async fn check(&mut self, keyspace: &Keyspace, early: EarlyCompaction, metrics: &Metrics, is_asked: bool) {
        let space = keyspace.maintenance().space_use();
        let refused = keyspace.maintenance().take_refused_puts();
        if refused.is_none() && !is_nearly_full(&space) {
            *self = Fullness::default();
            return metrics.space.set_full_store(None);
        }

        self.checks = self.checks.saturating_add(1);
        let compacted = keyspace.status().compacted;
        let refuses = refused.is_some() || is_asked;
        let is_first_refusal = refuses && !self.has_logged_refusal;
        let is_lasting = refuses || self.checks >= CHECKS_MIN;
        let is_old = self.counted.is_some_and(|(at, _)| at.elapsed() >= RECOUNT_AFTER);
        let has_compacted = self.counted.is_none_or(|(_, seen)| seen != compacted);
        let known = metrics.space.full_store().map(|known| known.cause);
        let is_outdated = self.counted.is_none()
            || is_old
            || (refuses && has_compacted)
            || (known == Some(FullCause::Compacted) && !is_freeing(keyspace, refused));
        let has_deletions = matches!(known, Some(FullCause::LiveData(_))) && self.has_deletions(keyspace);
        let is_due = is_lasting && (is_first_refusal || is_outdated);
        if !is_due && !has_deletions {
            return;
        }

        let begun = Instant::now();
        let revision = keyspace.revision();

        // Just after a compaction, nothing counts as an old revision, but the space is not yet free. Only the first count
        // allows for that, so that a sweep which does not end cannot hide the cause.
        let was_busy = known == Some(FullCause::Revisions) || is_freeing(keyspace, refused);
        let cause = match find_cause(keyspace, &space, refused).await {
            Ok(FullCause::LiveData(_)) if has_compacted && (was_busy || is_freeing(keyspace, refused)) => {
                Ok(FullCause::Compacted)
            }
            other => other,
        };
        let compacts_early = run_paced(keyspace, move |keyspace| early.applies_to(keyspace)).await == Ok(true);
        match cause {
            // The server frees those by itself.
            Ok(FullCause::Revisions) if !refuses && compacts_early => metrics.space.set_full_store(None),
            Ok(cause) => {
                let is_replica = keyspace.server().is_replica();
                let full_store =
                    FullStore { by_volume: space.limit.by_volume, cause, compacted, compacts_early, is_replica };
                if is_first_refusal || has_other_subject(&full_store, metrics) {
                    log(&full_store, refused);
                }
                metrics.space.set_full_store(Some(full_store));
            }
            Err(error) => debug!(%error, "the keys of the full store could not be counted"),
        }
        self.counted = Some((Instant::now(), compacted));
        self.effort = Some((revision, begun.elapsed()));
        // A count for deletions alone does not make the next refusal a first one, unless that lacks a cause.
        let stays_logged = !is_due && self.has_logged_refusal && metrics.space.full_store().is_some();
        self.has_logged_refusal = refuses || stays_logged;
    }

    /// True if keys may have been deleted since the last count. Under NOSPACE, little else makes a revision.
    fn has_deletions(&self, keyspace: &Keyspace) -> bool {
        let Some(((ended, _), (revision, took))) = self.counted.zip(self.effort) else { return false };
        keyspace.revision() != revision
            && ended.elapsed() >= took * REST_PER_COUNT
            && keyspace.status().alarms.iter().any(|alarm| alarm.kind == AlarmKind::NoSpace)
    }
}

fn is_nearly_full(space: &SpaceUse) -> bool {
    space.used_bytes.saturating_sub(space.history_bytes) > space.limit.bytes / 100 * FULL_PERCENT
}

/// True while a compaction has yet to take effect: the sweep lags, or kept history has the space that puts wait for.
fn is_freeing(keyspace: &Keyspace, refused: Option<RefusedPuts>) -> bool {
    let status = keyspace.status();
    let space = keyspace.maintenance().space_use();
    let is_in_the_way =
        |refused: RefusedPuts| space.history_bytes >= refused.excess_bytes.max(space.limit.bytes / REVISIONS_SHARE);
    status.swept < status.compacted || refused.is_some_and(is_in_the_way)
}

fn has_other_subject(full_store: &FullStore, metrics: &Metrics) -> bool {
    metrics.space.full_store().is_none_or(|before| match (&before.cause, &full_store.cause) {
        (FullCause::LiveData(before), FullCause::LiveData(now)) => before.prefix != now.prefix,
        (before, now) => discriminant(before) != discriminant(now),
    })
}

fn log(full_store: &FullStore, refused: Option<RefusedPuts>) {
    let free_bytes = refused.map(|refused| refused.free_bytes);
    let needed_bytes = refused.map(|refused| refused.needed_bytes);
    warn!(free_bytes, needed_bytes, "the store is full or nearly so: {}", full_store.advice(true));
}

async fn find_cause(keyspace: &Keyspace, space: &SpaceUse, refused: Option<RefusedPuts>) -> Result<FullCause, Error> {
    // Only flushed revisions are counted. A full disk takes none, and the count goes without them.
    drop(run_paced(keyspace, Keyspace::flush).await);
    let status = keyspace.status();
    let excess = refused.map_or(0, |refused| refused.excess_bytes);
    if revisions_take(keyspace, status.compacted, excess.max(space.limit.bytes / REVISIONS_SHARE)).await? {
        return Ok(FullCause::Revisions);
    }

    let (foreign, total) = keyspace.maintenance().foreign_bytes();
    if space.limit.by_volume && foreign > total / OTHERS_SHARE {
        return Ok(FullCause::OtherFiles(foreign, total));
    }

    let mut walk = PrefixWalk::default();
    let mut rest = Some(KeyRange::all());
    while let Some(range) = rest.take() {
        let sizes = run_paced(keyspace, move |keyspace| keyspace.server().key_sizes(&range)).await?;
        for (key, bytes) in sizes.keys.iter().filter_map(|(key, size)| Some((key, size.live_bytes?))) {
            walk.add(key, bytes);
        }
        rest = sizes.next.map(Key::new).transpose()?.map(|start| KeyRange { start, ..KeyRange::all() });
    }
    Ok(FullCause::LiveData(walk.largest()))
}

/// True if the versions that were replaced since `compacted` take more than so many bytes.
async fn revisions_take(keyspace: &Keyspace, compacted: Revision, bytes: u64) -> Result<bool, Error> {
    let upto = keyspace.revision();
    let mut behind = compacted;
    let mut counted = 0;
    while counted <= bytes {
        let (more, reached) =
            run_paced(keyspace, move |keyspace| keyspace.maintenance().bytes_replaced(behind, upto)).await?;
        if reached == behind {
            return Ok(false);
        }
        counted += more;
        behind = reached;
    }
    Ok(true)
}

/// Runs a short read on a blocking thread, and then rests as long as it took.
async fn run_paced<T: Send + 'static>(
    keyspace: &Keyspace,
    read: impl FnOnce(&Keyspace) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let keyspace = keyspace.clone();
    let begun = Instant::now();
    let result = spawn_blocking(move || read(&keyspace)).await.unwrap_or(Err(Error::Stopped));
    sleep(begun.elapsed()).await;
    result
}
