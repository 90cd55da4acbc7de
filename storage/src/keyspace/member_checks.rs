//! The calls by which a member finds out that it differs from the others, or cannot follow them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::api::types::Position;
use crate::engine::fingerprints::Fingerprint;
use crate::keyspace::Keyspace;
use crate::keyspace::pending::Pending;
use crate::locks::lock;

impl Keyspace {
    /// The state after the frame at `position`, which is equal on all sound members. `None` on a single node, and for
    /// a position that is not among the last 16,384 of this process.
    pub fn fingerprint(&self, position: Position) -> Option<Fingerprint> {
        lock(&self.inner.shared.sequencer.agreement()?.fingerprints).at(position)
    }

    /// A sum over the keys, values and numbers of all changes after one position and up to another. `None` unless both
    /// have a [fingerprint](Keyspace::fingerprint).
    pub fn changes_sum(&self, after: Position, upto: Position) -> Option<u64> {
        lock(&self.inner.shared.sequencer.agreement()?.fingerprints).changes_between(after, upto)
    }

    /// Resolves when a frame shows that its writer has another log than this member. Only a majority can tell which of
    /// the two is wrong. A single node never gets such a frame.
    pub fn other_history_seen(&self) -> Pending<()> {
        let agreement = self.inner.shared.sequencer.agreement().map(Arc::clone);
        Pending::new(async move {
            match agreement {
                Some(agreement) => agreement.other_history.notified().await,
                None => std::future::pending().await,
            }
            Ok(())
        })
    }

    /// True while this member cannot apply the frames of the others, because its memory and its volume are full.
    pub fn lacks_room_to_follow(&self) -> bool {
        let agreement = self.inner.shared.sequencer.agreement();
        agreement.is_some_and(|agreement| agreement.lacks_room.load(Ordering::Relaxed))
    }
}
