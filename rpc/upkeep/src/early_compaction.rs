//! Compacts a nearly full store early, if a Kubernetes apiserver compacts it anyway.
//!
//! An apiserver expects its revisions to be compacted, and lists again if one is gone. Other clients may rely on theirs.

use std::sync::Arc;
use std::time::Duration;

use compaction::{Fullness, SparedRevisions};
use rpc_node::state::ServerState;
use storage::space_rules::CountedGain;
use storage::{Error, Keyspace, Revision};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use tracing::{debug, warn};

/// The pause between two looks at the store. A put that lacks space waits for two of them.
const INTERVAL: Duration = Duration::from_millis(200);
/// A member without a quorum cannot compact. Puts do not wait longer for it.
const COMPACTION_TIMEOUT: Duration = Duration::from_secs(5);
/// Changes in memory are flushed first if they take this share of the limit, because a flush compresses them.
const FLUSHED_SHARE: u64 = 32;

/// Watches the store until `stop` turns true.
pub async fn run(keyspace: Keyspace, state: Arc<ServerState>, mut stop: watch::Receiver<bool>) {
    let mut compactor = EarlyCompactor {
        keyspace: keyspace.clone(),
        state,
        begun: Instant::now(),
        spared: SparedRevisions::default(),
        gain: CountedGain::default(),
        was_near_limit: false,
    };
    let watching = async {
        loop {
            let outlook = compactor.look().await.unwrap_or_else(|error| {
                debug!(%error, "no early compaction");
                Outlook::NoCompaction
            });
            keyspace.expect_compaction(outlook == Outlook::MayCompact);
            tokio::time::sleep(INTERVAL).await;
        }
    };
    tokio::select! {
        () = watching => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
    keyspace.expect_compaction(false);
}

/// Whether a put that lacks space should wait for this task.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outlook {
    MayCompact,
    NoCompaction,
}

struct EarlyCompactor {
    keyspace: Keyspace,
    state: Arc<ServerState>,
    begun: Instant,
    spared: SparedRevisions,
    gain: CountedGain,
    was_near_limit: bool,
}

impl EarlyCompactor {
    async fn look(&mut self) -> Result<Outlook, Error> {
        self.spared.sample(self.begun.elapsed(), self.keyspace.revision());
        let space = self.keyspace.space_use();
        let fullness = Fullness::of(&space);
        let was_near_limit = std::mem::replace(&mut self.was_near_limit, fullness.is_near_limit());
        if !fullness.is_near_limit() {
            return Ok(Outlook::MayCompact);
        }
        if !self.blocking(Keyspace::has_apiserver_compactor).await? {
            return Ok(Outlook::NoCompaction);
        }

        if space.writes_wait || space.unflushed_bytes > fullness.limit / FLUSHED_SHARE {
            match self.blocking(Keyspace::flush).await {
                // On a full disk, the revisions that are flushed already may still make room.
                Ok(()) | Err(Error::NoSpace) => {}
                Err(error) => return Err(error),
            }
        }
        // The flush may have made room.
        if !was_near_limit {
            return Ok(Outlook::MayCompact);
        }

        let status = self.keyspace.status();
        let counted_upto = if space.writes_wait { status.revision } else { self.spared.target() };
        if !self.gains(fullness.gain_min(), status.compacted, counted_upto).await? {
            let is_final = space.writes_wait && status.swept >= status.compacted;
            return Ok(if is_final { Outlook::NoCompaction } else { Outlook::MayCompact });
        }

        let target = self.target(&fullness);
        if target <= status.compacted.max(Revision::FIRST) {
            return Ok(Outlook::MayCompact);
        }
        self.compact(target, &fullness).await
    }

    fn target(&self, fullness: &Fullness) -> Revision {
        if fullness.writes_wait {
            self.spared.target_for_writes(self.keyspace.oldest_awaited(self.spared.target()))
        } else {
            self.spared.target()
        }
    }

    async fn gains(&mut self, enough: u64, compacted: Revision, upto: Revision) -> Result<bool, Error> {
        let mut gain = self.gain;
        let count = move |keyspace: &Keyspace| Ok((gain.reaches(enough, keyspace, compacted, upto)?, gain));

        let (is_enough, counted) = self.blocking(count).await?;
        self.gain = counted;
        Ok(is_enough)
    }

    async fn compact(&self, revision: Revision, fullness: &Fullness) -> Result<Outlook, Error> {
        match timeout(COMPACTION_TIMEOUT, self.keyspace.compact(revision.0)).await {
            Ok(Ok(current)) => {
                self.state.metrics.space.compacted_early();
                let Fullness { used: used_bytes, limit: limit_bytes, .. } = *fullness;
                warn!(
                    %revision, %current, used_bytes, limit_bytes,
                    "compacted early: old revisions nearly filled the store; `sternpost top` shows who writes them"
                );
            }
            // The apiserver or another member was first.
            Ok(Err(Error::Compacted { .. })) => {}
            Ok(Err(error)) => return Err(error),
            Err(_) => {
                warn!(%revision, "an early compaction has timed out, and may still take effect");
                return Ok(Outlook::NoCompaction);
            }
        }

        // A backup that lags would keep the compacted versions stored.
        self.state.backup.give_way(revision).await;
        Ok(Outlook::MayCompact)
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Keyspace) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let keyspace = self.keyspace.clone();
        // The task is lost only while the runtime shuts down.
        spawn_blocking(move || work(&keyspace)).await.unwrap_or(Err(Error::Stopped))
    }
}
