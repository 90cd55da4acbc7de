//! Counts the bytes of the versions that are replaced or deleted, and not yet compacted.

use std::sync::Arc;
use std::time::{Duration, Instant};

use storage::Keyspace;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// A count ends after this time, with what it has found.
const COUNT_TIME_MAX: Duration = Duration::from_secs(2);
/// The caller waits this long, also for its turn and for a disk that hangs.
const WAIT_MAX: Duration = Duration::from_secs(5);
/// The pause between two counts. Each may flush, and any user may ask for one.
const REST: Duration = Duration::from_millis(500);

/// The result of a count.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct OldRevisions {
    pub(super) bytes: u64,
    /// If false, `bytes` is a lower bound.
    pub(super) is_complete: bool,
}

#[derive(Clone, Copy, Debug)]
struct FinishedCount {
    begun: Instant,
    ended: Instant,
    found: OldRevisions,
}

/// Runs one count at a time, so that a hanging disk holds one thread at most. The callers that wait share the next one.
#[derive(Debug)]
pub(super) struct RevisionCounter {
    last: Arc<Mutex<Option<FinishedCount>>>,
}

impl RevisionCounter {
    pub(super) fn new() -> RevisionCounter {
        RevisionCounter { last: Arc::default() }
    }

    pub(super) async fn count(&self, keyspace: &Keyspace) -> OldRevisions {
        let keyspace = keyspace.clone();
        timeout(WAIT_MAX, self.share(move || count(&keyspace))).await.ok().flatten().unwrap_or_default()
    }

    /// The result of a count that has begun after this call, and so has seen the caller's writes.
    async fn share(&self, work: impl FnOnce() -> OldRevisions + Send + 'static) -> Option<OldRevisions> {
        let asked = Instant::now();
        let mut last = Arc::clone(&self.last).lock_owned().await;
        if let Some(FinishedCount { begun, ended, found }) = *last {
            if begun > asked {
                return Some(found);
            }
            sleep(REST.saturating_sub(ended.elapsed())).await;
        }

        let counted = spawn_blocking(move || {
            let begun = Instant::now();
            let found = work();
            *last = Some(FinishedCount { begun, ended: Instant::now(), found });
            found
        });
        counted.await.ok()
    }
}

fn count(keyspace: &Keyspace) -> OldRevisions {
    // Only flushed changes can be counted, and a small one may have deleted most of the data.
    let is_flushed = keyspace.maintenance().space_use().unflushed_bytes == 0 || keyspace.flush().is_ok();

    let begun = Instant::now();
    let status = keyspace.status();
    let mut behind = status.compacted;
    let mut bytes = 0;
    while begun.elapsed() < COUNT_TIME_MAX
        && let Ok((more, reached)) = keyspace.maintenance().bytes_replaced(behind, status.revision)
    {
        if reached == behind {
            return OldRevisions { bytes, is_complete: is_flushed };
        }
        bytes += more;
        behind = reached;
    }
    OldRevisions { bytes, is_complete: false }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn waiting_callers_share_a_count_and_a_later_one_gets_its_own() {
        let counter = RevisionCounter::new();
        let ask = |bytes: u64| counter.share(move || OldRevisions { bytes, is_complete: true });

        let answers = join_all((0..20).map(ask)).await;
        assert!(answers.iter().all(|answer| answer.is_some_and(|found| found.bytes < 10)), "{answers:?}");
        assert_eq!(ask(99).await.map(|found| found.bytes), Some(99));
    }
}
