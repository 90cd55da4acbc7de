//! What a server writes and removes.

pub(crate) mod cutter;
pub(crate) mod full_snapshot;
pub(crate) mod losses;
pub(crate) mod pruning;
pub(crate) mod read_ahead;
pub(crate) mod resumption;
pub(crate) mod sealed;

use storage::{ChangeHold, Revision};

use crate::format::timeline::{LineKey, RevisionTag};

/// The tag of a revision that the hold keeps.
fn stored_tag(line: &LineKey, hold: &ChangeHold, revision: Revision) -> Result<RevisionTag, storage::Error> {
    Ok(line.secret.tag(revision, &hold.changes(revision, revision, usize::MAX)?))
}
