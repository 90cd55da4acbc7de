//! The table `kept_index`: the rows of `index` that only kept history needs.
//!
//! A row has *ended* at a revision if its newest version is a tombstone at or below that revision, or if the key's next
//! row begins there or earlier. No read at that revision or a later one needs the row. Without kept history, a
//! compaction deletes it. With kept history, the sweep moves it to `kept_index` (`write/move_rows.rs`). So a read of
//! the present passes no more rows than in a store that keeps nothing.
//!
//! **The two tables are partitions of one index.** A row moves with its bytes unchanged, and `meta` has one sum and one
//! count for both. The scrub, a defragmentation, a transfer and reads of kept history see the rows of both in one order
//! (`read/merged_rows.rs`). They rely on two invariants:
//!
//! 1. Every row in `kept_index` has ended at `Meta::moved_upto`.
//! 2. A key's rows in `kept_index` are older than its rows in `index`.
//!
//! The reverse of the first does not hold: an ended row may still lie in `index`, where it only costs time. So the file
//! of an earlier release is valid as it is, and the sweep moves its rows in the background.
//!
//! ```text
//! moved   revision i64          (a row of `meta`; missing if 0)
//! ```
//!
//! The file has the feature `kept-index` while the table has rows. The row `moved` belongs to no feature: it stays true
//! if an earlier release writes to a file without such rows.
//!
//! A move needs 32 MiB of free space, and up to a page for each row that is not next to others. If the volume lacks
//! that, the rows stay in `index` until they expire or the file is defragmented.

use redb::{ReadableTable, ReadableTableMetadata, Table};

use super::features::Feature;
use super::layout;
use super::meta::Meta;
use super::meta_rows::{read_row, remove_row, write_row};
use super::tables::TableId;
use super::transaction::{DbTxn, Rows};
use crate::db::file::errors::InTable;
use crate::model::error::Error;
use crate::model::types::Revision;

const NAME: &str = "moved";

/// One of the two tables that store the rows of the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Partition {
    /// The table `index`.
    Present,
    /// The table `kept_index`.
    Kept,
}

/// Both partitions of the index, open for writing.
pub(crate) struct IndexTables<'t> {
    pub(crate) present: Rows<'t>,
    /// `None` if `kept_index` has no rows.
    pub(crate) kept: Option<Rows<'t>>,
}

impl<'t> IndexTables<'t> {
    pub(crate) fn open(txn: &'t DbTxn<'t>, meta: &Meta) -> Result<IndexTables<'t>, Error> {
        let present = Rows::open(txn, TableId::Index, &meta.sums)?;
        let kept = if meta.features.has(Feature::KeptIndex) { Some(Rows::open_kept_index(txn)?) } else { None };
        Ok(IndexTables { present, kept })
    }

    /// The tables in the order of a key's rows, newest first.
    pub(crate) fn tables(&self) -> impl Iterator<Item = &Table<'t, &'static [u8], &'static [u8]>> {
        std::iter::once(&self.present).chain(&self.kept).map(|rows| &rows.table)
    }

    /// True if the key with this prefix has a row in `kept_index`. Errors: `Io`, `Corrupt`.
    pub(crate) fn has_kept_rows(&self, prefix: &[u8]) -> Result<bool, Error> {
        let Some(kept) = &self.kept else { return Ok(false) };
        let end = layout::after_key(prefix);
        let first = kept.table.range(prefix..end.as_slice()).in_table("index")?.next();
        Ok(first.transpose().in_table("index")?.is_some())
    }

    /// Stores the sum of both tables in `meta`, and drops the feature with the last kept row.
    pub(crate) fn close(self, meta: &mut Meta) -> Result<(), Error> {
        self.present.close(&mut meta.sums);
        if let Some(kept) = self.kept {
            let has_rows = !kept.table.is_empty().in_table("index")?;
            meta.features = meta.features.with(Feature::KeptIndex, has_rows);
            kept.close_kept_index(&mut meta.sums);
        }
        Ok(())
    }
}

/// True if the newest version in this row is a tombstone at or below `revision`. False for a corrupt row.
pub(crate) fn is_deleted_by(key: &[u8], row: &[u8], revision: Revision) -> bool {
    if layout::ends_in_put(row) {
        return false;
    }
    let newest = layout::read_index_row(key, row).ok().and_then(|mut versions| versions.next());
    matches!(newest, Some(Ok((at, _))) if at.main <= revision)
}

/// Reads the row `moved`, which a file with kept rows must have. Errors: `Corrupt`, `Io`.
pub(super) fn read_moved(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    has_kept_rows: bool,
) -> Result<Revision, Error> {
    if !has_kept_rows && table.get(NAME.as_bytes()).in_table("meta")?.is_none() {
        return Ok(Revision(0));
    }
    read_row(table, NAME, |fields| fields.i64().map(Revision))
}

pub(super) fn write_moved(table: &mut Table<'_, &'static [u8], &'static [u8]>, upto: Revision) -> Result<(), Error> {
    if upto == Revision(0) {
        return remove_row(table, NAME);
    }
    write_row(table, NAME, |out| out.extend(upto.0.to_be_bytes()))
}
