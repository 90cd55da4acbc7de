//! Stores values again as the setting for compression asks: before a defragmentation, and for a member of an earlier
//! release.

use std::ops::Bound;

use redb::ReadableTable;

use super::change_rows::{self, Page};
use super::commit_size::commit_bytes;
use super::encoded_value::EncodedValue;
use crate::db::file::errors::InTable;
use crate::db::read::value_chunks::PinnedValue;
use crate::db::schema::compression::Compression;
use crate::db::schema::layout::{self, ChangeRow, ChangeValue, Row};
use crate::db::schema::tables::TableId;
use crate::db::schema::transaction::Rows;
use crate::db::usage::COMMIT_BYTES;
use crate::db::{Db, DbReader, open};
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

/// Adjacent versions of `changes` in new rows. Those that need no change are among them, which keeps the pages full.
#[derive(Debug, Default)]
pub(crate) struct Recoded {
    revision_pairs: Vec<RevisionPair>,
    pub(crate) rows: Vec<Row>,
    bytes: usize,
    is_changed: bool,
    /// The revision at which the next step begins, if there is one.
    pub(crate) next: Option<Revision>,
}

impl DbReader {
    /// The versions from `from` on, with values that are all compressed if they shrink, or all plain. Stops before the
    /// revision `end`, or at the end of the revision in which it reaches `bytes_max`. Errors: `Corrupt`, `Io`.
    pub(crate) fn recoded(
        &self,
        from: Revision,
        end: Revision,
        compresses: bool,
        bytes_max: usize,
    ) -> Result<Recoded, Error> {
        let start = layout::change_key(RevisionPair { main: from, sub: 0 });
        let mut versions = self.changes.lower_bound(Bound::Included(start.as_slice())).in_table("history")?;
        let mut recoded = Recoded::default();
        let mut page = Page::EMPTY;
        while let Some(version) = PinnedValue::next(&mut versions, |_| true)? {
            let revision = version.at.main;
            if revision >= end
                || (recoded.bytes >= bytes_max
                    && recoded.revision_pairs.last().is_some_and(|last| last.main < revision))
            {
                recoded.next = Some(revision);
                break;
            }
            recoded.revision_pairs.push(version.at);
            recoded.bytes += recoded.add(self, &version, compresses, &mut page)?.max(version.row_bytes());
        }
        Ok(recoded)
    }
}

impl Recoded {
    /// Returns the bytes of the new rows, or of the value in the WAL that they stand for.
    fn add(
        &mut self,
        db: &DbReader,
        version: &PinnedValue<'_>,
        compresses: bool,
        page: &mut Page,
    ) -> Result<usize, Error> {
        let at = version.at;
        let ChangeRow { key, value } = version.row()?;
        let rows = &mut self.rows;
        let unchanged = || (layout::change_key(at).to_vec(), version.first_row().to_vec());
        Ok(match value {
            ChangeValue::Encoded { encoding, .. } if compresses => {
                let encoded = EncodedValue { encoding, steps: version.joined_chunks().into_owned() };
                change_rows::push_encoded(at, key, &encoded, page, rows)
            }
            ChangeValue::Encoded { .. } => {
                self.is_changed = true;
                change_rows::push_value(at, key, &db.value(at)?, page, rows)
            }
            ChangeValue::Here(_) | ChangeValue::Cut { .. } => {
                let value = version.joined_chunks();
                match compresses.then(|| EncodedValue::compressed(&value)).flatten() {
                    Some(encoded) => {
                        self.is_changed = true;
                        change_rows::push_encoded(at, key, &encoded, page, rows)
                    }
                    None => change_rows::push_value(at, key, &value, page, rows),
                }
            }
            ChangeValue::InValueFile(pointer) => {
                let value = compresses.then(|| db.value(at)).transpose()?;
                let bytes = match value.and_then(|value| EncodedValue::compressed(&value)) {
                    Some(encoded) => {
                        self.is_changed = true;
                        change_rows::push_encoded(at, key, &encoded, page, rows)
                    }
                    None => page.push(unchanged(), rows),
                };
                bytes.max(pointer.len as usize)
            }
            ChangeValue::Tombstone | ChangeValue::InIndex | ChangeValue::NotKept => page.push(unchanged(), rows),
        })
    }
}

impl Db {
    /// Reads the next values of the backlog, and changes nothing. Errors: `NoSpace`, `Corrupt`, `Io`.
    pub(crate) fn plan_recode(&self) -> Result<Recoded, Error> {
        let reader = self.reader()?;
        let Compression { is_on, backlog_from, backlog_end, .. } = reader.compression();
        let step = reader.recoded(backlog_from, backlog_end, is_on, commit_bytes(self.cache_bytes))?;
        open::reserve(&self.fs, &self.file, &self.backend, 2 * step.bytes as u64 + COMMIT_BYTES)?;
        Ok(step)
    }

    /// Commits a step; no commit may lie between its plan and this. Errors, all fatal: `Io`, `Corrupt`.
    pub(crate) fn recode(&self, step: &Recoded) -> Result<(), Error> {
        self.commit(|txn, before| {
            let mut meta = *before;
            if step.is_changed {
                let mut changes = Rows::open(txn, TableId::Changes, &before.sums)?;
                changes.remove_versions(&step.revision_pairs)?;
                changes.insert_between(&step.rows)?;
                changes.close(&mut meta.sums);
            }
            meta.compression.backlog_from = step.next.unwrap_or(meta.compression.backlog_end);
            meta.write(txn.redb).map(|()| (meta, ()))
        })
    }
}
