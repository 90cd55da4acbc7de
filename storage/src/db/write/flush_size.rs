//! Upper bounds for the disk space of a flush.
//!
//! `worst_flush_bytes` reads nothing, and assumes a page for each key. `measured_flush_bytes` looks at the tables, and
//! is often far lower, because keys with few stored rows between them share their pages: a range of 100,000 deleted
//! keys changes 2,000 pages, and 100,000 new keys of one prefix change two.

use redb::ReadableTable;

use crate::db::file::errors::InTable;
use crate::db::schema::tables::TableId;
use crate::db::schema::{access_rows, layout, small_tables};
use crate::db::usage::{PAGE_BYTES, scattered_bytes};
use crate::db::write::flush::{Garbage, drops_max};
use crate::db::{Db, DbReader};
use crate::memtable::{MemtableData, cost};
use crate::model::error::Error;

/// The least bytes of rows in a leaf. redb merges a leaf that is less than a third full.
const LEAF_BYTES_MIN: u64 = PAGE_BYTES / 4;
/// redb's overhead per row.
const ROW_BYTES: u64 = 8;

/// The most disk space that flushing this memtable needs: the scattered rows, plus twice the data, because split pages
/// are half full.
pub(crate) fn worst_flush_bytes(memtable: &MemtableData, garbage: Garbage, in_use: u64) -> u64 {
    bytes_with_leaves(memtable, scattered_rows_max(memtable, garbage), in_use)
}

/// Like `worst_flush_bytes`, for a flush that changes at most `leaves` leaf pages.
fn bytes_with_leaves(memtable: &MemtableData, leaves: usize, in_use: u64) -> u64 {
    let data = memtable.changes.iter().map(|change| cost::change_bytes(change)).sum::<u64>().max(memtable.page_bytes);
    scattered_bytes(leaves, in_use) + 2 * (data + memtable.access.as_deref().map_or(0, access_rows::bytes))
}

/// The most rows that flushing this memtable touches, apart from appends to `changes`. Each may be on a different page.
/// In `index` each key counts once, because its versions are adjacent. A dropped version counts twice: it can be
/// anywhere in `changes` and shares its first and last page with other rows.
fn scattered_rows_max(memtable: &MemtableData, garbage: Garbage) -> usize {
    let drops = if garbage == Garbage::Drop { drops_max(memtable) } else { 0 };
    memtable.keys.len() + 2 * drops + memtable.leases.len() + memtable.lease_keys.len() + mark_pages_max(memtable)
}

/// The most pages of `marks` that a flush changes. Marks are sorted by time, added at one end and removed at the other.
fn mark_pages_max(memtable: &MemtableData) -> usize {
    2 + (memtable.marks.len() + small_tables::marks_removed_max(memtable)) / small_tables::MARKS_PER_PAGE
}

impl Db {
    /// The most disk space that flushing this memtable needs if it drops no version. Reads nothing.
    pub(crate) fn worst_flush_bytes(&self, memtable: &MemtableData) -> u64 {
        worst_flush_bytes(memtable, Garbage::Leave, self.size_bytes())
    }

    /// The same, after looking up each key of the memtable. Errors: `Io`, `Corrupt`.
    pub(crate) fn measured_flush_bytes(&self, memtable: &MemtableData) -> Result<u64, Error> {
        let reader = self.reader()?;
        let keys = memtable.keys.keys().map(|key| layout::key_prefix(key));
        let leases = memtable.leases.keys().map(|id| id.0.to_be_bytes().to_vec());
        let lease_keys = memtable.lease_keys.keys().map(|(id, key)| [id.0.to_be_bytes().as_slice(), key].concat());

        let leaves = reader.leaves_max(TableId::Index, keys)?
            + reader.leaves_max(TableId::Leases, leases)?
            + reader.leaves_max(TableId::LeaseKeys, lease_keys)?;
        Ok(bytes_with_leaves(memtable, leaves + mark_pages_max(memtable), self.size_bytes()))
    }

    /// Lets the next commit take only the blocks that it writes.
    pub(crate) fn allocate_nothing_ahead(&self) {
        self.backend.allow_ahead(0);
    }
}

/// Consecutive keys with less than a leaf of stored rows between each two.
#[derive(Default)]
struct KeyRun {
    keys: usize,
    stored_bytes: u64,
}

impl KeyRun {
    /// Every leaf but the first and the last consists of the rows between the keys.
    fn leaves_max(&self) -> usize {
        self.keys.min(usize::try_from(2 + self.stored_bytes / LEAF_BYTES_MIN).unwrap_or(usize::MAX))
    }
}

impl DbReader {
    /// The most leaves of a table in which these keys lie, or would lie. They come mostly in ascending order.
    fn leaves_max(&self, id: TableId, keys: impl Iterator<Item = Vec<u8>>) -> Result<usize, Error> {
        let table = self.open_table(id)?;
        let mut leaves = 0;
        let mut run = KeyRun::default();
        let mut previous: Option<Vec<u8>> = None;
        for key in keys {
            let between = match previous {
                Some(previous) if previous < key => bytes_between(&table, id, &previous, &key)?,
                _ => LEAF_BYTES_MIN,
            };

            if between < LEAF_BYTES_MIN {
                run.stored_bytes += between;
            } else {
                leaves += std::mem::take(&mut run).leaves_max();
            }
            run.keys += 1;
            previous = Some(key);
        }
        Ok(leaves + run.leaves_max())
    }
}

/// The bytes of the rows in [from, to). The count stops at `LEAF_BYTES_MIN`.
fn bytes_between(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    id: TableId,
    from: &[u8],
    to: &[u8],
) -> Result<u64, Error> {
    let mut bytes = 0;
    for row in table.range(from..to).in_table(id.name())? {
        let (key, row) = row.in_table(id.name())?;
        bytes += (key.value().len() + row.value().len()) as u64 + ROW_BYTES;
        if bytes >= LEAF_BYTES_MIN {
            break;
        }
    }
    Ok(bytes)
}
