//! Reads changes from the database file in revision order, as a watch that starts in the past needs them.
//!
//! `changes` gives the order, the key and a large value. Each version is joined with its entry in `index`, which has
//! the version triple, the lease and a small value. `index` can also list where the changes of a few keys lie.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use redb::ReadableTable;

use super::scan::{ScanBuffer, ScannedRows};
use super::value_chunks::PinnedValue;
use crate::db::DbReader;
use crate::db::file::errors::InTable;
use crate::db::schema::layout::{self, ChangeRow, ChangeValue, Indexed, Stored};
use crate::db::schema::row_cursor::RowCursor;
use crate::db::schema::tables::TableId;
use crate::model::change::{Change, ChangeKind};
use crate::model::change_selection::{Candidate, ChangeList, Choice, LoadedChange};
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

/// A seek costs about as much as visiting this many rows.
const SEEK_ROWS: usize = 8;
/// A read that skips a value of more bytes than this seeks past its chunks, and so leaves their pages alone.
const SEEK_PAST_BYTES: u64 = 8 << 10;
/// The most versions that are joined with `index` together. Each keeps its page in memory until then.
const JOINED_VERSIONS_MAX: usize = 1024;

impl DbReader {
    /// The changes from the revision `from` up to `upto`, in order. Stops after the revision in which their keys and
    /// values reach about `max_bytes`.
    ///
    /// Leaves out compacted versions that are stored as deltas: they are slow to read, and their source may be gone.
    /// Errors: `Io`, `Corrupt`.
    pub(crate) fn changes(&self, from: Revision, upto: Revision, max_bytes: usize) -> Result<Vec<Arc<Change>>, Error> {
        self.changes_cut(RevisionPair { main: from, sub: 0 }, upto, max_bytes, usize::MAX)
    }

    /// Like `changes`, but ends even within a revision once the changes weigh `cut_bytes`.
    pub(crate) fn changes_cut(
        &self,
        from: RevisionPair,
        upto: Revision,
        max_bytes: usize,
        cut_bytes: usize,
    ) -> Result<Vec<Arc<Change>>, Error> {
        let mut changes: Vec<Arc<Change>> = Vec::new();
        if from.main > upto {
            return Ok(changes);
        }

        let start = layout::change_key(from);
        let mut weight = 0;
        let mut rows = self.changes.lower_bound(Bound::Included(start.as_slice())).in_table("history")?;
        let mut bytes = 0;
        let mut last = None;
        let mut reader = self.files.caching_reader();
        let wanted = |at: RevisionPair, bytes: usize, last: Option<Revision>| {
            at.main <= upto && (bytes < max_bytes || last.is_none_or(|last| last == at.main))
        };

        while let Some(version) = PinnedValue::next(&mut rows, |at| weight < cut_bytes && wanted(at, bytes, last))? {
            if self.lacks_whole_value(&version)? {
                bytes += version.row_bytes();
                continue;
            }

            let version = self.fetched(version, &mut reader)?;
            let change = self.change(&version)?;

            // A compressed value is far larger in memory than in its row.
            bytes += version.row_bytes().max(change.data_bytes().saturating_sub(layout::INLINE_MAX_BYTES));
            if let ChangeKind::Put { value, .. } = &change.kind {
                bytes += value.len().min(layout::INLINE_MAX_BYTES);
            }

            weight += change.weight();
            last = Some(change.at.main);
            changes.push(Arc::new(change));
        }
        Ok(changes)
    }

