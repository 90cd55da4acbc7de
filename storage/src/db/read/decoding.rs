//! Makes the value of a version from its rows: reads it from the WAL, decompresses it, or applies deltas.

use std::ops::Bound;

use bytes::Bytes;
use redb::ReadableTable;

use super::value_chunks::PinnedValue;
use crate::db::file::errors::InTable;
use crate::db::schema::layout::{self, ChangeRow, ChangeValue, Encoding, Quoted};
use crate::db::{DbReader, codec};
use crate::model::error::Error;
use crate::model::history::OldestRetained;
use crate::model::types::RevisionPair;
use crate::wal::ValueReader;

/// The most deltas between a version and a whole value. It is part of the format.
pub(crate) const CHAIN_MAX: usize = 31;

impl DbReader {
    /// The version with its whole value at hand. Errors: `Corrupt`, `Io`.
    pub(crate) fn fetched<'s>(
        &'s self,
        version: PinnedValue<'s>,
        reader: &mut ValueReader<'_>,
    ) -> Result<PinnedValue<'s>, Error> {
        let value = match version.row()?.value {
            ChangeValue::InValueFile(value) => reader.read(value)?.into(),
            ChangeValue::Encoded { encoding, .. } => {
                let context = self.context_of(&version, encoding, reader)?;
                decoded(&version, encoding, &context)?
            }
            _ => return Ok(version),
        };
        Ok(version.with_value(value))
    }

    /// True if a compaction has hidden the version from etcd's calls, and it is stored as a delta or without its value.
    pub(super) fn lacks_whole_value(&self, version: &PinnedValue<'_>) -> Result<bool, Error> {
        if version.row()?.value == ChangeValue::NotKept {
            return Ok(true);
        }
        let replaced_at = version.encoding()?.and_then(|encoding| encoding.next);
        Ok(replaced_at.is_some_and(|next| next.main <= self.applied().compacted))
    }

    /// The rows of the version at `at`, if the database file has it. Errors: `Corrupt`, `Io`.
    pub(crate) fn pinned(&self, at: RevisionPair) -> Result<Option<PinnedValue<'_>>, Error> {
        let row_key = layout::change_key(at);
        let mut rows = self.changes.lower_bound(Bound::Included(row_key.as_slice())).in_table("history")?;
        PinnedValue::next(&mut rows, |found| found == at)
    }

    /// The encoding of the version at `at`; `None` if it has none, or its row is corrupt. Errors: `Corrupt`, `Io`.
    pub(crate) fn encoding_at(&self, at: RevisionPair) -> Result<Option<Encoding>, Error> {
        let row_key = layout::change_key(at);
        let row = self.changes.get(row_key.as_slice()).in_table("history")?;
        Ok(row.and_then(|row| layout::encoding(&row_key, row.value())))
    }

    /// The bytes that the steps of a version copy from. Follows deltas up to a whole value, and decodes them on
    /// the way back.
    fn context_of(
        &self,
        version: &PinnedValue<'_>,
        encoding: Encoding,
        reader: &mut ValueReader<'_>,
    ) -> Result<Bytes, Error> {
        let Some(mut next) = encoding.next else { return Ok(Bytes::from_static(codec::DICTIONARY)) };
        let mut deltas = Vec::new();
        let whole = loop {
            let lacking =
                || unreadable(version, &format!("it is a difference from revision {}, which is lost", next.main));
            let newer = self.pinned(next)?.ok_or_else(lacking)?;
            let Some(encoding @ Encoding { next: Some(after), .. }) = newer.encoding()? else {
                break self.fetched(newer, reader)?.value();
            };
            deltas.push((newer, encoding));
            if deltas.len() >= CHAIN_MAX {
                return Err(unreadable(version, "its differences lead to no whole value"));
            }
            next = after;
        };
        deltas.iter().rev().try_fold(whole, |context, (newer, encoding)| decoded(newer, *encoding, &context))
    }

    /// Decodes each encoded value that can be read. Errors: `Corrupt`, `Io`.
    pub(crate) fn verify_encoded(&self) -> Result<(), Error> {
        if !self.meta.compression.is_used() {
            return Ok(());
        }
        let compacted = self.applied().compacted;
        let oldest_by_key =
            self.kept().map_or(OldestRetained::even(compacted), |kept| kept.oldest_retained_by_key(compacted));
        let mut reader = self.files.caching_reader();
        let mut rows = self.changes.lower_bound(Bound::<&[u8]>::Unbounded).in_table("history")?;
        while let Some(version) = PinnedValue::next(&mut rows, |_| true)? {
            let ChangeRow { key, value: ChangeValue::Encoded { encoding, .. } } = version.row()? else { continue };
            // Below the oldest retained revision of a key, versions go in any order.
            if encoding.next.is_none_or(|next| next.main > oldest_by_key.of(key)) {
                self.fetched(version, &mut reader)?;
            }
        }
        Ok(())
    }
}

pub(super) fn decoded(version: &PinnedValue<'_>, encoding: Encoding, context: &[u8]) -> Result<Bytes, Error> {
    visited!(1);
    let len = usize::try_from(encoding.len).unwrap_or(usize::MAX);
    match codec::decode(&version.joined_chunks(), context, len) {
        Some(value) if crc32fast::hash(&value) == encoding.checksum => Ok(value.into()),
        Some(_) => Err(unreadable(version, "it does not match its checksum")),
        None => Err(unreadable(version, "its steps are wrong")),
    }
}

fn unreadable(version: &PinnedValue<'_>, reason: &str) -> Error {
    let key = Quoted(version.row().map_or(&[], |row| row.key));
    Error::corrupt(
        "history",
        format!("the value of key {key} at revision {} cannot be decoded: {reason}", version.at.main),
    )
}
