//! What a server writes and removes.

pub(crate) mod cutter;
pub(crate) mod full_snapshot;
pub(crate) mod losses;
pub(crate) mod pruning;
pub(crate) mod read_ahead;
pub(crate) mod resumption;
pub(crate) mod sealed;

use storage::{ChangeHold, Revision};

use crate::format::timeline::{RevisionTag, TimelineKey};

/// The tag of a pinned revision.
fn stored_tag(timeline: &TimelineKey, pin: &ChangeHold, revision: Revision) -> Result<RevisionTag, storage::Error> {
    Ok(timeline.secret.tag(revision, &pin.changes(revision, revision, usize::MAX)?))
}
