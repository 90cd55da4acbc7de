//! The second cursor of the sweep, for a store with kept history.
//!
//! The first cursor stops at the oldest retained revision. But skipped and forgotten keys have a gap in their kept
//! history, so their old versions must go sooner. The second cursor runs ahead to the compacted revision, and deletes
//! only the versions in those gaps.

use super::sweep;
use crate::api::error::Error;
use crate::api::history::OldVersions;
use crate::api::types::{Revision, RevisionPair};
use crate::base::schema::meta::Meta;
use crate::base::schema::transaction::BaseTxn;
use crate::base::{KeptHistory, SweepReport};

/// Moves the second cursor by about `rows_max` versions. Returns the new `meta`, which is not written yet.
pub(super) fn step(
    txn: &BaseTxn<'_>,
    before: &Meta,
    mut kept: KeptHistory,
    compacted: Revision,
    rows_max: usize,
) -> Result<(Meta, SweepReport), Error> {
    let cursor = before.cursor.max(RevisionPair { main: kept.gaps_swept, sub: 0 });
    let oldest_retained = kept.oldest_retained_by_key(compacted);
    let (swept, report) =
        sweep::advance(txn, &Meta { cursor, ..*before }, &oldest_retained, OldVersions::Deleted, compacted, rows_max)?;

    kept.gaps_swept = swept.cursor.main;
    kept.write(txn.redb)?;
    Ok((Meta { cursor: before.cursor, ..swept }, report))
}
