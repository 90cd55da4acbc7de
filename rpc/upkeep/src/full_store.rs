//! Finds out what fills a store that stays full, for the log, `top` and the web UI.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use rpc_state::metrics::{FullCause, FullStore, Metrics};
use storage::upkeep::{EarlyCompaction, RefusedPuts};
use storage::{Error, Key, KeyRange, Keyspace, Revision, SpaceUse};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

use crate::largest_prefix::PrefixWalk;

const INTERVAL: Duration = Duration::from_secs(1);
/// A store that is full for fewer looks in a row may still help itself, unless it refuses puts.
const LOOKS_MIN: u32 = 10;
/// The keys are counted again after this time.
const RECOUNT_AFTER: Duration = Duration::from_secs(60);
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

async fn follow(keyspace: &Keyspace, early: EarlyCompaction, metrics: &Metrics) {
    let mut full_looks = 0_u32;
    let mut counted_at: Option<Instant> = None;
    let mut has_logged_refusal = false;
    loop {
        sleep(INTERVAL).await;
        let space = keyspace.space_use();
        let refused = keyspace.take_refused_puts();
        if refused.is_none() && !is_nearly_full(&space) {
            full_looks = 0;
            counted_at = None;
            has_logged_refusal = false;
            metrics.space.set_full_store(None);
            continue;
        }

        full_looks = full_looks.saturating_add(1);
        let is_first_refusal = refused.is_some() && !has_logged_refusal;
        let is_lasting = refused.is_some() || full_looks >= LOOKS_MIN;
        if !is_lasting || (!is_first_refusal && counted_at.is_some_and(|at| at.elapsed() < RECOUNT_AFTER)) {
            continue;
        }

        match find_cause(keyspace, &space, refused).await {
            // The server frees those by itself.
            Ok(FullCause::Revisions(_))
                if refused.is_none()
                    && step(keyspace, move |keyspace| early.applies_to(keyspace)).await == Ok(true) =>
            {
                metrics.space.set_full_store(None);
            }
            Ok(cause) => {
                let full_store = FullStore { by_volume: space.limit.by_volume, cause };
                if is_first_refusal || has_other_subject(&full_store, metrics) {
                    log(&full_store, refused);
                }
                metrics.space.set_full_store(Some(full_store));
            }
            Err(error) => debug!(%error, "the keys of the full store could not be counted"),
        }
        counted_at = Some(Instant::now());
        has_logged_refusal = refused.is_some();
    }
}

fn is_nearly_full(space: &SpaceUse) -> bool {
    space.used_bytes.saturating_sub(space.history_bytes) > space.limit.bytes / 100 * FULL_PERCENT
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
    drop(step(keyspace, Keyspace::flush).await);
    let status = keyspace.status();
    let excess = refused.map_or(0, |refused| refused.excess_bytes);
    if revisions_take(keyspace, status.compacted, excess.max(space.limit.bytes / REVISIONS_SHARE)).await? {
        return Ok(FullCause::Revisions(status.revision));
    }

    let (foreign, total) = keyspace.foreign_bytes();
    if space.limit.by_volume && foreign > total / OTHERS_SHARE {
        return Ok(FullCause::OtherFiles(foreign, total));
    }

    let mut walk = PrefixWalk::default();
    let mut rest = Some(KeyRange::all());
    while let Some(range) = rest.take() {
        let sizes = step(keyspace, move |keyspace| keyspace.key_sizes(&range)).await?;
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
        let (more, reached) = step(keyspace, move |keyspace| keyspace.bytes_replaced(behind, upto)).await?;
        if reached == behind {
            return Ok(false);
        }
        counted += more;
        behind = reached;
    }
    Ok(true)
}

/// Runs a short read on a blocking thread, and then rests as long as it took.
async fn step<T: Send + 'static>(
    keyspace: &Keyspace,
    read: impl FnOnce(&Keyspace) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let keyspace = keyspace.clone();
    let begun = Instant::now();
    let result = spawn_blocking(move || read(&keyspace)).await.unwrap_or(Err(Error::Stopped));
    sleep(begun.elapsed()).await;
    result
}
