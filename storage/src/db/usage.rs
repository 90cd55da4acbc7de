//! The bytes in use, which the quota limits and a defragmentation copies, and the most space that a commit takes.
//!
//! Free pages and half-empty pages do not count: a defragmentation removes them.

use crate::db::file::backend::Backend;
use crate::db::file::errors::InTable;
use crate::db::schema::layout;
use crate::db::schema::row_count::RowCount;
use crate::db::schema::tables::{META, TableId};
use crate::db::{Db, DbReader};
use crate::memtable::cost::{self, split_bytes};
use crate::model::error::Error;

/// The size of a redb page.
pub(super) const PAGE_BYTES: u64 = cost::PAGE_BYTES as u64;
/// redb's own tables, and ours while they are empty.
const EMPTY_BYTES: u64 = 64 << 10;
/// The overhead per version: numbers and checksum in `changes`, and a few bytes in `index`.
pub(super) const VERSION_BYTES: u64 = 40;
/// Tables without revisions.
pub(super) const SMALL: [TableId; 6] =
    [TableId::Leases, TableId::LeaseKeys, TableId::Alarms, TableId::Writers, TableId::Marks, TableId::Access];

impl Db {
    /// The size of the data in a defragmented file. Values in the WAL count as the pages that they would take.
    pub(crate) fn in_use_bytes(&self) -> u64 {
        let in_wal = split_bytes(self.used_files().value_bytes());
        EMPTY_BYTES + self.row_count().page_bytes + in_wal
    }

    /// The bytes that deleting every key would add until the deletions are swept.
    pub(crate) fn deletion_bytes(&self) -> u64 {
        self.row_count().deletion_bytes
    }

    /// About the bytes that the stored deletions take: each has its key in both tables.
    pub(crate) fn deleted_bytes(&self) -> u64 {
        2 * self.row_count().deleted_bytes
    }
}

impl DbReader {
    /// The stored count of the rows. A file that an earlier release wrote last is counted anew. Errors: `Io`,
    /// `Corrupt`.
    pub(super) fn stored_row_count(&self, backend: &Backend) -> Result<RowCount, Error> {
        if let Some(stored) = RowCount::read(&self.txn.open_table(META).in_table("meta")?, &self.meta.sums) {
            return Ok(stored);
        }

        // The walk visits pages in no useful order, which would take minutes on a cold network disk.
        backend.read_through().map_err(|error| Error::io("reading base", &error))?;
        self.count_rows()
    }

    /// Walks all tables. Errors: `Io`, `Corrupt`.
    pub(super) fn count_rows(&self) -> Result<RowCount, Error> {
        let mut count = RowCount::default();
        let mut last_prefix = Vec::new();
        for table in self.meta.sums.tables() {
            self.each_row(table, |key, row| {
                count.add(RowCount::of_row(table, key, row));

                // The first row of a key has its newest version.
                let prefix = key.get(..key.len().saturating_sub(layout::PAIR_BYTES)).unwrap_or_default();
                if table == TableId::Index && prefix != last_prefix {
                    prefix.clone_into(&mut last_prefix);
                    count.add(if layout::ends_in_put(row) {
                        RowCount::of_living_key(prefix)
                    } else {
                        RowCount::default()
                    });
                }
                Ok(())
            })?;
        }
        Ok(count)
    }
}

/// The disk space for a copy of `in_use` bytes: with the blocks that are allocated ahead, and one commit.
pub(crate) fn copy_bytes(in_use: u64) -> u64 {
    in_use.saturating_add(in_use / 8).saturating_add(COMMIT_BYTES)
}

/// The minimum number of leaves per branch page.
const LEAVES_PER_BRANCH: u64 = 8;
/// The fixed cost of a commit: the header, the allocator state and the first pages of tables.
pub(crate) const COMMIT_BYTES: u64 = 1 << 20;

/// The most bytes that a flush of this many changes and bytes writes, if it drops no version.
pub(crate) fn worst_memtable_bytes(changes: usize, bytes: usize) -> u64 {
    scattered_bytes(changes, u64::MAX).saturating_add(2 * bytes as u64)
}

/// The most disk space that a sweep step needs. Each visit may change three pages: one of `index`, and the first and
/// last page of a version in `changes`. The pages between those two contain no other rows.
pub(super) fn worst_sweep_bytes(rows: usize, in_use: u64) -> u64 {
    scattered_bytes(3 * rows, in_use)
}

/// Each scattered row changes its page and a share of the path to it, but a commit can copy each page in use once
/// only.
pub(super) fn scattered_bytes(rows: usize, in_use: u64) -> u64 {
    let leaves = rows as u64;
    let pages = leaves + leaves / LEAVES_PER_BRANCH;
    (pages * PAGE_BYTES).min(in_use) + COMMIT_BYTES
}
