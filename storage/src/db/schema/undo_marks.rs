//! The revisions that undos have written. It is the row `undos` of `meta`.
//!
//! ```text
//! undos  per span of revisions, oldest first: first i64 · last i64
//! ```
//!
//! Nothing in a plain or encrypted value tells an undo's write from a person's. A file has the feature `undo-marks`
//! before its WAL has the first such command, so that an earlier release refuses the directory by that name.

use redb::{ReadableTable, WriteTransaction};

use super::features::Feature;
use super::meta::Meta;
use super::meta_rows::{read_optional_row, write_row};
use super::tables::META;
use crate::db::DbReader;
use crate::db::file::errors::InTable;
use crate::model::error::Error;
use crate::model::fields::Fields;
use crate::model::types::Revision;

const NAME: &str = "undos";
/// Older spans are forgotten, and then count as anybody's writes.
const SPANS_MAX: usize = 4096;

/// The first and the last revision of each span, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UndoMarks(Vec<(Revision, Revision)>);

impl UndoMarks {
    pub(crate) fn contains(&self, revision: Revision) -> bool {
        let span = self.0.get(self.0.partition_point(|(_, last)| *last < revision));
        span.is_some_and(|(first, _)| *first <= revision)
    }

    /// Adds the revisions of a memtable to the row.
    pub(crate) fn append(txn: &WriteTransaction, meta: &mut Meta, revisions: &[Revision]) -> Result<(), Error> {
        if revisions.is_empty() {
            return Ok(());
        }
        let UndoMarks(mut spans) = UndoMarks::read(&txn.open_table(META).in_table("meta")?)?;
        for revision in revisions.iter().copied() {
            match spans.last_mut() {
                Some((_, last)) if last.next() == revision => *last = revision,
                _ => spans.push((revision, revision)),
            }
        }

        spans.drain(..spans.len().saturating_sub(SPANS_MAX));
        meta.features = meta.features.with(Feature::UndoMarks, true);
        UndoMarks(spans).write(txn)
    }

    fn read(table: &impl ReadableTable<&'static [u8], &'static [u8]>) -> Result<UndoMarks, Error> {
        Ok(read_optional_row(table, NAME, UndoMarks::decode)?.unwrap_or_default())
    }

    pub(crate) fn write(&self, txn: &WriteTransaction) -> Result<(), Error> {
        if self.is_empty() {
            return Ok(());
        }
        write_row(&mut txn.open_table(META).in_table("meta")?, NAME, |out| self.encode(out))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.0.iter().flat_map(|(first, last)| [first.0, last.0]).flat_map(i64::to_be_bytes));
    }

    pub(crate) fn decode(fields: &mut Fields<'_>) -> Result<UndoMarks, Error> {
        let mut spans = Vec::new();
        while !fields.is_empty() {
            spans.push((Revision(fields.i64()?), Revision(fields.i64()?)));
        }
        Ok(UndoMarks(spans))
    }
}

impl DbReader {
    /// Errors: `Io`, `Corrupt`.
    pub(crate) fn undo_marks(&self) -> Result<UndoMarks, Error> {
        UndoMarks::read(&self.txn.open_table(META).in_table("meta")?)
    }
}
