//! Finds the newest version at or below a revision in `index`, for one key or for a range.
//!
//! A key's rows are adjacent and sorted newest first, and each row's key names its oldest version. So the first row
//! whose oldest version is at or below the revision contains the answer. That answer may be a tombstone; the caller
//! skips those.
//!
//! A read that needs no tombstones leaves `kept_index` alone, unless its revision is compacted.

use std::ops::Bound;

use bytes::{Bytes, BytesMut};
use redb::{ReadOnlyTable, ReadableTable};

use super::merged_rows::MergedRows;
use crate::db::file::errors::InTable;
use crate::db::schema::layout::{self, Indexed, VersionAt, Versions};
use crate::db::{DbReader, Version};
use crate::model::error::Error;
use crate::model::types::RevisionPair;

/// The rows of one key that a scan skips one by one before it seeks instead. A seek costs as much as skipping many
/// rows. With this limit, a key with few versions needs no seek, and one with many costs little more than an immediate
/// seek.
pub(crate) const SEEK_AFTER_ROWS: usize = 8;

/// The most memory that a key of a scan shares with its neighbours.
const BLOCK_BYTES_MAX: usize = 4096;

/// A table that is open for reading.
pub(crate) type ScannedRows = ReadOnlyTable<&'static [u8], &'static [u8]>;

/// The tombstones that a read must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tombstones {
    /// All that are stored, as a read of kept history needs them.
    All,
    /// A key with a compacted tombstone may count as one without any version. That is all the same to a caller who only
    /// asks which keys exist.
    Uncompacted,
}

impl DbReader {
    /// The newest version of `key` at or below `at`, with its revision pair. Errors: `Io`, `Corrupt`.
    pub(crate) fn get(&self, key: &[u8], at: RevisionPair) -> Result<Option<VersionAt>, Error> {
        self.find_row(key, at, Tombstones::All, |mut row| row.newest(at).map(owned))
    }

    /// Like `get`, but `None` for a key that does not exist at `at`.
    pub(crate) fn get_live(&self, key: &[u8], at: RevisionPair) -> Result<Option<VersionAt>, Error> {
        let found = self.find_row(key, at, Tombstones::Uncompacted, |mut row| row.newest(at).map(owned))?;
        Ok(found.filter(|(_, version)| *version != Version::Tombstone))
    }

    /// Like `get`, and also returns the stored version before that one, unless the key is created there. Most lie in
    /// the same row.
    pub(crate) fn get_with_previous(
        &self,
        key: &[u8],
        at: RevisionPair,
    ) -> Result<Option<(VersionAt, Option<VersionAt>)>, Error> {
        let read = |mut row: Versions<'_>| Ok((owned(row.newest(at)?), row.next().transpose()?.map(owned)));
        Ok(match self.find_row(key, at, Tombstones::All, read)? {
            Some((created @ (_, Version::Put { version: 1, .. }), _)) => Some((created, None)),
            Some((found, None)) => {
                let previous = self.get(key, found.0.before())?;
                Some((found, previous))
            }
            found => found,
        })
    }

