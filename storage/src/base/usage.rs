//! Tracks the bytes of pages in use. The quota limits this number, and a rewrite copies this much.
//!
//! Base keeps an upper bound: the last count plus everything flushed since. Counting walks every page, so only small
//! files are counted, and only when the bound nears a limit. For a large file the usage is estimated from its data
//! bytes and from how well recent writes filled their pages.

use redb::ReadableTableMetadata;

use crate::api::error::Error;
use crate::base::file::errors::InTable;
use crate::base::schema::tables::{META, TableId};
use crate::base::{Base, Snapshot};
use crate::recent::PartData;
use crate::recent::cost::{self, SMALL_ROW_BYTES, split_bytes};

/// The pages of a larger file are not counted.
const COUNTED_BYTES_MAX: u64 = 256 << 20;

/// The size of a redb page.
pub(super) const PAGE_BYTES: u64 = cost::PAGE_BYTES as u64;
/// redb's own tables, and ours while they are empty.
pub(super) const EMPTY_BYTES: u64 = 256 << 10;
/// The bytes that a deletion occupies until it is swept, for a key of typical length.
pub(crate) const DELETION_BYTES: u64 = 384;
/// The overhead per version: numbers and checksum in `history`, and a few bytes in `index`.
pub(super) const VERSION_BYTES: u64 = 40;
/// The overhead per index row: a second copy of the key, a revision and a checksum.
const RUN_BYTES: u64 = 88;
/// The unused bytes per index row, in pages that are half full.
const RUN_SLACK_BYTES: u64 = 128;
/// Tables without revisions.
pub(super) const SMALL: [TableId; 6] =
    [TableId::Leases, TableId::LeaseKeys, TableId::Alarms, TableId::Writers, TableId::Marks, TableId::Access];
/// The page fill ratio is trusted only after this many bytes were written since opening.
const TELLING_BYTES: u64 = 4 << 20;

/// The estimate of the pages in use.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    /// The upper bound in bytes.
    bound: u64,
    /// True if `bound` is based on a count.
    counted: bool,
    /// Bytes written since base was opened: as pages, and as keys and values.
    written_pages: u64,
    written_data: u64,
}

impl Base {
    /// An upper bound for the bytes of pages in use; never above the file's size.
    pub(crate) fn in_use_bytes(&self) -> u64 {
        self.usage().bound.min(self.size_bytes())
    }

    /// The bytes that deleting every key would add until the deletions are swept.
    pub(crate) fn deletion_bytes(&self) -> u64 {
        self.meta().sums.of(TableId::Index).rows.saturating_mul(DELETION_BYTES)
    }

    /// Notes that a part was written.
    pub(super) fn wrote(&self, part: &PartData) {
        let data: u64 = part.changes.iter().map(|change| change.data_bytes() as u64 + VERSION_BYTES).sum();
        let data = data + part.keys.len() as u64 * RUN_BYTES;
        let mut usage = self.usage();
        usage.bound = usage.bound.saturating_add(part.page_bytes);
        usage.written_pages = usage.written_pages.saturating_add(part.page_bytes);
        usage.written_data = usage.written_data.saturating_add(data);
    }

    /// Notes that stored values grew by these bytes.
    pub(super) fn grew(&self, bytes: u64) {
        let mut usage = self.usage();
        usage.bound = usage.bound.saturating_add(split_bytes(bytes));
    }

    /// Tightens the bound: counts the pages of a small file, estimates a large one. Errors: `Io`, `Corrupt`.
    pub(crate) fn learn_usage(&self, snapshot: &Snapshot) -> Result<(), Error> {
        if self.size_bytes() > COUNTED_BYTES_MAX {
            self.guess_usage();
            return Ok(());
        }
        // Values in the log count as the pages that they would take.
        let bound = snapshot.table_bytes()? + split_bytes(snapshot.used_files.value_bytes()) + EMPTY_BYTES;
        let mut usage = self.usage();
        usage.bound = bound;
        usage.counted = true;
        Ok(())
    }

