//! The calls by which a member finds out that it differs from the others, or cannot follow them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::engine::fingerprints::Fingerprint;
use crate::keyspace::handles::ReplicaHandle;
use crate::keyspace::pending::Pending;
use crate::locks::lock;
use crate::model::error::Error;
use crate::model::permit::ToTheEnd;
use crate::model::request::{At, Key, KeyRange};
use crate::model::types::{Position, Revision, RevisionPair};
use crate::mvcc::apply::txn::check_at;
use crate::mvcc::read::range::RangeReader;

/// The limits of a sample. Members of different releases compare samples, so the limits never change.
const SAMPLE_KEYS_MAX: usize = 256;
const SAMPLE_BYTES_MAX: usize = 256 << 10;

/// A checksum of a few neighbouring keys, as they are stored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeySample {
    /// Covers the keys, their values and their numbers.
    pub checksum: u32,
    /// The first key of the next sample; `None` after the last key.
    pub next: Option<Key>,
}

impl ReplicaHandle<'_> {
    /// Reads up to 256 keys or about 256 KiB, from `first` on, at a revision. Blocks on the disk. Errors: `Compacted`,
    /// `Future`, `Corrupt`, `Io`.
    pub fn sample_keys(self, first: Key, revision: Revision) -> Result<KeySample, Error> {
        // Not `view_at`: an early compaction need not spare this read.
        let view = self.0.inner.shared.view();
        check_at(At::Revision(revision.0), view.compacted, view.current)?;
        let sources = &view.sources;
        let at = RevisionPair::last_of(revision);
        let reader = RangeReader { sources, at, current: view.current, counts: None, known: None, permit: &ToTheEnd };
        let mut hasher = crc32fast::Hasher::new();
        let mut keys = 0;
        let mut bytes = 0;
        let mut next = None;
        reader.visit_in_chunks(&KeyRange { start: first, ..KeyRange::all() }, SAMPLE_KEYS_MAX / 4, &mut |found| {
            if keys == SAMPLE_KEYS_MAX || bytes >= SAMPLE_BYTES_MAX {
                next = Some(Key::new(found.key().clone())?);
                return Ok(false);
            }
            let kv = sources.key_value(&found)?;
            let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease];
            hasher.update(&kv.key);
            hasher.update(numbers.map(i64::to_be_bytes).as_flattened());
            hasher.update(&kv.value);
            keys += 1;
            bytes += kv.key.len() + kv.value.len();
            Ok(true)
        })?;
        Ok(KeySample { checksum: hasher.finalize(), next })
    }

    /// The state after the frame at `position`, which is equal on all sound members. `None` on a single node, and for
    /// a position that is not among the last 16,384 of this process.
    pub fn fingerprint(self, position: Position) -> Option<Fingerprint> {
        lock(&self.0.inner.shared.sequencer.agreement()?.fingerprints).at(position)
    }

    /// A sum over the keys, values and numbers of all changes after one position and up to another. `None` unless both
    /// have a [fingerprint](Self::fingerprint).
    pub fn changes_sum(self, after: Position, upto: Position) -> Option<u64> {
        lock(&self.0.inner.shared.sequencer.agreement()?.fingerprints).changes_between(after, upto)
    }

    /// Resolves when a frame shows that its writer has another log than this member. Only a quorum can tell which of
    /// the two is wrong. A single node never gets such a frame.
    pub fn divergence_seen(self) -> Pending<()> {
        let agreement = self.0.inner.shared.sequencer.agreement().map(Arc::clone);
        Pending::new(async move {
            match agreement {
                Some(agreement) => agreement.divergence.notified().await,
                None => std::future::pending().await,
            }
            Ok(())
        })
    }

    /// Says whether the other members with free space are no quorum. While that holds, a
    /// short volume here raises NOSPACE, so that no member takes puts.
    pub fn set_volume_needed(self, is_needed: bool) {
        let shared = &self.0.inner.shared;
        let Some(agreement) = shared.sequencer.agreement() else { return };
        if agreement.is_volume_needed.swap(is_needed, Ordering::Relaxed) != is_needed {
            shared.wake_maintenance();
        }
    }

    /// True while this member cannot apply the frames of the others, because its memory and its volume are full.
    pub fn lacks_room_to_follow(self) -> bool {
        let agreement = self.0.inner.shared.sequencer.agreement();
        agreement.is_some_and(|agreement| agreement.lacks_space.load(Ordering::Relaxed))
    }
}