    /// Offers the changes from `from` up to `upto` to `choose`, in order, and adds those that it loads to `loaded`.
    /// Returns false if `choose` has stopped the read. Leaves out what `changes` does. Errors: `Io`, `Corrupt`.
    pub(crate) fn select_changes(
        &self,
        from: RevisionPair,
        upto: Revision,
        choose: &mut dyn FnMut(Candidate<'_>) -> Choice,
        loaded: &mut Vec<LoadedChange>,
    ) -> Result<bool, Error> {
        let seek = |at| self.changes.lower_bound(Bound::Included(layout::change_key(at).as_slice()));
        let mut rows = seek(from).in_table("history")?;
        let mut reader = self.files.caching_reader();
        let mut versions = Vec::new();
        let mut is_stopped = false;

        while !is_stopped && let Some((row_key, row)) = rows.peek_next().in_table("history")? {
            visited!(1);
            let at = layout::read_change_key(row_key.value()).map_err(|_| layout::belongs_nowhere(row_key.value()))?;
            if at.main > upto {
                break;
            }
            let verified = || layout::read_change_row(row_key.value(), row.value());
            let ChangeRow { key, value } = layout::checked_change_row(row.value()).or_else(|_| verified())?;
            let weight = weight(key.len(), value.len().unwrap_or(layout::INLINE_MAX_BYTES as u64));

            let choice = choose(Candidate { at, key, is_tombstone: value == ChangeValue::Tombstone, weight });
            if matches!(choice, Choice::Skip | Choice::Stop) {
                // A corrupt key must not make a watch skip its event. Loading verifies the other rows.
                verified()?;
            }

            match choice {
                Choice::Stop => is_stopped = true,
                Choice::Skip if value.len().is_some_and(|len| len > SEEK_PAST_BYTES) => {
                    rows = seek(RevisionPair { sub: at.sub + 1, ..at }).in_table("history")?;
                }
                Choice::Skip => {
                    rows.next().in_table("history")?;
                    while rows.peek_next().in_table("history")?.is_some_and(|(key, _)| layout::is_chunk(key.value())) {
                        rows.next().in_table("history")?;
                    }
                }
                Choice::Load | Choice::LoadWithPrevious => {
                    if let Some(version) = PinnedValue::next(&mut rows, |_| true)?
                        && !self.lacks_whole_value(&version)?
                    {
                        versions.push((self.fetched(version, &mut reader)?, choice));
                    }
                    if versions.len() == JOINED_VERSIONS_MAX {
                        self.join_all(&std::mem::take(&mut versions), loaded)?;
                    }
                }
            }
        }

        self.join_all(&versions, loaded)?;
        Ok(!is_stopped)
    }

    /// Appends the changes of `versions` to `loaded`. Their entries in `index` are read in its order, so that keys
    /// which lie close together share a descent.
    fn join_all(&self, versions: &[(PinnedValue<'_>, Choice)], loaded: &mut Vec<LoadedChange>) -> Result<(), Error> {
        let mut by_key = Vec::with_capacity(versions.len());
        for (version, choice) in versions.iter().rev() {
            by_key.push((version.row()?.key, version, *choice));
        }
        // The sort is stable, so a key's newest version comes first, as in `index`.
        by_key.sort_by_key(|(key, ..)| *key);

        let mut rows = RowCursor::new(&self.index, "index");
        let mut buffer = ScanBuffer::default();
        let mut changes = Vec::with_capacity(versions.len());
        let mut previous_values = Vec::new();
        for (key, version, choice) in by_key {
            let start = layout::index_key_of(key, version.at);
            rows.skip_to(&start)?;
            if let Some((row_key, row)) = rows.peek()?
                && layout::split_index_key(row_key.value())?.0 == layout::split_index_key(&start)?.0
                && let mut entries = layout::read_index_row(row_key.value(), row.value())?
                && let (at, entry) = entries.newest(version.at)?
                && at == version.at
            {
                let change = joined(version, entry, &mut buffer)?;
                let older = if choice == Choice::LoadWithPrevious { entries.next().transpose()? } else { None };
                let previous = older.and_then(|(at, entry)| previous_of(&change, at, entry, &mut buffer));
                if let (Some(_), Some((at, Indexed::Put { value: Stored::InChanges(_), .. }))) = (&previous, older) {
                    previous_values.push((changes.len(), at));
                }
                changes.push((Arc::new(change), previous));
            } else {
                // The entry lies in `kept_index`, or is missing.
                changes.push((Arc::new(self.change(version)?), None));
            }
        }

        self.each_value(&mut previous_values, |index, fetched| {
            if let Some((_, Some(Change { kind: ChangeKind::Put { value, .. }, .. }))) = changes.get_mut(index) {
                *value = fetched;
            }
        })?;

        let first = loaded.len();
        let shared =
            |(change, previous): (_, Option<Change>)| LoadedChange { change, previous: previous.map(Arc::new) };
        loaded.extend(changes.into_iter().map(shared));
        loaded.split_at_mut(first).1.sort_by_cached_key(|loaded| loaded.change.at);
        Ok(())
    }

    /// Adds the changes of the keys in [start, end) from `from` on to `list`, until that is abandoned. Errors: `Io`,
    /// `Corrupt`.
    pub(crate) fn list_changes(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        from: RevisionPair,
        list: &mut ChangeList,
    ) -> Result<(), Error> {
        let start = layout::key_prefix(start);
        let end = end.map(layout::key_prefix);
        // No version in `kept_index` is above `moved_upto`.
        let tables = if from.main <= self.meta.moved_upto { 2 } else { 1 };
        self.index_tables().take(tables).try_for_each(|table| list_from(table, &start, end.as_deref(), from, list))
    }

    /// The number of versions in the database file, including compacted ones not yet dropped.
    pub(crate) fn changes_stored(&self) -> u64 {
        self.meta.sums.of(TableId::Changes).rows
    }

    /// Joins a version in `changes` with its entry in `index`.
    pub(super) fn change(&self, stored: &PinnedValue<'_>) -> Result<Change, Error> {
        self.indexed(stored.row()?.key, stored.at, |version| joined(stored, version, &mut ScanBuffer::default()))
    }
}

/// `list_changes` for one partition of the index. `start` and `end` are escaped keys.
fn list_from(
    table: &ScannedRows,
    start: &[u8],
    end: Option<&[u8]>,
    from: RevisionPair,
    list: &mut ChangeList,
) -> Result<(), Error> {
    let seek = |start: &[u8]| table.lower_bound(Bound::Included(start)).in_table("index");
    let mut rows = seek(start)?;
    list.spend(SEEK_ROWS);

    while !list.is_abandoned()
        && let Some((row_key, row)) = rows.next().in_table("index")?
        && end.is_none_or(|end| row_key.value() < end)
    {
        let (prefix, _) = layout::split_index_key(row_key.value())?;
        let is_own = |other: &[u8]| other.starts_with(prefix);
        if !rows.peek_next().in_table("index")?.is_some_and(|(next, _)| is_own(next.value())) {
            list_row(row_key.value(), row.value(), from, list)?;
            continue;
        }

        // A key's rows are sorted newest first. So begin at the row that contains `from`, and walk backwards: then a
        // key with very many versions costs only those that fit into the list.
        rows = seek(&layout::index_key(prefix, from))?;
        if let Some((key, row)) = rows.peek_next().in_table("index")?
            && is_own(key.value())
        {
            list_row(key.value(), row.value(), from, list)?;
        }
        while !list.is_abandoned()
            && let Some((key, row)) = rows.prev().in_table("index")?
            && is_own(key.value())
            && layout::split_index_key(key.value())?.1.main <= list.upto
        {
            list_row(key.value(), row.value(), from, list)?;
        }
        rows = seek(&layout::after_key(prefix))?;
        list.spend(2 * SEEK_ROWS);
    }
    Ok(())
}

/// Adds the versions in a row of `index` that are not below `from`.
fn list_row(row_key: &[u8], row: &[u8], from: RevisionPair, list: &mut ChangeList) -> Result<(), Error> {
    visited!(1);
    list.spend(1);
    for version in layout::read_index_row(row_key, row)? {
        let (at, version) = version?;
        if at < from {
            break;
        }
        list.add(at, weight(row_key.len(), version.value_len()));
    }
    Ok(())
}

/// The weight of a change with a key and a value of these lengths.
fn weight(key_len: usize, value_len: u64) -> usize {
    Change::OVERHEAD + key_len + u32::try_from(value_len).unwrap_or(u32::MAX) as usize
}

/// The version that `change` replaces, from the next older entry of its row. A value in `changes` is left empty. `None`
/// also for a value that is far larger than the change, because the caller has counted only the change's weight.
fn previous_of(change: &Change, at: RevisionPair, entry: Indexed<'_>, buffer: &mut ScanBuffer) -> Option<Change> {
    let Indexed::Put { create, version, lease, value } = entry else { return None };
    if change.creates_key() || at.main == change.at.main || entry.value_len() > 2 * change.weight() as u64 {
        return None;
    }
    let value = if let Stored::Inline(value) = value { buffer.copy(value) } else { Bytes::new() };
    Some(Change { key: change.key.clone(), at, kind: ChangeKind::Put { create, version, lease, value } })
}

/// Builds a change from a version's rows in `changes` and its entry in `index`.
fn joined(stored: &PinnedValue<'_>, version: Indexed<'_>, buffer: &mut ScanBuffer) -> Result<Change, Error> {
    let at = stored.at;
    let ChangeRow { key, value: in_history } = stored.row()?;
    let key = buffer.copy(key);
    let kind = match (version, in_history) {
        (Indexed::Tombstone, ChangeValue::Tombstone) => ChangeKind::Tombstone,
        (Indexed::Put { create, version, lease, value }, in_history) => {
            let value = match (value, in_history) {
                (Stored::Inline(value), ChangeValue::InIndex) => buffer.copy(value),
                (Stored::InChanges(len), in_history) if in_history.len() == Some(len) => stored.value(),
                _ => return Err(disagree(at)),
            };
            ChangeKind::Put { create, version, lease, value }
        }
        _ => return Err(disagree(at)),
    };
    Ok(Change { key, at, kind })
}

pub(super) fn disagree(at: RevisionPair) -> Error {
    Error::corrupt("history", format!("index and history disagree at revision {}, change {}", at.main, at.sub))
}
