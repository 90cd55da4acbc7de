//! Reads changes from the database file in revision order, as a watch that starts in the past needs them.
//!
//! `changes` gives the order, the key and a large value. Each version is joined with its entry in `index`, which has
//! the version triple, the lease and a small value.

use std::ops::Bound;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use redb::ReadableTable;

use super::value_chunks::PinnedValue;
use crate::db::DbReader;
use crate::db::file::errors::InTable;
use crate::db::schema::layout::{self, ChangeRow, ChangeValue, Indexed, Stored};
use crate::db::schema::tables::TableId;
use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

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
            if self.is_compacted_delta(&version)? {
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

    /// The number of versions in the database file, including compacted ones not yet dropped.
    pub(crate) fn changes_stored(&self) -> u64 {
        self.meta.sums.of(TableId::Changes).rows
    }

    /// Joins a version in `changes` with its entry in `index`.
    pub(super) fn change(&self, stored: &PinnedValue<'_>) -> Result<Change, Error> {
        self.indexed(stored.row()?.key, stored.at, |version| joined(stored, version, &mut BytesMut::new()))
    }
}

/// Builds a change from a version's rows in `changes` and its entry in `index`. Key and value are copied into the spare
/// capacity of `buffer` if they fit, which saves two allocations.
pub(crate) fn joined(stored: &PinnedValue<'_>, version: Indexed<'_>, buffer: &mut BytesMut) -> Result<Change, Error> {
    let at = stored.at;
    let ChangeRow { key, value: in_history } = stored.row()?;
    let key = copy_into(buffer, key);
    let kind = match (version, in_history) {
        (Indexed::Tombstone, ChangeValue::Tombstone) => ChangeKind::Tombstone,
        (Indexed::Put { create, version, lease, value }, in_history) => {
            let value = match (value, in_history) {
                (Stored::Inline(value), ChangeValue::InIndex) => copy_into(buffer, value),
                (Stored::InChanges(len), in_history) if in_history.len() == Some(len) => stored.value_in(buffer),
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

pub(super) fn disagree(at: RevisionPair) -> Error {
    Error::corrupt("history", format!("index and history disagree at revision {}, change {}", at.main, at.sub))
}
