//! Reads of base: the newest version at or below a revision, for one key, for a range, and changes in order.

use std::ops::Bound;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use redb::{Cursor, ReadOnlyTable, ReadableTable};

use super::value_chunks::PinnedValue;
use crate::api::change::{Change, ChangeKind};
use crate::api::error::Error;
use crate::api::types::{LeaseId, Revision, RevisionPair};
use crate::base::file::errors::InTable;
use crate::base::schema::layout::{self, HistoryRow, HistoryValue, Indexed, Stored};
use crate::base::schema::tables::TableId;
use crate::base::{BaseReader, Version};

/// Rows of one key that a scan steps over before it seeks. A seek costs as much as many steps.
/// This limit keeps the worst case close to an immediate seek, and avoids the seek for keys with few versions.
pub(crate) const SEEK_AFTER_ROWS: usize = 8;

pub(crate) type ScannedRows = ReadOnlyTable<&'static [u8], &'static [u8]>;

/// A cursor in `history`.
type History<'s> = Cursor<'s, &'static [u8], &'static [u8]>;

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
        let mut run = Run::default();
        while let Some((key, row)) = rows.next().in_table("index")? {
            // Kept history makes such older rows the most frequent ones.
            if run.answered && key.value().starts_with(&run.prefix) {
                if run.step() {
                    rows = self.index_from(&layout::after_key(&run.prefix))?;
                }
                continue;
            }
            if end.as_deref().is_some_and(|end| key.value() >= end) {
                break;
            }
            let (prefix, oldest) = layout::split_index_key(key.value())?;
            run.enter(prefix);
            if oldest <= at {
                run.answered = true;
                let (found, version) = layout::read_index_row(key.value(), row.value())?.newest(at)?;
                if !visit(layout::unescape(prefix)?, found, version.to_version()) {
                    return Ok(());
                }
            } else if run.step() {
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

    /// The value of the put at `at`, wherever it lies. Errors: `Io`; `Corrupt`, also if there is none.
    pub(crate) fn value(&self, at: RevisionPair) -> Result<Bytes, Error> {
        self.value_of(&self.fetched(self.version_behind(&mut None, at)?, &mut self.files.caching_reader())?)
    }

    fn value_of(&self, version: &PinnedValue<'_>) -> Result<Bytes, Error> {
        match version.row()?.value {
            HistoryValue::Here(_)
            | HistoryValue::Cut { .. }
            | HistoryValue::InValueFile(_)
            | HistoryValue::Encoded { .. } => Ok(version.value()),
            HistoryValue::Tombstone => Err(Error::corrupt("history", "a deletion where a put was expected")),
            HistoryValue::InIndex => match self.change(version)?.kind {
                ChangeKind::Put { value, .. } => Ok(value),
                ChangeKind::Tombstone => Err(disagree(version.at)),
            },
        }
    }

    /// Reads the version at `at` from `history`. `last` holds the revision and cursor of the previous read, which saves
    /// the lookup if the versions are adjacent. Errors: `Io`; `Corrupt`, also if the version is missing.
    fn version_behind<'s>(
        &'s self,
        last: &mut Option<(Revision, History<'s>)>,
        at: RevisionPair,
    ) -> Result<PinnedValue<'s>, Error> {
        let neighbour = last.take().filter(|(last, _)| at.main == *last || at.main == last.next());
        if let Some((_, mut rows)) = neighbour
            && let Some(version) = PinnedValue::next(&mut rows, |found| found == at)?
        {
            *last = Some((at.main, rows));
            return Ok(version);
        }
        let row_key = layout::history_key(at);
        let mut rows = self.history.lower_bound(Bound::Included(row_key.as_slice())).in_table("history")?;
        let version =
            PinnedValue::next(&mut rows, |found| found == at)?.ok_or_else(|| layout::missing("history", &row_key))?;
        *last = Some((at.main, rows));
        Ok(version)
    }

    /// Like `values`, but pins the pages instead of copying. The values must be stored in `history`. Errors: as
    /// `value`.
    pub(crate) fn on_pages(&self, revision_pairs: &[RevisionPair]) -> Result<Vec<PinnedValue<'_>>, Error> {
        let mut last = None;
        let mut reader = self.files.caching_reader();
        in_disk_order(revision_pairs, |at| {
            let version = self.fetched(self.version_behind(&mut last, at)?, &mut reader)?;
            if version.row()?.value.len().is_some() { Ok(version) } else { Err(disagree(at)) }
        })
    }

    /// The values of the puts at these places. Reads them in disk order and returns them in the order given.
    /// Errors: as `value`.
    pub(crate) fn values(&self, revision_pairs: &[RevisionPair]) -> Result<Vec<Bytes>, Error> {
        let mut last = None;
        let mut reader = self.files.caching_reader();
        in_disk_order(revision_pairs, |at| {
            self.value_of(&self.fetched(self.version_behind(&mut last, at)?, &mut reader)?)
        })
    }

    /// The changes from revision `from` on, in order, whole revisions, until about `max_bytes` of keys and values are
    /// reached (one revision at least if there is one), none above `upto`. Compacted versions that are differences
    /// are left out: they are slow to read, and the version that they copy from may be gone. Errors: `Io`, `Corrupt`.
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
        let start = layout::history_key(from);
        let mut weight = 0;
        let mut rows = self.history.lower_bound(Bound::Included(start.as_slice())).in_table("history")?;
        let mut bytes = 0;
        let mut last = None;
        let mut reader = self.files.caching_reader();
        let wanted = |at: RevisionPair, bytes: usize, last: Option<Revision>| {
            at.main <= upto && (bytes < max_bytes || last.is_none_or(|last| last == at.main))
        };
        while let Some(version) = PinnedValue::next(&mut rows, |at| weight < cut_bytes && wanted(at, bytes, last))? {
            let replaced = version.encoding()?.and_then(|encoding| encoding.next);
            if replaced.is_some_and(|next| next.main <= self.applied().compacted) {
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

    /// The number of versions in base, including compacted ones not yet dropped.
    pub(crate) fn changes_stored(&self) -> u64 {
        self.meta.sums.of(TableId::History).rows
    }

    /// Joins a version in history with its index row, which has the numbers.
    fn change(&self, stored: &PinnedValue<'_>) -> Result<Change, Error> {
        self.indexed(stored.row()?.key, stored.at, |version| joined(stored, version, &mut BytesMut::new()))
    }

    /// The lowest and the highest key of a lease. Errors: `Io`, `Corrupt`.
    pub(crate) fn lease_bounds(&self, lease: LeaseId) -> Result<Vec<Bytes>, Error> {
        let prefix = lease.0.to_be_bytes();
        let next = lease.0.cast_unsigned().checked_add(1).map(u64::to_be_bytes);
        let end = next.as_ref().map_or(Bound::Unbounded, |next| Bound::Excluded(next.as_slice()));
        let mut rows =
            self.lease_keys.range::<&[u8]>((Bound::Included(prefix.as_slice()), end)).in_table("lease_keys")?;
        let mut keys = Vec::new();
        for row in [rows.next(), rows.next_back()].into_iter().flatten() {
            let (key, row) = row.in_table("lease_keys")?;
            layout::unseal("lease_keys", key.value(), row.value())?;
            keys.extend(key.value().strip_prefix(&prefix).map(Bytes::copy_from_slice));
        }
        Ok(keys)
    }

    /// The keys attached to a lease, in key order. Errors: `Io`, `Corrupt`.
    #[cfg(test)]
    pub(crate) fn lease_keys(&self, lease: LeaseId) -> Result<Vec<Bytes>, Error> {
        self.lease_keys_from(lease, &[], usize::MAX)
    }

    /// The same from `start` on, and at most `limit` keys.
    pub(crate) fn lease_keys_from(&self, lease: LeaseId, start: &[u8], limit: usize) -> Result<Vec<Bytes>, Error> {
        let prefix = lease.0.to_be_bytes();
        let first = [&prefix, start].concat();
        let mut keys = Vec::new();
        for row in self.lease_keys.range::<&[u8]>(first.as_slice()..).in_table("lease_keys")?.take(limit) {
            let (key, row) = row.in_table("lease_keys")?;
            let Some(user_key) = key.value().strip_prefix(&prefix) else { break };
            layout::unseal("lease_keys", key.value(), row.value())?.end()?;
            keys.push(Bytes::copy_from_slice(user_key));
        }
        Ok(keys)
    }
}

/// A version in history with its numbers. Key and value lie in the spare capacity of `buffer` as far as they fit.
pub(crate) fn joined(stored: &PinnedValue<'_>, version: Indexed<'_>, buffer: &mut BytesMut) -> Result<Change, Error> {
    let at = stored.at;
    let HistoryRow { key, value: in_history } = stored.row()?;
    let key = copy_into(buffer, key);
    let kind = match (version, in_history) {
        (Indexed::Tombstone, HistoryValue::Tombstone) => ChangeKind::Tombstone,
        (Indexed::Put { create, version, lease, value }, in_history) => {
            let value = match (value, in_history) {
                (Stored::Inline(value), HistoryValue::InIndex) => copy_into(buffer, value),
                (Stored::History(len), in_history) if in_history.len() == Some(len) => stored.value_in(buffer),
                _ => return Err(disagree(at)),
            };
            ChangeKind::Put { create, version, lease, value }
        }
        _ => return Err(disagree(at)),
    };
    Ok(Change { key, at, kind })
}

fn copy_into(buffer: &mut BytesMut, bytes: &[u8]) -> Bytes {
    if bytes.len() > buffer.capacity() || bytes.is_empty() {
        return Bytes::copy_from_slice(bytes);
    }
    buffer.extend_from_slice(bytes);
    buffer.split().freeze()
}

/// Calls `fetch` for each place in ascending order. Returns the results in the order of `revision_pairs`.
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

/// The state of a scan within the rows of one key.
#[derive(Default)]
struct Run {
    prefix: Vec<u8>,
    stepped: usize,
    answered: bool,
}

impl Run {
    /// Resets the state when a new key begins.
    fn enter(&mut self, prefix: &[u8]) {
        if self.prefix != prefix {
            self.prefix.clear();
            self.prefix.extend_from_slice(prefix);
            self.stepped = 0;
            self.answered = false;
        }
    }

    /// Counts a row stepped over; true if it is time to seek.
    fn step(&mut self) -> bool {
        self.stepped = (self.stepped + 1) % SEEK_AFTER_ROWS;
        self.stepped == 0
    }
}

fn disagree(at: RevisionPair) -> Error {
    Error::corrupt("history", format!("index and history disagree at revision {}, change {}", at.main, at.sub))
}
