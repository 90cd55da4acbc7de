//! Keeps the reads of a connection from going back in time.
//!
//! A lagging member answers a lease's renewal with the leader's revision. Until the member has applied that revision,
//! the serializable reads of that connection run as linearizable ones. Other connections still read without a quorum.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use http::Request;
use storage::Revision;

/// An extension of a call: the highest revision that a renewal has told its connection. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct RevisionFloor(Arc<AtomicI64>);

impl RevisionFloor {
    /// Call this before the answer leaves.
    pub fn raise(&self, revision: Revision) {
        self.0.fetch_max(revision.0, Ordering::AcqRel);
    }

    /// True if a read at this revision would go back in time.
    pub fn is_above(&self, revision: Revision) -> bool {
        self.0.load(Ordering::Acquire) > revision.0
    }

    /// An extension costs an allocation, so a connection without renewals gets none.
    pub(super) fn attach<B>(&self, request: &mut Request<B>) {
        let is_renewal = ["/LeaseKeepAlive", "/lease/keepalive"].iter().any(|end| request.uri().path().ends_with(end));
        if is_renewal || self.is_above(Revision(0)) {
            request.extensions_mut().insert(self.clone());
        }
    }
}
