//! Decides which versions of a key a flush drops. The rule is that of the sweep; `sweep.rs` has an example.
//!
//! A flush changes the key's row of `index` anyway, so compacting the key at the same time is cheap. A version that was
//! compacted while it was still in the memtable never reaches the database file.

use redb::ReadableTable;

use super::index_rows::KeyRow;
use crate::db::read::old_versions::VersionSummary;
use crate::db::schema::layout;
use crate::db::schema::row_cursor::RowCursor;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

/// What one flush does with the versions of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DropPlan {
    /// Versions of the memtable to write, oldest first.
    pub(super) write: Vec<VersionSummary>,
    /// Versions of the memtable that are not written.
    pub(super) skip: Vec<VersionSummary>,
    /// Versions to remove from the database file.
    pub(super) remove: Vec<VersionSummary>,
}

impl DropPlan {
    /// Plans the flush of a key. `in_memtable` has its versions oldest first.
    ///
    /// A version below `compacted` is dropped if it is a tombstone, or if the key has a newer version at or below
    /// `compacted`. The newest such version is the *visible* one, which a read at `compacted` sees.
    ///
    /// A flush may know only some of the versions in the database file. It then keeps a visible tombstone, because an
    /// older put would otherwise reappear. A key with rows in `kept_index` is left to the sweep, because their values
    /// may be deltas from the versions that would go. Errors: those of `has_kept_rows`.
    pub(super) fn new(
        in_memtable: &[VersionSummary],
        in_db: &KeyVersions,
        compacted: Revision,
        has_kept_rows: impl FnOnce() -> Result<bool, Error>,
    ) -> Result<DropPlan, Error> {
        let visible_in_memtable = in_memtable.iter().rev().find(|version| version.at.main <= compacted);
        let dropping_nothing = || DropPlan { write: in_memtable.to_vec(), ..DropPlan::default() };
        let Some(visible) = visible_in_memtable.or(in_db.visible.as_ref()).copied() else {
            return Ok(dropping_nothing());
        };

        let drops_visible = visible.tombstone && visible.at.main < compacted && in_db.is_complete;
        let is_garbage = |version: &VersionSummary| {
            let is_replaced = version.at < visible.at && version.at.main < compacted;
            is_replaced || (version.at == visible.at && drops_visible)
        };

        let mut plan = DropPlan::default();
        for version in in_memtable {
            if is_garbage(version) {
                plan.skip.push(*version);
            } else {
                plan.write.push(*version);
            }
        }
        plan.remove.extend(in_db.visible.iter().chain(&in_db.older).filter(|version| is_garbage(version)));

        if (drops_visible || !plan.remove.is_empty()) && has_kept_rows()? {
            return Ok(dropping_nothing());
        }
        Ok(plan)
    }
}

/// The versions of a key in the database file that matter to a flush.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct KeyVersions {
    /// The newest version of all.
    pub(super) newest: Option<VersionSummary>,
    /// The newest version at or below the compacted revision.
    visible: Option<VersionSummary>,
    /// The versions older than `visible`, newest first, up to a limit.
    older: Vec<VersionSummary>,
    /// False if the limit or a corrupt row has truncated `older`.
    is_complete: bool,
    /// The rows of `index` that contain these versions, newest first.
    pub(super) rows: Vec<KeyRow>,
}

impl KeyVersions {
    /// Looks a key up in `index`, and lists at most `older_max` of its older versions. It skips the rows above
    /// `compacted`, with a seek if there are many, so the cost depends on the number of versions that can be dropped.
    pub(super) fn find(
        rows: &mut RowCursor<'_, impl ReadableTable<&'static [u8], &'static [u8]>>,
        prefix: &[u8],
        compacted: Revision,
        older_max: usize,
    ) -> Result<KeyVersions, Error> {
        let mut found = KeyVersions { is_complete: true, ..KeyVersions::default() };
        rows.skip_to(prefix)?;

        while let Some((key, value)) = rows.next_with(prefix)? {
            let (_, oldest) = layout::split_index_key(key.value())?;
            if found.newest.is_some() && oldest.main > compacted {
                if compacted < Revision(0) {
                    // Nothing can be dropped, and a negative revision has no key to seek to.
                    break;
                }
                rows.skip_to(&layout::index_key(prefix, RevisionPair::last_of(compacted)))?;
                continue;
            }

            let row = KeyRow::read(key.value(), value.value());
            if row.is_err() && found.newest.is_some() {
                // A write needs only the newest row. The scrub reports this corrupt older one.
                found.is_complete = false;
                break;
            }

            let row = row?;
            for version in row.versions.iter().rev() {
                found.record(VersionSummary::of_version(version), compacted, older_max);
            }
            found.rows.push(row);
            if !found.is_complete {
                break;
            }
        }
        Ok(found)
    }

    /// Records the next version. Versions must arrive newest first.
    fn record(&mut self, version: VersionSummary, compacted: Revision, older_max: usize) {
        self.newest.get_or_insert(version);
        if version.at.main > compacted {
            return;
        }

        if self.visible.is_none() {
            self.visible = Some(version);
        } else if self.older.len() < older_max {
            self.older.push(version);
        } else {
            self.is_complete = false;
        }
    }
}
