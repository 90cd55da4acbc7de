//! Walks all versions, by key or by revision, and weighs the old ones. No value is fetched.

use std::ops::Bound;

use redb::ReadableTable;

use super::row_owner::RowOwner;
use crate::db::file::errors::InTable;
use crate::db::schema::compression::EncodedBytes;
use crate::db::schema::layout::{self, VersionAt};
use crate::db::schema::tables::TableId;
use crate::db::usage::VERSION_BYTES;
use crate::db::{DbReader, IndexValue, Version};
use crate::memtable::cost::VERSION_BYTES_MIN;
use crate::model::change::{Change, ChangeKind};
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

/// A version of a key, as far as compaction and totals are concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VersionSummary {
    pub(crate) at: RevisionPair,
    pub(crate) tombstone: bool,
    pub(crate) value_bytes: u64,
}

impl VersionSummary {
    pub(crate) fn of(change: &Change) -> VersionSummary {
        let value_bytes = match &change.kind {
            ChangeKind::Put { value, .. } => value.len() as u64,
            ChangeKind::Tombstone => 0,
        };
        VersionSummary { at: change.at, tombstone: change.is_tombstone(), value_bytes }
    }

    pub(crate) fn of_version((at, version): &VersionAt) -> VersionSummary {
        let value_bytes = match version {
            Version::Tombstone => 0,
            Version::Put { value: IndexValue::Inline(value), .. } => value.len() as u64,
            Version::Put { value: IndexValue::InChanges(len), .. } => *len,
        };
        VersionSummary { at: *at, tombstone: *version == Version::Tombstone, value_bytes }
    }
}

impl DbReader {
    /// Visits the versions of the keys in [start, end), in key order and newest first. Errors: `Io`, `Corrupt`, those
    /// of `visit`.
    pub(crate) fn each_version(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        visit: &mut impl FnMut(&[u8], VersionSummary) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut rows = self.index_from(&layout::key_prefix(start))?;
        let end = end.map(layout::key_prefix);
        while let Some((row_key, row)) = rows.next().in_table("index")? {
            if end.as_deref().is_some_and(|end| row_key.value() >= end) {
                break;
            }
            let key = layout::unescaped(layout::split_index_key(row_key.value())?.0)?;
            for version in layout::read_index_row(row_key.value(), row.value())? {
                let (at, version) = version?;
                visit(
                    &key,
                    VersionSummary { at, tombstone: version.is_tombstone(), value_bytes: version.value_len() },
                )?;
            }
        }
        Ok(())
    }

    /// Visits the revision pairs and keys within `revision_range` in the order of revisions, until `visit` returns false.
    /// Returns false in that case. Errors: `Io`, `Corrupt`.
    pub(crate) fn each_in_order(
        &self,
        revision_range: (Bound<RevisionPair>, Bound<RevisionPair>),
        newest_first: bool,
        visit: &mut dyn FnMut(RevisionPair, RowOwner<'_>) -> bool,
    ) -> Result<bool, Error> {
        let bounds = [revision_range.0, revision_range.1].map(|bound| bound.map(layout::change_key));
        let [low, high] = bounds.each_ref().map(|bound| bound.as_ref().map(|key| key.as_slice()));
        let mut rows = self.changes.range((low, high)).in_table("history")?;
        while let Some(row) = if newest_first { rows.next_back() } else { rows.next() } {
            let (row_key, row) = row.in_table("history")?;
            if layout::is_chunk(row_key.value()) {
                continue;
            }
            let owner = RowOwner::of(self.index_tables(), row_key.value(), row.value())?;
            if !visit(layout::read_change_key(row_key.value())?, owner) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Visits each old version with the lowest compacted revision that drops it, and the bytes of its key and value.
    fn each_old(&self, mut visit: impl FnMut(Revision, u64)) -> Result<(), Error> {
        let mut newer: Option<(Vec<u8>, Revision)> = None;
        self.each_version(&[], None, &mut |key, version| {
            let replaced = newer.replace((key.to_vec(), version.at.main)).filter(|(newer, _)| newer == key);
            if let Some(ended) = if version.tombstone { Some(version.at.main) } else { replaced.map(|(_, at)| at) } {
                visit(ended.max(version.at.main.next()), key.len() as u64 + version.value_bytes);
            }
            Ok(())
        })
    }

    /// The bytes of all old versions, with their overhead. While compression is off they count as decoded, because the
    /// next defragmentation decodes them.
    pub(crate) fn old_bytes(&self) -> u64 {
        let compression = self.meta.compression;
        let saved =
            if compression.is_on { compression.bytes.saved() - self.saved_of(self.meta.totals.live_bytes) } else { 0 };
        self.meta.totals.dead_bytes.saturating_sub(saved) + self.old_versions_min() * VERSION_BYTES
    }

    /// The stored bytes of all old versions, together with current values of `replaced_bytes` before compression.
    ///
    /// Deltas are old versions. But the totals do not tell whose values are compressed, so `stored_bytes` decides.
    pub(crate) fn old_bytes_with(&self, replaced_bytes: u64, stored_bytes: impl Fn(&DbReader, u64) -> u64) -> u64 {
        let deltas = self.meta.compression.bytes.deltas;
        let whole = self.meta.totals.dead_bytes.saturating_sub(deltas.decoded) + replaced_bytes;
        stored_bytes(self, whole) + deltas.steps + self.old_versions_min() * VERSION_BYTES_MIN
    }

    /// The least stored bytes of values that are no deltas, and have `bytes` before compression.
    pub(crate) fn stored_bytes_min(&self, bytes: u64) -> u64 {
        bytes.saturating_sub(self.meta.compression.bytes.compressed.saved())
    }

    /// The stored bytes of such values if they compress as well as all others.
    pub(crate) fn stored_bytes_mean(&self, bytes: u64) -> u64 {
        bytes.saturating_sub(self.saved_of(bytes))
    }

    fn old_versions_min(&self) -> u64 {
        self.changes_stored().saturating_sub(self.meta.sums.of(TableId::Index).rows)
    }

    /// The stored bytes of the newest versions of the living keys.
    pub(crate) fn current_bytes(&self) -> u64 {
        self.stored_bytes_mean(self.meta.totals.live_bytes)
    }

    /// An estimate: it takes values of so many bytes to compress as well as all that are no deltas.
    fn saved_of(&self, bytes: u64) -> u64 {
        let EncodedBytes { compressed, deltas } = self.meta.compression.bytes;
        let whole = self.data_bytes().saturating_sub(deltas.decoded).max(bytes).max(1);
        u64::try_from(u128::from(compressed.saved()) * u128::from(bytes) / u128::from(whole)).unwrap_or(0)
    }

    /// The number and the data bytes of the versions that `compacted` hides. Errors: `Io`, `Corrupt`.
    pub(crate) fn hidden_by(&self, compacted: Revision) -> Result<(u64, u64), Error> {
        let mut hidden = (0, 0);
        self.each_old(|oldest_retained, bytes| {
            if oldest_retained <= compacted {
                hidden = (hidden.0 + 1, hidden.1 + bytes);
            }
        })?;
        Ok(hidden)
    }
}
