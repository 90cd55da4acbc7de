//! Drops the oldest kept history of a busy range of keys, and records the gap, in one commit.

use super::sweep::{self, Advanced};
use crate::db::read::old_versions::VersionSummary;
use crate::db::schema::meta::Meta;
use crate::db::{Db, KeptHistory};
use crate::model::error::Error;
use crate::model::history::{HistoryGap, OldVersions, OldestRetained};
use crate::model::request::KeyRange;
use crate::model::types::{Revision, RevisionPair};

impl Db {
    /// Moves the beginning of the kept history of `range` towards `target`, by about `rows_max` changes, and returns
    /// it. `target` must be compacted and flushed. Errors, all fatal: `Io`, `Corrupt`.
    pub(crate) fn widen_busy_gap(
        &self,
        range: &KeyRange,
        versions: OldVersions,
        target: Revision,
        rows_max: usize,
    ) -> Result<Revision, Error> {
        self.commit(|txn, before| {
            let Some(mut kept) = KeptHistory::read_in(txn.redb, before)? else { return Ok((*before, target)) };
            let keeps_deletions = versions == OldVersions::Replaced;
            // A deletion exactly at the beginning of a gap is still stored. No replaced version is.
            let visited = i64::from(keeps_deletions);
            let cursor = RevisionPair { main: Revision(kept.begins_of(range, versions).0 + visited), sub: 0 };

            let gaps = vec![HistoryGap::new(range.clone(), target)];
            let oldest_retained = OldestRetained { gaps, ..OldestRetained::even(Revision(-1)) };
            let Advanced { meta: swept, report, .. } =
                sweep::advance(txn, &Meta { cursor, ..*before }, &oldest_retained, versions, target, rows_max)?;
            let begins = if report.done { target } else { Revision(swept.cursor.main.0 - visited) };

            kept.add_busy_gap(HistoryGap { range: range.clone(), begins, is_busy: true, keeps_deletions });
            kept.write(txn.redb)?;
            let meta = Meta { cursor: before.cursor, ..swept };
            meta.write(txn.redb).map(|()| (meta, begins))
        })
    }
}

/// True if a sweep that deletes only `versions` must keep this version. A sweep of replaced versions keeps each
/// tombstone and the put before it, so that a deleted key can still be restored.
pub(super) fn spares(versions: OldVersions, version: VersionSummary, newer_is_tombstone: bool) -> bool {
    versions == OldVersions::Replaced && (version.tombstone || newer_is_tombstone)
}
