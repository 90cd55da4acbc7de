//! Compares the hash that etcd has computed during a compaction. Unlike a new hash, that one costs etcd nothing.
//!
//! The replica hashes the same revisions before it repeats the compaction. It asks for etcd's hash only after the next
//! compaction, because etcd then answers from its memory or refuses, and never computes it.

use std::time::Instant;

use rpc_services::hash_kv::Hashed;
use rpc_wire::status;
use storage::{KeyRange, Revision};
use tracing::info;

use crate::blocking;
use crate::hashes::COMPARISON_INTERVAL;
use crate::interruption::Interruption;
use crate::replica::EtcdReplica;
use crate::source::Source;

/// The first keys of the store, among which one must live.
const PROBED_KEYS: usize = 4096;

/// A comparison between two compactions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CompactionHashes {
    own: Option<Hashed>,
    has_differed: bool,
    ended: Option<Instant>,
}

impl EtcdReplica {
    /// Runs before the replica repeats the source's compaction at `upto`. A difference counts once it was found twice.
    pub(crate) async fn compare_at_compaction(&self, source: &Source, upto: Revision) -> Result<(), Interruption> {
        let mut state = *self.compaction_hashes.lock();
        if let Some(own) = state.own.take_if(|own| own.revision < upto) {
            match is_equal_at(source, own).await? {
                None => {}
                Some(false) if !state.has_differed => {
                    info!(revision = %own.revision, "the hashes of a compaction are unequal; the next one decides");
                    state.has_differed = true;
                }
                Some(is_equal) => {
                    self.record_comparison(source, own.revision, is_equal);
                    state = CompactionHashes { ended: Some(Instant::now()), ..CompactionHashes::default() };
                }
            }
            *self.compaction_hashes.lock() = state;
        }

        let is_due = state.ended.is_none_or(|ended| ended.elapsed() >= COMPARISON_INTERVAL);
        if is_due && state.own.is_none() && self.has_key_at(upto).await {
            let own = self.own_hash(upto).await?;
            self.compaction_hashes.lock().own = own;
        }
        Ok(())
    }

    /// Without a living key, etcd's hash of a compaction depends on its release.
    async fn has_key_at(&self, revision: Revision) -> bool {
        let view = self.keyspace.history();
        let scanned = blocking(move || view.scan(&KeyRange::all(), revision, PROBED_KEYS)).await;
        scanned.is_ok_and(|(found, _)| found.iter().any(|version| !version.is_deletion()))
    }
}

/// `None` if the member has lost its hash in a restart, or has made a compaction that the replica has skipped.
async fn is_equal_at(source: &Source, own: Hashed) -> Result<Option<bool>, Interruption> {
    match source.hash_of_compaction(own.revision).await {
        Ok(theirs) => Ok((theirs.compact_revision == own.compacted.0).then_some(theirs.hash == own.hash)),
        Err(refusal) if status::is_compacted(&refusal) => Ok(None),
        Err(refusal) => Err(refusal.into()),
    }
}
