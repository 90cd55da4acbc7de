//! Looks many changes up in `index`, each with the version before it.
//!
//! Changes that follow each other lie anywhere in `index`. So a batch of them is sorted by key, and one cursor finds
//! them all. A cursor may meet a corrupt page that its key does not need. Whatever it does not find is therefore looked
//! up alone, which decides.
//!
//! A range is deleted in key order, but its values lie in revision order. So the deletions of one revision are visited
//! in the order of the versions that they end, and a visitor that reads those values reads each page once.

use std::cmp::Reverse;
use std::ops::Bound;

use super::scan::ScannedRows;
use crate::db::schema::layout::{self, VersionAt};
use crate::db::schema::row_cursor::RowCursor;
use crate::db::{DbReader, IndexValue, Version};
use crate::model::error::Error;
use crate::model::types::RevisionPair;

/// A walk reads ahead so many changes, or so many bytes of keys and values. Their pages are then still in the cache
/// when the visitor reads the values.
const BATCH_CHANGES: usize = 4096;
const BATCH_BYTES: u64 = 2 << 20;
/// The same for a batch that has only deletions of one revision. The more it sorts, the more values share a page.
const BATCH_DELETIONS: usize = 128 << 10;
const BATCH_DELETION_BYTES: u64 = 16 << 20;

/// A version that a walk has read from `changes`.
#[derive(Debug)]
pub(crate) struct Visit {
    pub(crate) at: RevisionPair,
    pub(crate) key: Vec<u8>,
    pub(crate) tombstone: bool,
}

impl Visit {
    /// True for two deletions of one revision.
    fn is_deleted_with(&self, other: &Visit) -> bool {
        self.tombstone && other.tombstone && self.at.main == other.at.main
    }
}

/// A version, and the stored one before it unless the key is created there.
pub(crate) type Succession = (VersionAt, Option<VersionAt>);
/// The result of `DbReader::get_with_previous`.
pub(crate) type Lookup = Result<Option<Succession>, Error>;

/// Looks up keys in ascending order, and the versions of one key newest first.
pub(crate) struct AscendingReader<'a> {
    db: &'a DbReader,
    cursors: Vec<RowCursor<'a, ScannedRows>>,
}

impl AscendingReader<'_> {
    /// `DbReader::get_live` for the newest version.
    pub(crate) fn get_live(&mut self, key: &[u8]) -> Result<Option<VersionAt>, Error> {
        match self.within_row(key, RevisionPair::MAX) {
            Ok(Some((put @ (_, Version::Put { .. }), _))) => Ok(Some(put)),
            _ => self.db.get_live(key, RevisionPair::MAX),
        }
    }

    fn get_with_previous(&mut self, key: &[u8], at: RevisionPair) -> Lookup {
        match self.within_row(key, at) {
            Ok(Some((created @ (_, Version::Put { version: 1, .. }), _))) => Ok(Some((created, None))),
            found @ Ok(Some((_, Some(_)))) => found,
            _ => self.db.get_with_previous(key, at),
        }
    }

    /// The newest version at or below `at`, and the next older one of its row.
    fn within_row(&mut self, key: &[u8], at: RevisionPair) -> Lookup {
        let prefix = layout::key_prefix(key);
        let start = layout::index_key(&prefix, at);
        for cursor in &mut self.cursors {
            cursor.skip_to(&start)?;
            if let Some((key, row)) = cursor.peek()?
                && key.value().starts_with(&prefix)
            {
                let mut versions = layout::read_index_row(key.value(), row.value())?;
                let (at, found) = versions.newest(at)?;
                let previous = versions.next().transpose()?.map(|(at, version)| (at, version.to_version()));
                return Ok(Some(((at, found.to_version()), previous)));
            }
        }
        Ok(None)
    }
}

impl DbReader {
    pub(crate) fn ascending(&self) -> AscendingReader<'_> {
        AscendingReader { db: self, cursors: self.index_tables().map(|table| RowCursor::new(table, "index")).collect() }
    }

    /// Like `each_in_order`, oldest first, except among consecutive deletions of one revision. `visit` also gets the
    /// lookup of each `wanted` change, and `None` for others.
    pub(crate) fn each_succession(
        &self,
        (mut from, upto): (Bound<RevisionPair>, Bound<RevisionPair>),
        wanted: &dyn Fn(RevisionPair, &[u8]) -> bool,
        visit: &mut dyn FnMut(Visit, Lookup) -> bool,
    ) -> Result<bool, Error> {
        loop {
            let mut changes: Vec<(Visit, Lookup)> = Vec::new();
            let mut bytes = 0;
            let mut is_one_deletion = true;
            let walked = self.each_in_order((from, upto), false, &mut |at, owner| {
                bytes += owner.key.len() as u64 + owner.value_len;
                let change = Visit { at, key: owner.key.into_owned(), tombstone: owner.is_tombstone };
                is_one_deletion &=
                    changes.first().map_or(change.tombstone, |(first, _)| first.is_deleted_with(&change));
                changes.push((change, Ok(None)));
                from = Bound::Excluded(at);

                if is_one_deletion {
                    changes.len() < small!(BATCH_DELETIONS, 5) && bytes < BATCH_DELETION_BYTES
                } else {
                    changes.len() < small!(BATCH_CHANGES, 3) && bytes < BATCH_BYTES
                }
            });

            // The changes before a corrupt row are visited too.
            self.look_up(&mut changes, wanted);
            for deletions in changes.chunk_by_mut(|(one, _), (next, _)| one.is_deleted_with(next)) {
                deletions.sort_by_cached_key(|(_, lookup)| match lookup {
                    Ok(Some((_, Some((at, Version::Put { value: IndexValue::InChanges(_), .. }))))) => Some(*at),
                    _ => None,
                });
            }
            if !changes.into_iter().all(|(change, lookup)| visit(change, lookup)) {
                return Ok(false);
            }
            if walked? {
                return Ok(true);
            }
        }
    }

    /// Fills in the lookups of the `wanted` changes.
    fn look_up(&self, changes: &mut [(Visit, Lookup)], wanted: &dyn Fn(RevisionPair, &[u8]) -> bool) {
        let mut by_key = Vec::from_iter(changes.iter_mut().map(|(change, lookup)| (&*change, lookup)));
        by_key.retain(|(change, _)| wanted(change.at, &change.key));
        by_key.sort_by_key(|(change, _)| (change.key.as_slice(), Reverse(change.at)));

        let mut reader = self.ascending();
        for (change, lookup) in by_key {
            *lookup = reader.get_with_previous(&change.key, change.at);
        }
    }
}