    /// Calls `read` with the row that has the newest version of `key` at or below `at`, borrowed from its page.
    fn find_row<T>(
        &self,
        key: &[u8],
        at: RevisionPair,
        tombstones: Tombstones,
        read: impl FnOnce(Versions<'_>) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        let start = layout::index_key_of(key, at);
        let (prefix, _) = start.split_at(start.len() - layout::PAIR_BYTES);

        // A key's rows in `kept_index` are its older ones, so the first table with a row has the answer.
        for table in std::iter::once(&self.index).chain(self.kept_index_for(at, tombstones)) {
            let mut rows = table.lower_bound(Bound::Included(start.as_slice())).in_table("index")?;
            if let Some((key, row)) = rows.next().in_table("index")?
                && layout::split_index_key(key.value())?.0 == prefix
            {
                return read(layout::read_index_row(key.value(), row.value())?).map(Some);
            }
        }
        Ok(None)
    }

    /// `kept_index`, if a read at `at` may need one of its rows.
    fn kept_index_for(&self, at: RevisionPair, tombstones: Tombstones) -> Option<&ScannedRows> {
        let is_needed = tombstones == Tombstones::All || at < RevisionPair::last_of(self.meta.moved_upto);
        self.kept_index.as_ref().filter(|_| is_needed)
    }

    /// Visits the newest version at or below `at` of each key in [start, end), in key order, with `tombstones`.
    /// `visit` returns false to stop. Errors: `Io`; `Corrupt` when the scan reaches a corrupt row that it needs.
    pub(crate) fn scan(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: RevisionPair,
        tombstones: Tombstones,
        visit: &mut impl FnMut(Bytes, RevisionPair, Version) -> bool,
    ) -> Result<(), Error> {
        let mut buffer = ScanBuffer::default();
        self.scan_borrowed(start, end, at, tombstones, |key, mut row| {
            let (found, version) = row.newest(at)?;
            Ok(visit(buffer.copy(key), found, version.to_version_with(|value| buffer.copy(value))))
        })
    }

    /// The first key in [start, end) that has a version at or below `at`, and passes `test`. Errors: `Io`, `Corrupt`.
    pub(crate) fn find_key(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: RevisionPair,
        mut test: impl FnMut(&[u8]) -> bool,
    ) -> Result<Option<Bytes>, Error> {
        let mut found = None;
        self.scan_borrowed(start, end, at, Tombstones::All, |key, _| {
            found = test(key).then(|| Bytes::copy_from_slice(key));
            Ok(found.is_none())
        })?;
        Ok(found)
    }

    /// Like `scan`, but visits each key with the row that has its version. Both are borrowed from their page.
    fn scan_borrowed(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        at: RevisionPair,
        tombstones: Tombstones,
        mut visit: impl FnMut(&[u8], Versions<'_>) -> Result<bool, Error>,
    ) -> Result<(), Error> {
        if end.is_some_and(|end| end <= start) {
            return Ok(());
        }

        let kept_index = self.kept_index_for(at, tombstones);
        let seek = |start: &[u8]| MergedRows::new(&self.index, kept_index, Bound::Included(start)).in_table("index");
        let end = end.map(layout::key_prefix);
        let mut rows = seek(&layout::key_prefix(start))?;
        let mut current = CurrentKey::default();

        while let Some((key, row)) = rows.next().in_table("index")? {
            // Skip the older rows of a visited key. This test comes first: it may apply to most rows.
            if current.is_visited && key.value().starts_with(&current.prefix) {
                if current.skip_row() {
                    rows = seek(&layout::after_key(&current.prefix))?;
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
                let versions = layout::read_index_row(key.value(), row.value())?;
                if !visit(&layout::unescaped(prefix)?, versions)? {
                    return Ok(());
                }
            } else if current.skip_row() {
                // The key has many rows that are too new.
                rows = seek(&layout::index_key(prefix, at))?;
            }
        }
        Ok(())
    }

    /// A cursor over both partitions of the index, at the row key `start`.
    pub(crate) fn index_from(&self, start: &[u8]) -> Result<MergedRows<'_>, Error> {
        MergedRows::new(&self.index, self.kept_index.as_ref(), Bound::Included(start)).in_table("index")
    }

    /// The partitions of the index, in the order of a key's rows.
    pub(crate) fn index_tables(&self) -> impl Iterator<Item = &ScannedRows> {
        std::iter::once(&self.index).chain(&self.kept_index)
    }

    /// Calls `read` with the version of `key` that was written exactly at `at`, borrowed from its page. Errors: `Io`;
    /// `Corrupt`, also if there is no such version.
    pub(crate) fn indexed<T>(
        &self,
        key: &[u8],
        at: RevisionPair,
        read: impl FnOnce(Indexed<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let missing = || layout::missing("index", &layout::index_key(&layout::key_prefix(key), at));
        let read_exact = |mut row: Versions<'_>| match row.newest(at)? {
            (found, version) if found == at => read(version),
            _ => Err(missing()),
        };
        self.find_row(key, at, Tombstones::All, read_exact)?.ok_or_else(missing)
    }
}

fn owned((at, version): (RevisionPair, Indexed<'_>)) -> VersionAt {
    (at, version.to_version())
}

/// Memory for the keys and small values of a scan, which saves an allocation for each.
///
/// A key pins its whole block. So the blocks begin small, and double up to `BLOCK_BYTES_MAX`.
#[derive(Default)]
pub(super) struct ScanBuffer {
    spare: BytesMut,
    copied_bytes: usize,
}

impl ScanBuffer {
    #[inline]
    pub(super) fn copy(&mut self, bytes: &[u8]) -> Bytes {
        self.copied_bytes += bytes.len();
        if bytes.len() > self.spare.capacity() {
            // A long key would leave much of a block unused.
            if bytes.len() > BLOCK_BYTES_MAX / 8 {
                return Bytes::copy_from_slice(bytes);
            }
            self.spare = BytesMut::with_capacity(self.copied_bytes.min(BLOCK_BYTES_MAX));
        }
        self.spare.extend_from_slice(bytes);
        self.spare.split().freeze()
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
        // The scan has skipped all rows of a visited key.
        if self.is_visited || self.prefix != prefix {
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
