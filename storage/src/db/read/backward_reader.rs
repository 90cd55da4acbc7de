//! Reads all changes of the database file, newest first, in steps. Each step may use another reader.

use std::ops::Bound;

use redb::ReadableTable;

use super::changes::disagree;
use super::index_extract::{IndexExtract, NextVersion};
use super::value_chunks::PinnedValue;
use crate::db::DbReader;
use crate::db::file::errors::InTable;
use crate::db::schema::layout::{self, ChangeRow, ChangeValue, Indexed, Stored};
use crate::model::change::Change;
use crate::model::change_ref::{ChangeRef, PutRef};
use crate::model::error::Error;
use crate::model::types::RevisionPair;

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
        mut visit: impl FnMut(ChangeRef<'_>),
    ) -> Result<bool, Error> {
        if self.extract.step(db, self.below)? {
            return Ok(true);
        }
        let mut bytes = 0;
        let mut reader = db.files.reader();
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
            let is_tombstone = row.value == ChangeValue::Tombstone;
            let mut passed = stored.row_bytes();
            if wanted(ChangeHead { key: row.key, at, is_tombstone, next: extracted.map(|(_, next)| next) })? {
                let stored = db.fetched(stored, &mut reader)?;
                passed = match extracted {
                    Some((version, _)) => lend(&stored, version, &mut visit)?,
                    None => db.indexed(stored.row()?.key, at, |version| lend(&stored, version, &mut visit))?,
                };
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

/// Joins a fetched version in `changes` with its entry in `index`, and visits the change. Returns its weight.
fn lend(stored: &PinnedValue<'_>, version: Indexed<'_>, visit: impl FnOnce(ChangeRef<'_>)) -> Result<usize, Error> {
    let ChangeRow { key, value: in_changes } = stored.row()?;
    let chunks;
    let put = match (version, in_changes) {
        (Indexed::Tombstone, ChangeValue::Tombstone) => None,
        (Indexed::Put { create, version, lease, value: Stored::Inline(value) }, ChangeValue::InIndex) => {
            Some(PutRef { create, version, lease, value })
        }
        (Indexed::Put { create, version, lease, value: Stored::InChanges(len) }, _)
            if in_changes.len() == Some(len) =>
        {
            chunks = stored.joined_chunks();
            Some(PutRef { create, version, lease, value: &chunks })
        }
        _ => return Err(disagree(stored.at)),
    };

    let change = ChangeRef { key, at: stored.at, put };
    visit(change);
    Ok(change.data_bytes() + Change::OVERHEAD)
}