    /// Estimates the usage without reading the file.
    pub(crate) fn guess_usage(&self) {
        let data = self.row_bytes();
        let index_rows = self.meta().sums.of(TableId::Index).rows;
        let mut usage = self.usage();
        let pages = u128::from(usage.written_pages);
        let written = u128::from(usage.written_data);
        let guess = if written > u128::from(TELLING_BYTES) {
            u64::try_from(u128::from(data) * pages / written).unwrap_or(u64::MAX)
        } else {
            // Only the pages of `index` are far from full. Too high a guess would cost kept history at each start.
            data + (data / 3).min(data / 32 + index_rows * RUN_SLACK_BYTES)
        };
        usage.bound = guess.clamp(data, 2 * data) + EMPTY_BYTES;
        usage.counted = false;
    }

    /// Runs a commit that may drop versions. Re-estimates a large file afterwards, because nothing else lowers its bound.
    /// Values that go from the log leave no pages behind, so they lower the bound of a small file too.
    pub(super) fn following_usage<T>(&self, commit: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        let size = self.size_bytes();
        let in_files = self.used_files().value_bytes();
        let report = commit()?;
        let gone = in_files.saturating_sub(self.used_files().value_bytes());
        if size.max(self.size_bytes()) > COUNTED_BYTES_MAX {
            self.guess_usage();
        } else {
            let mut usage = self.usage();
            usage.bound = usage.bound.saturating_sub(gone);
        }
        Ok(report)
    }

    /// The bytes of pages that one commit can rewrite at most: those in use, if they were counted.
    pub(super) fn rewritten_bytes_max(&self) -> u64 {
        let usage = *self.usage();
        let size = self.size_bytes();
        if usage.counted { usage.bound.min(size) } else { size }
    }

    /// The approximate stored size of all keys and values, with their overhead.
    pub(super) fn row_bytes(&self) -> u64 {
        let meta = *self.meta();
        let small: u64 = SMALL.iter().map(|table| meta.sums.of(*table).rows).sum();
        let data = (meta.totals.live_bytes + meta.totals.dead_bytes).saturating_sub(meta.compression.bytes.saved());
        let rows = |table| meta.sums.of(table).rows;
        data + rows(TableId::History) * VERSION_BYTES + rows(TableId::Index) * RUN_BYTES + small * SMALL_ROW_BYTES
    }
}

impl Snapshot {
    /// The bytes of the pages of all tables. Walks all of them.
    fn table_bytes(&self) -> Result<u64, Error> {
        let stats = |table: redb::TableStats| table.stored_bytes() + table.metadata_bytes() + table.fragmented_bytes();
        let mut bytes = stats(self.txn.open_table(META).in_table("meta")?.stats().in_table("meta")?);
        for id in self.meta.sums.tables() {
            bytes += stats(self.open_table(id)?.stats().in_table(id.name())?);
        }
        Ok(bytes)
    }
}

/// The minimum number of leaves per branch page.
const LEAVES_PER_BRANCH: u64 = 8;
/// The fixed cost of a commit: the header, the allocator state and the first pages of tables.
pub(crate) const COMMIT_BYTES: u64 = 1 << 20;

/// The most bytes that a flush of this many changes and bytes writes, if it drops no version.
pub(crate) fn worst_part_bytes(changes: usize, bytes: usize) -> u64 {
    scattered_bytes(changes, u64::MAX).saturating_add(2 * bytes as u64)
}

/// The most disk space that a sweep step needs. Each visit may rewrite three pages: one of `index`, and the first and
/// last page of a version in `history`. The pages between those two hold no other rows.
pub(super) fn worst_sweep_bytes(rows: usize, in_use: u64) -> u64 {
    scattered_bytes(3 * rows, in_use)
}

/// Each scattered row rewrites its page and a share of the path to it, but a commit can rewrite each page in use once
/// only.
pub(super) fn scattered_bytes(rows: usize, in_use: u64) -> u64 {
    let leaves = rows as u64;
    let pages = leaves + leaves / LEAVES_PER_BRANCH;
    (pages * PAGE_BYTES).min(in_use) + COMMIT_BYTES
}
