//! Gives a copy of `changes` the values that lie in the WAL, because a new file points into no WAL.

use crate::db::schema::layout;
use crate::db::schema::meta::Meta;
use crate::db::schema::tables::{Sum, TableId};
use crate::db::write::change_rows::{self, Page};
use crate::model::error::Error;
use crate::wal::ValueReader;

/// Passes rows of `changes` on, in order, and replaces each pointer by rows with its value.
#[derive(Debug)]
pub(super) struct Inlining {
    /// The page that the copy is filling.
    page: Page,
    /// The new rows less the pointers.
    delta: Sum,
}

impl Inlining {
    pub(super) fn new() -> Inlining {
        Inlining { page: Page::EMPTY, delta: Sum::default() }
    }

    /// Calls `write` with the rows that stand for this one, and returns their bytes. Errors: `Corrupt`, `Io`; those of
    /// `write`.
    pub(super) fn pass(
        &mut self,
        key: &[u8],
        row: &[u8],
        reader: &mut ValueReader<'_>,
        mut write: impl FnMut(&[u8], &[u8]) -> Result<(), Error>,
    ) -> Result<usize, Error> {
        let Some(pointer) = layout::pointer(key, row) else {
            self.page.take(key.len(), row.len());
            return write(key, row).map(|()| key.len() + row.len());
        };
        let at = layout::read_change_key(key)?;
        let user_key = layout::read_change_row(key, row)?.key;
        let mut rows = Vec::new();
        let bytes = change_rows::push_value(at, user_key, &reader.read(pointer)?, &mut self.page, &mut rows);
        self.delta.subtract(TableId::Changes, key, row);
        for (key, row) in &rows {
            self.delta.add(TableId::Changes, key, row);
            write(key, row)?;
        }
        Ok(bytes)
    }

    /// The `meta` that the copy must have once all rows of the original have passed.
    pub(super) fn meta_of_copy(&self, original: Meta) -> Meta {
        let mut sums = original.sums;
        sums.set(TableId::Changes, sums.of(TableId::Changes).plus(self.delta));
        Meta { sums, features: original.features.without_value_files(), ..original }
    }
}
