//! Finds out what fills a store that stays full, for the log, `top` and the web UI.

use std::sync::Arc;
use std::time::Duration;

use rpc_node::metrics::{FullCause, FullStore, LargestPrefix, Metrics};
use rpc_node::registry::folder_of_key;
use storage::{Error, Key, KeyRange, Keyspace, Revision, SpaceUse};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

const INTERVAL: Duration = Duration::from_secs(1);
/// A store that is full for fewer looks in a row may still help itself, unless it refuses puts.
const LOOKS_MIN: u32 = 10;
/// The keys are counted again after this time.
const RECOUNT_AFTER: Duration = Duration::from_secs(60);
/// A store is nearly full from this share of its limit on. Kept history does not count, because it yields.
const FULL_PERCENT: u64 = 90;
/// Revisions are the cause if a compaction would free this share of the limit.
const REVISIONS_SHARE: u64 = 8;
/// The folders that make a prefix: under Kubernetes a resource, and a namespace within it.
const DEPTHS: [usize; 2] = [2, 3];

/// Keeps `SpaceMetrics::full_store` up to date until `stop` turns true.
pub async fn run(keyspace: Keyspace, metrics: Arc<Metrics>, mut stop: watch::Receiver<bool>) {
    tokio::select! {
        () = follow(&keyspace, &metrics) => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
}

async fn follow(keyspace: &Keyspace, metrics: &Metrics) {
    let mut full_looks = 0_u32;
    let mut counted_at: Option<Instant> = None;
    loop {
        sleep(INTERVAL).await;
        let space = keyspace.space_use();
        let refuses_puts = space.writes_wait && (keyspace.is_volume_short() || !keyspace.status().alarms.is_empty());
        if !refuses_puts && !is_nearly_full(&space) {
            full_looks = 0;
            counted_at = None;
            metrics.space.set_full_store(None);
            continue;
        }

        full_looks = full_looks.saturating_add(1);
        let is_lasting = refuses_puts || full_looks >= LOOKS_MIN;
        if !is_lasting || counted_at.is_some_and(|at| at.elapsed() < RECOUNT_AFTER) {
            continue;
        }
        match find_cause(keyspace, &space).await {
            Ok(cause) => report(FullStore { by_volume: space.limit.by_volume, cause }, metrics),
            Err(error) => debug!(%error, "the keys of the full store could not be counted"),
        }
        counted_at = Some(Instant::now());
    }
}

fn is_nearly_full(space: &SpaceUse) -> bool {
    space.used_bytes.saturating_sub(space.history_bytes) > space.limit.bytes / 100 * FULL_PERCENT
}

/// Logs the advice if its subject has changed.
fn report(full_store: FullStore, metrics: &Metrics) {
    let subject = |full_store: &FullStore| match &full_store.cause {
        FullCause::Revisions(_) => None,
        FullCause::LiveData(largest) => Some(largest.prefix.clone()),
    };
    if metrics.space.full_store().is_none_or(|before| subject(&before) != subject(&full_store)) {
        warn!("the store is full or nearly so: {}", full_store.advice(true));
    }
    metrics.space.set_full_store(Some(full_store));
}

async fn find_cause(keyspace: &Keyspace, space: &SpaceUse) -> Result<FullCause, Error> {
    // Only flushed revisions are counted. A full disk takes none, and the count goes without them.
    drop(step(keyspace, Keyspace::flush).await);
    let status = keyspace.status();
    if revisions_take(keyspace, status.compacted, space.limit.bytes / REVISIONS_SHARE).await? {
        return Ok(FullCause::Revisions(status.revision));
    }

    let mut folders = DEPTHS.map(FolderWalk::new);
    let mut rest = Some(KeyRange::all());
    while let Some(range) = rest.take() {
        let sizes = step(keyspace, move |keyspace| keyspace.key_sizes(&range)).await?;
        for (key, bytes) in sizes.keys.iter().filter_map(|(key, size)| Some((key, size.live_bytes?))) {
            folders.iter_mut().for_each(|walk| walk.add(key, bytes));
        }
        rest = sizes.next.map(Key::new).transpose()?.map(|start| KeyRange { start, ..KeyRange::all() });
    }

    let [wide, narrow] = folders.map(|walk| walk.largest);
    let is_most_of_it = narrow.prefix.starts_with(&wide.prefix) && narrow.bytes > wide.bytes / 2;
    Ok(FullCause::LiveData(if is_most_of_it { narrow } else { wide }))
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

/// Finds the largest folder of one depth among keys in ascending order.
struct FolderWalk {
    depth: usize,
    /// The folders that contain the last key, outermost first. The keys of a subfolder may interrupt their own.
    open: Vec<LargestPrefix>,
    largest: LargestPrefix,
}

impl FolderWalk {
    fn new(depth: usize) -> FolderWalk {
        FolderWalk { depth, open: Vec::new(), largest: LargestPrefix::default() }
    }

    fn add(&mut self, key: &[u8], bytes: u64) {
        let prefix = folder_of_key(key, 0, self.depth, b'/');
        self.open.retain(|folder| prefix.starts_with(&folder.prefix));
        let is_own = |folder: &mut LargestPrefix| folder.prefix == prefix;
        let mut folder =
            self.open.pop_if(is_own).unwrap_or_else(|| LargestPrefix { prefix: prefix.to_vec(), keys: 0, bytes: 0 });

        folder.keys += 1;
        folder.bytes += bytes;
        if folder.bytes > self.largest.bytes {
            self.largest.clone_from(&folder);
        }
        self.open.push(folder);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_counted_whole_although_its_subfolders_interrupt_it() {
        let mut walk = FolderWalk::new(2);
        for (key, bytes) in [("/a/1", 4), ("/a/b/1", 3), ("/a/b/2", 3), ("/a/c", 4), ("/b/1", 7), ("c", 1)] {
            walk.add(key.as_bytes(), bytes);
        }
        assert_eq!(walk.largest, LargestPrefix { prefix: b"/a/".to_vec(), keys: 2, bytes: 8 });
    }
}
