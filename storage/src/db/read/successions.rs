//! Looks many changes up in `index`, each with the version before it.
//!
//! Changes that follow each other lie anywhere in `index`. So a batch of them is sorted by key, and one cursor finds
//! them all. A cursor may meet a corrupt page that its key does not need. Whatever it does not find is therefore looked
//! up alone, which decides.

use std::cmp::Reverse;
use std::ops::Bound;

use bytes::Bytes;
use redb::ReadableTable;

use super::decoding::CHAIN_MAX;
use super::scan::ScannedRows;
use crate::db::codec::{self, Beginning, COPY_BYTES_MIN, DICTIONARY};
use crate::db::schema::layout::{self, ChangeValue, VersionAt};
use crate::db::schema::row_cursor::RowCursor;
use crate::db::{DbReader, IndexValue, Version};
use crate::model::error::Error;
use crate::model::types::RevisionPair;

/// A walk reads ahead so many changes, or so many bytes of their keys.
const BATCH_CHANGES: usize = 4096;
const BATCH_KEY_BYTES: usize = 1 << 20;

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

    /// Like `each_in_order`, oldest first. `visit` also gets the lookup of each `wanted` change, and `None` for others.
    pub(crate) fn each_succession(
        &self,
        (mut from, upto): (Bound<RevisionPair>, Bound<RevisionPair>),
        wanted: &dyn Fn(RevisionPair, &[u8]) -> bool,
        visit: &mut dyn FnMut(RevisionPair, &[u8], Lookup) -> bool,
    ) -> Result<bool, Error> {
        loop {
            let mut changes = Vec::new();
            let mut key_bytes = 0;
            let walked = self.each_in_order((from, upto), false, &mut |at, key| {
                changes.push((at, Bytes::copy_from_slice(key)));
                key_bytes += key.len();
                from = Bound::Excluded(at);
                changes.len() < small!(BATCH_CHANGES, 3) && key_bytes < BATCH_KEY_BYTES
            });

            // The changes before a corrupt row are visited too.
            let mut found = changes.iter().zip(self.look_up(&changes, wanted));
            if !found.all(|((at, key), lookup)| visit(*at, key, lookup)) {
                return Ok(false);
            }
            if walked? {
                return Ok(true);
            }
        }
    }

    /// For each change, false if it is certainly no put of a value that begins with `prefix`. Decodes no value.
    pub(crate) fn may_begin_with(&self, changes: &[(RevisionPair, Bytes)], prefix: &[u8]) -> Vec<bool> {
        let may_begin = |(at, lookup): (RevisionPair, Lookup)| match lookup {
            Ok(Some(((found, version), _))) if found == at => match version {
                Version::Tombstone => false,
                Version::Put { value: IndexValue::Inline(value), .. } => value.starts_with(prefix),
                Version::Put { .. } => self.rows_may_begin_with(at, prefix).unwrap_or(true),
            },
            _ => true,
        };
        changes.iter().map(|(at, _)| *at).zip(self.look_up(changes, &|_, _| true)).map(may_begin).collect()
    }

    /// The same for a value in `changes`; `None` if its first bytes cannot be told without decoding it.
    fn rows_may_begin_with(&self, mut at: RevisionPair, mut prefix: &[u8]) -> Option<bool> {
        let mut copied_from = None;
        for _ in 0..=CHAIN_MAX {
            let row_key = layout::change_key(at);
            let row = self.changes.get(row_key.as_slice()).ok()??;
            let value = layout::read_change_row(&row_key, row.value()).ok()?.value;
            if copied_from.is_some() && copied_from != value.len() {
                return None;
            }

            let first_bytes = match value {
                ChangeValue::Encoded { encoding, chunk } => match (codec::beginning(chunk)?, encoding.next) {
                    (Beginning::Literals(literals), _) => literals,
                    (Beginning::Copy(distance), None) => {
                        DICTIONARY.get(DICTIONARY.len().checked_sub(distance)?..)?.get(..COPY_BYTES_MIN)?
                    }
                    // A delta begins like the next version, if the distance is that version's length.
                    (Beginning::Copy(distance), Some(next)) => {
                        at = next;
                        prefix = prefix.get(..COPY_BYTES_MIN)?;
                        copied_from = Some(distance as u64);
                        continue;
                    }
                },
                plain => plain.chunk(),
            };
            return Some(first_bytes.iter().zip(prefix).all(|(one, other)| one == other));
        }
        None
    }

    /// The lookups of the `wanted` changes, in the given order.
    fn look_up(&self, changes: &[(RevisionPair, Bytes)], wanted: &dyn Fn(RevisionPair, &[u8]) -> bool) -> Vec<Lookup> {
        let mut lookups: Vec<Lookup> = changes.iter().map(|_| Ok(None)).collect();
        let mut by_key: Vec<_> = changes.iter().zip(&mut lookups).filter(|((at, key), _)| wanted(*at, key)).collect();
        by_key.sort_by_key(|((at, key), _)| (key.as_ref(), Reverse(*at)));

        let mut reader = self.ascending();
        for ((at, key), lookup) in by_key {
            *lookup = reader.get_with_previous(key, *at);
        }
        lookups
    }
}
