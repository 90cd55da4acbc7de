//! Reads of base: the newest version at or below a revision, for one key, for a range, and changes in order.

use std::ops::Bound;

use bytes::Bytes;
use redb::{Cursor, ReadOnlyTable, ReadableTable};

use crate::api::error::Error;
use crate::api::types::RevisionPair;
use crate::base::file::errors::InTable;
use crate::base::schema::layout::{self, Indexed};
use crate::base::{BaseReader, Version};

/// Rows of one key that a scan steps over before it seeks. A seek costs as much as many steps.
/// This limit keeps the worst case close to an immediate seek, and avoids the seek for keys with few versions.
pub(crate) const SEEK_AFTER_ROWS: usize = 8;

pub(crate) type ScannedRows = ReadOnlyTable<&'static [u8], &'static [u8]>;

impl BaseReader {
    /// The newest version of `key` at or below `at`, with its place. Errors: `Io`, `Corrupt`.
    pub(crate) fn get(&self, key: &[u8], at: RevisionPair) -> Result<Option<(RevisionPair, Version)>, Error> {
        let prefix = layout::key_prefix(key);
        let mut rows = self.index_from(&layout::index_key(&prefix, at))?;
        let Some((key, row)) = rows.next().in_table("index")? else { return Ok(None) };
        let (found, _) = layout::split_index_key(key.value())?;
        if found != prefix {
            return Ok(None);
        }

        let (at, version) = layout::read_index_row(key.value(), row.value())?.newest(at)?;
        Ok(Some((at, version.to_version())))
    }

    /// For each key from `start` on (inclusive) and below `end` (no end if `None`) that has a version at or below `at`:
    /// the newest such version, tombstones included, in key order. `visit` returns false to stop; the key it stopped at
    /// was visited. Errors: `Io`, `Corrupt`, at the first row concerned.
    pub(crate) fn scan(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: RevisionPair,
        visit: &mut dyn FnMut(Bytes, RevisionPair, Version) -> bool,
    ) -> Result<(), Error> {
        if end.is_some_and(|end| end <= start) {
            return Ok(());
        }

        let end = end.map(layout::key_prefix);
        let mut rows = self.index_from(&layout::key_prefix(start))?;
        let mut current = CurrentKey::default();

        while let Some((key, row)) = rows.next().in_table("index")? {
            // Kept history makes such older rows the most frequent ones.
            if current.is_visited && key.value().starts_with(&current.prefix) {
                if current.skip_row() {
                    rows = self.index_from(&layout::after_key(&current.prefix))?;
                }
                continue;
            }
            if end.as_deref().is_some_and(|end| key.value() >= end) {
                break;
            }

            let (prefix, oldest) = layout::split_index_key(key.value())?;
            current.enter(prefix);
            if oldest <= at {
                current.is_visited = true;
                let (found, version) = layout::read_index_row(key.value(), row.value())?.newest(at)?;
                if !visit(layout::unescape(prefix)?, found, version.to_version()) {
                    return Ok(());
                }
            } else if current.skip_row() {
                rows = self.index_from(&layout::index_key(prefix, at))?;
            }
        }
        Ok(())
    }

    /// A cursor in `index` at `start`. Cheaper than a range, which also looks up its end.
    pub(crate) fn index_from(&self, start: &[u8]) -> Result<Cursor<'_, &'static [u8], &'static [u8]>, Error> {
        self.index.lower_bound(Bound::Included(start)).in_table("index")
    }

    /// Calls `read` with a version borrowed from its index page. Errors: `Io`; `Corrupt`, also if it is missing.
    pub(crate) fn indexed<T>(
        &self,
        key: &[u8],
        at: RevisionPair,
        read: impl FnOnce(Indexed<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let prefix = layout::key_prefix(key);
        let row_key = layout::index_key(&prefix, at);
        let missing = || layout::missing("index", &row_key);

        let (key, row) = self.index_from(&row_key)?.next().in_table("index")?.ok_or_else(missing)?;
        if layout::split_index_key(key.value())?.0 != prefix {
            return Err(missing());
        }

        let (found, version) = layout::read_index_row(key.value(), row.value())?.newest(at)?;
        if found == at { read(version) } else { Err(missing()) }
    }
}

/// The state of a scan within the rows of one key.
#[derive(Default)]
struct CurrentKey {
    prefix: Vec<u8>,
    rows_skipped: usize,
    is_visited: bool,
}

impl CurrentKey {
    /// Resets the state when a new key begins.
    fn enter(&mut self, prefix: &[u8]) {
        if self.prefix != prefix {
            self.prefix.clear();
            self.prefix.extend_from_slice(prefix);
            self.rows_skipped = 0;
            self.is_visited = false;
        }
    }

    /// Counts a row rows_skipped over; true if it is time to seek.
    fn skip_row(&mut self) -> bool {
        self.rows_skipped = (self.rows_skipped + 1) % SEEK_AFTER_ROWS;
        self.rows_skipped == 0
    }
}
