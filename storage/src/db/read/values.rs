//! Reads the values that `index` does not contain, from `changes`, by the revision pair of their put.

use std::ops::Bound;

use bytes::Bytes;
use redb::{Cursor, ReadableTable};

use super::changes::disagree;
use super::decoding::decoded;
use super::value_chunks::PinnedValue;
use crate::db::DbReader;
use crate::db::file::errors::InTable;
use crate::db::schema::layout::{self, ChangeValue, Encoding};
use crate::model::change::ChangeKind;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

/// A cursor in `changes`.
type ChangeCursor<'s> = Cursor<'s, &'static [u8], &'static [u8]>;

/// Reads values one by one, without a seek from one version to the next.
pub(crate) struct ValueCursor<'s> {
    db: &'s DbReader,
    last: Option<(Revision, ChangeCursor<'s>)>,
}

impl ValueCursor<'_> {
    /// The value of the put at `at`, and how it is stored. Errors: as `DbReader::value`.
    pub(crate) fn read(&mut self, at: RevisionPair) -> Result<(Bytes, Option<Encoding>), Error> {
        let db = self.db;
        let version = db.fetched(db.read_version(&mut self.last, at)?, &mut db.files.caching_reader())?;
        Ok((db.value_of(&version)?, version.encoding()?))
    }
}

impl DbReader {
    pub(crate) fn value_cursor(&self) -> ValueCursor<'_> {
        ValueCursor { db: self, last: None }
    }

    /// The value of the put at `at`, wherever it is stored. Errors: `Io`; `Corrupt`, also if there is no such put.
    pub(crate) fn value(&self, at: RevisionPair) -> Result<Bytes, Error> {
        self.value_of(&self.fetched(self.read_version(&mut None, at)?, &mut self.files.caching_reader())?)
    }

    /// Like `value`, given that of another put. A delta from that put then needs none of the deltas behind it.
    pub(crate) fn value_beside(&self, at: RevisionPair, known: Option<(RevisionPair, Bytes)>) -> Result<Bytes, Error> {
        let Some((known_at, known)) = known else { return self.value(at) };
        if at == known_at {
            return Ok(known);
        }

        let version = self.read_version(&mut None, at)?;
        match version.encoding()? {
            Some(encoding) if encoding.next == Some(known_at) => decoded(&version, encoding, &known),
            _ => self.value_of(&self.fetched(version, &mut self.files.caching_reader())?),
        }
    }

    /// Sorts `wanted` into disk order, and calls `each` with the number of each revision pair and the value of its put.
    /// Errors: as `value`.
    pub(crate) fn each_value(
        &self,
        wanted: &mut [(usize, RevisionPair)],
        mut each: impl FnMut(usize, Bytes),
    ) -> Result<(), Error> {
        let mut last = None;
        let mut reader = self.files.caching_reader();
        wanted.sort_unstable_by_key(|(_, at)| *at);
        for (number, at) in wanted {
            each(*number, self.value_of(&self.fetched(self.read_version(&mut last, *at)?, &mut reader)?)?);
        }
        Ok(())
    }

    /// The values of these puts, in the given order, on their pinned pages. The values must be stored in `changes`.
    /// Errors: as `value`.
    pub(crate) fn on_pages(&self, revision_pairs: &[RevisionPair]) -> Result<Vec<PinnedValue<'_>>, Error> {
        let mut last = None;
        let mut reader = self.files.caching_reader();
        in_disk_order(revision_pairs, |at| {
            let version = self.fetched(self.read_version(&mut last, at)?, &mut reader)?;
            if version.row()?.value.len().is_some() { Ok(version) } else { Err(disagree(at)) }
        })
    }

    /// The values of these puts, in the given order.
    #[cfg(test)]
    pub(crate) fn values(&self, revision_pairs: &[RevisionPair]) -> Result<Vec<Bytes>, Error> {
        let mut wanted = Vec::from_iter(revision_pairs.iter().copied().enumerate());
        let mut values = std::collections::BTreeMap::new();
        self.each_value(&mut wanted, |position, value| drop(values.insert(position, value)))?;
        Ok(values.into_values().collect())
    }

    fn value_of(&self, version: &PinnedValue<'_>) -> Result<Bytes, Error> {
        match version.row()?.value {
            ChangeValue::Here(_)
            | ChangeValue::Cut { .. }
            | ChangeValue::InValueFile(_)
            | ChangeValue::Encoded { .. } => Ok(version.value()),
            ChangeValue::Tombstone => Err(Error::corrupt("history", "a deletion where a put was expected")),
            ChangeValue::NotKept => Err(Error::value_not_kept(version.at.main, self.applied().compacted)),
            ChangeValue::InIndex => match self.change(version)?.kind {
                ChangeKind::Put { value, .. } => Ok(value),
                ChangeKind::Tombstone => Err(disagree(version.at)),
            },
        }
    }

    /// Reads the version at `at` from `changes`. `last` has the revision and the cursor of the previous read, which
    /// saves a seek if the two versions are adjacent. Errors: `Io`; `Corrupt`, also if the version is missing.
    fn read_version<'s>(
        &'s self,
        last: &mut Option<(Revision, ChangeCursor<'s>)>,
        at: RevisionPair,
    ) -> Result<PinnedValue<'s>, Error> {
        let neighbour = last.take().filter(|(last, _)| at.main == *last || at.main == last.next());
        if let Some((_, mut rows)) = neighbour
            && let Some(version) = PinnedValue::next(&mut rows, |found| found == at)?
        {
            *last = Some((at.main, rows));
            return Ok(version);
        }
        let row_key = layout::change_key(at);
        let mut rows = self.changes.lower_bound(Bound::Included(row_key.as_slice())).in_table("history")?;
        let version =
            PinnedValue::next(&mut rows, |found| found == at)?.ok_or_else(|| layout::missing("history", &row_key))?;
        *last = Some((at.main, rows));
        Ok(version)
    }
}

/// Calls `fetch` for each revision pair in ascending order. Returns the results in the given order.
fn in_disk_order<T>(
    revision_pairs: &[RevisionPair],
    mut fetch: impl FnMut(RevisionPair) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    let mut order: Vec<(usize, RevisionPair)> = revision_pairs.iter().copied().enumerate().collect();
    order.sort_unstable_by_key(|(_, at)| *at);
    let mut found = Vec::with_capacity(revision_pairs.len());
    for (asked, at) in order {
        found.push((asked, fetch(at)?));
    }
    found.sort_unstable_by_key(|(asked, _)| *asked);
    Ok(found.into_iter().map(|(_, fetched)| fetched).collect())
}
