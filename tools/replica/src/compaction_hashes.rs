//! Compares the hash that etcd has computed during a compaction. Unlike a new hash, that one costs etcd nothing.
//!
//! The replica hashes the same revisions before it repeats the compaction. It asks for etcd's hash only after the next
//! compaction, because etcd then answers from its memory or refuses, and never computes it.

use std::time::Instant;

use rpc_services::hash_kv::Hashed;
use rpc_wire::status;
use storage::{Error, HistoryView, Key, KeyRange, Revision};
use tracing::{info, warn};

use crate::blocking;
use crate::hashes::COMPARISON_INTERVAL;
use crate::interruption::Interruption;
use crate::replica::EtcdReplica;
use crate::source::Source;

/// After so many of its own hashes without a result, the replica rests until the next comparison is due.
const ATTEMPTS_MAX: u32 = 4;
/// The keys of one step of the search for a living key.
const STEP_KEYS: usize = 256;

/// A comparison between two compactions.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CompactionHashes {
    own: Option<Hashed>,
    attempts: u32,
    has_differed: bool,
    ended: Option<Instant>,
}

impl CompactionHashes {
    fn just_ended() -> CompactionHashes {
        CompactionHashes { ended: Some(Instant::now()), ..CompactionHashes::default() }
    }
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
                    state = CompactionHashes::just_ended();
                }
            }
            *self.compaction_hashes.lock() = state;
        }

        let is_due = state.ended.is_none_or(|ended| ended.elapsed() >= COMPARISON_INTERVAL);
        if !is_due || state.own.is_some() {
            return Ok(());
        }
        if state.attempts == ATTEMPTS_MAX {
            warn!("the hashes of {ATTEMPTS_MAX} compactions could not be compared; that needs etcd 3.5.5 or later");
            *self.compaction_hashes.lock() = CompactionHashes::just_ended();
            return Ok(());
        }

        // Without a living key, etcd's hash of a compaction depends on its release.
        let view = self.keyspace.history();
        if blocking(move || has_key_at(&view, upto)).await? {
            // An attempt also counts if the connection ends during it.
            self.compaction_hashes.lock().attempts += 1;
            let own = self.own_hash(upto).await?;
            self.compaction_hashes.lock().own = own;
        }
        Ok(())
    }
}

fn has_key_at(view: &HistoryView, revision: Revision) -> Result<bool, Error> {
    let mut range = KeyRange::all();
    loop {
        let (found, next) = view.scan(&range, revision, STEP_KEYS)?;
        if found.iter().any(|version| !version.is_deletion()) {
            return Ok(true);
        }
        let Some(next) = next else { return Ok(false) };
        range.start = Key::new(next)?;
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
