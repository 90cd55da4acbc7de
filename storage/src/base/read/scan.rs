//! Finds the newest version at or below a revision in `index`, for one key or for a range.
//!
//! A key's rows are adjacent and sorted newest first, and each row's key names its oldest version. So the first row
//! whose oldest version is at or below the revision contains the answer. That answer may be a tombstone; the caller
//! skips those.

use std::ops::Bound;

use bytes::Bytes;
use redb::{Cursor, ReadOnlyTable, ReadableTable};

use crate::api::error::Error;
use crate::api::types::RevisionPair;
use crate::base::file::errors::InTable;
use crate::base::schema::layout::{self, Indexed};
use crate::base::{BaseReader, Version};

/// The rows of one key that a scan skips one by one before it seeks instead. A seek costs as much as skipping many
/// rows. With this limit, a key with few versions needs no seek, and one with many costs little more than an immediate
/// seek.
pub(crate) const SEEK_AFTER_ROWS: usize = 8;

/// A table that is open for reading.
pub(crate) type ScannedRows = ReadOnlyTable<&'static [u8], &'static [u8]>;

impl BaseReader {
    /// The newest version of `key` at or below `at`, with its revision pair. Errors: `Io`, `Corrupt`.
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

    /// Visits the newest version at or below `at` of each key in [start, end), in key order, tombstones included.
    /// `visit` returns false to stop. Errors: `Io`; `Corrupt` when the scan reaches a corrupt row that it needs.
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
            // Skip the older rows of a visited key. This test comes first: with kept history, it applies to most rows.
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
                // The key has many rows that are too new.
                rows = self.index_from(&layout::index_key(prefix, at))?;
            }
        }
        Ok(())
    }

    /// A cursor in `index` at the row key `start`. It is cheaper than a range, which also looks up its end.
    pub(crate) fn index_from(&self, start: &[u8]) -> Result<Cursor<'_, &'static [u8], &'static [u8]>, Error> {
        self.index.lower_bound(Bound::Included(start)).in_table("index")
    }

    /// Calls `read` with the version of `key` that was written exactly at `at`, borrowed from its page. Errors: `Io`;
    /// `Corrupt`, also if there is no such version.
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

/// The key whose rows a scan is passing.
#[derive(Default)]
struct CurrentKey {
    prefix: Vec<u8>,
    rows_skipped: usize,
    /// True once the key's version was found, so that its remaining rows are older ones.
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

    /// Counts a skipped row. True if it is time to seek.
    fn skip_row(&mut self) -> bool {
        self.rows_skipped = (self.rows_skipped + 1) % SEEK_AFTER_ROWS;
        self.rows_skipped == 0
    }
}
