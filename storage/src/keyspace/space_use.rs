//! Tells a server what fills the store, so that it can compact before puts are refused.

use crate::api::error::Error;
use crate::api::history::HistoryLoss;
use crate::api::reply::DataLimit;
use crate::api::types::{Revision, RevisionPair};
use crate::engine::space::COMPACTOR_KEY;
use crate::keyspace::Keyspace;

/// The bytes that count against the data limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SpaceUse {
    /// The limit at which puts are refused.
    pub limit: DataLimit,
    /// All bytes in use.
    pub used_bytes: u64,
    /// The part of them that is still in memory. It may shrink when it is flushed.
    pub unflushed_bytes: u64,
    /// The stored bytes of the kept history, as far as they are counted.
    pub history_bytes: u64,
    /// True if puts wait for space, or are refused until there is some.
    pub writes_wait: bool,
}

impl Keyspace {
    /// What fills the store. Takes one lock and touches no file.
    pub fn space_use(&self) -> SpaceUse {
        let head = self.inner.shared.published();
        let unflushed_bytes = head.unflushed_bytes();
        SpaceUse {
            limit: head.data_limit(),
            used_bytes: head.disk.in_use + unflushed_bytes,
            unflushed_bytes,
            history_bytes: head.retention.kept_bytes().total(),
            writes_wait: head.disk.puts_lack_space(),
        }
    }

    /// While this is true, a put that lacks space waits for a compaction: it is not refused, and takes no kept history.
    /// So the caller must watch [`SpaceUse::writes_wait`], and then either compact or pass false.
    pub fn expect_compaction(&self, is_expected: bool) {
        let shared = &self.inner.shared;
        if shared.published().retention.expect_compaction(is_expected) != is_expected {
            shared.wake_maintenance();
            shared.queue.poke();
        }
    }

    /// Adds up the stored bytes that the flushed changes after `behind` and up to `upto` have replaced or deleted. Takes
    /// one bounded step, and also returns the revision that it reached. Blocks on the disk. Errors: `Io`.
    pub fn bytes_replaced(&self, behind: Revision, upto: Revision) -> Result<(u64, Revision), Error> {
        self.inner.shared.view().sources.base.bytes_replaced(behind, upto)
    }

    /// True if the compactor of a Kubernetes apiserver uses this store: its key exists, or has a watch of its own.
    /// Blocks on the disk. Errors: `Io`, `Corrupt`.
    pub fn has_apiserver_compactor(&self) -> Result<bool, Error> {
        let newest = self.inner.shared.view().sources.get(COMPACTOR_KEY, RevisionPair::MAX)?;
        Ok(newest.is_some_and(|newest| !newest.is_tombstone()) || self.inner.hub.is_watched(COMPACTOR_KEY))
    }

    /// The lowest revision from `from` on that a watch has yet to read from stored data.
    pub fn oldest_awaited(&self, from: Revision) -> Option<Revision> {
        self.inner.hub.oldest_awaited(from)
    }

    /// The kept history that was dropped before its time since the last call, oldest first.
    pub fn take_history_losses(&self) -> Vec<HistoryLoss> {
        self.inner.shared.published().retention.losses.take()
    }
}
