//! Reads all changes of the database file, newest first, in steps. Each step may use another reader.

use std::ops::Bound;

use bytes::BytesMut;
use redb::ReadableTable;

use super::changes::joined;
use super::index_extract::{IndexExtract, NextVersion};
use super::value_chunks::PinnedValue;
use crate::db::DbReader;
use crate::db::file::errors::InTable;
use crate::db::schema::layout;
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::types::RevisionPair;

/// Changes up to this size share one allocation, in bytes.
const BUFFER_BYTES: usize = 64 << 10;

/// A reader between two steps.
#[derive(Debug)]
pub(crate) struct BackwardReader {
    /// The changes below this revision pair remain.
    pub(crate) below: RevisionPair,
    extract: IndexExtract,
}

/// A change whose value is not read yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeHead<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) at: RevisionPair,
    pub(crate) is_tombstone: bool,
    /// `None` if only a lookup can tell.
    pub(crate) next: Option<NextVersion>,
}

impl BackwardReader {
    pub(crate) fn new(below: RevisionPair) -> BackwardReader {
        BackwardReader { below, extract: IndexExtract::default() }
    }

    /// Passes about `max_bytes` of changes and visits those that are `wanted`, or takes a step of a pass over `index`.
    /// False if no change remained. Errors: `Io`, `Corrupt`, those of `wanted`.
    pub(crate) fn step(
        &mut self,
        db: &DbReader,
        max_bytes: usize,
        wanted: impl Fn(ChangeHead<'_>) -> Result<bool, Error>,
        mut visit: impl FnMut(&Change),
    ) -> Result<bool, Error> {
        if self.extract.step(db, self.below)? {
            return Ok(true);
        }
        let mut bytes = 0;
        let mut reader = db.files.reader();
        let mut buffer = BytesMut::new();
        let end = layout::change_key(self.below);
        let mut rows = db.changes.upper_bound(Bound::Excluded(end.as_slice())).in_table("history")?;
        while let Some(stored) = PinnedValue::previous(&mut rows)? {
            let at = stored.at;
            if self.extract.needs_pass(db, at) {
                self.extract.begin_pass(db);
                return Ok(true);
            }
            let row = stored.row()?;
            let extracted = self.extract.take(at)?;
            let is_tombstone = row.value == layout::ChangeValue::Tombstone;
            let mut passed = stored.row_bytes();
            if wanted(ChangeHead { key: row.key, at, is_tombstone, next: extracted.map(|(_, next)| next) })? {
                let stored = db.fetched(stored, &mut reader)?;
                buffer.reserve(BUFFER_BYTES);
                let change = match extracted {
                    Some((version, _)) => joined(&stored, version, &mut buffer)?,
                    None => db.indexed(stored.row()?.key, at, |version| joined(&stored, version, &mut buffer))?,
                };
                passed = change.weight();
                visit(&change);
            }
            self.below = at;
            bytes += passed;
            if bytes >= max_bytes {
                break;
            }
        }
        Ok(bytes > 0)
    }
}
