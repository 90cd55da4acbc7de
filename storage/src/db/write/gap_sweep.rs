//! The second cursor of the sweep, for a store with kept history.
//!
//! The first cursor stops at the oldest retained revision. But skipped and forgotten keys have a gap in their kept
//! history, so their old versions must go sooner. The second cursor runs ahead to the compacted revision, and deletes
//! only the versions in those gaps. The other keys that it visits keep their old rows, which move to `kept_index`.

use super::move_rows::{self, MovePlan};
use super::sweep::{self, Advanced};
use crate::db::KeptHistory;
use crate::db::schema::meta::Meta;
use crate::db::schema::transaction::DbTxn;
use crate::model::error::Error;
use crate::model::history::OldVersions;
use crate::model::types::{Revision, RevisionPair};

/// Moves the second cursor by about `rows_max` versions.
pub(super) fn step(
    txn: &DbTxn<'_>,
    before: &Meta,
    mut kept: KeptHistory,
    compacted: Revision,
    rows_max: usize,
    moves: &MovePlan,
) -> Result<Advanced, Error> {
    // A new gap sends `gaps_swept` back. `moved_upto` is behind in a file from an earlier release or another member.
    let cursor = before.cursor.max(RevisionPair { main: kept.gaps_swept.min(before.moved_upto), sub: 0 });
    let oldest_retained = kept.oldest_retained_by_key(compacted);
    let mut step =
        sweep::advance(txn, &Meta { cursor, ..*before }, &oldest_retained, OldVersions::Deleted, compacted, rows_max)?;
    let reached = std::mem::replace(&mut step.meta.cursor, before.cursor).main;

    kept.gaps_swept = kept.gaps_swept.max(reached);
    kept.write(txn.redb)?;

    step.meta.moved_upto = before.moved_upto.max(reached);
    move_rows::move_ended(txn, &mut step.meta, &step.visits, reached, moves)?;
    Ok(step)
}
