//! Reads the rows of many keys in ascending order, with a descent of the tree only where the keys lie far apart.

use std::ops::Bound;

use redb::{AccessGuard, Cursor, ReadableTable};

use crate::db::file::errors::InTable;
use crate::model::error::Error;

/// A descent costs about as much as passing this many rows.
pub(super) const DESCENT_ROWS: usize = 12;
/// After a key that was far away, so many further keys are expected to be far away too.
const FAR_KEYS: usize = 7;

/// A key and its row, borrowed from their page.
type PinnedRow<'t> = (AccessGuard<'t, &'static [u8]>, AccessGuard<'t, &'static [u8]>);

/// A cursor that only moves forwards. Its errors are `Io` and `Corrupt`.
pub(crate) struct RowCursor<'t, T> {
    table: &'t T,
    name: &'static str,
    /// `None` before the first `skip_to`.
    cursor: Option<Cursor<'t, &'static [u8], &'static [u8]>>,
    /// The row at the cursor, if it was read already.
    row: Option<PinnedRow<'t>>,
    far_keys_left: usize,
}

impl<'t, T: ReadableTable<&'static [u8], &'static [u8]>> RowCursor<'t, T> {
    pub(crate) fn new(table: &'t T, name: &'static str) -> RowCursor<'t, T> {
        RowCursor { table, name, cursor: None, row: None, far_keys_left: 0 }
    }

    /// Goes to the first row at or after `start`, which must sort after the rows that were passed. Returns true if the
    /// cursor was there already.
    pub(crate) fn skip_to(&mut self, start: &[u8]) -> Result<bool, Error> {
        if self.cursor.is_some() {
            let rows_max = if self.far_keys_left > 0 { 1 } else { small!(DESCENT_ROWS, 2) };
            for passed in 0..=rows_max {
                if self.peek()?.is_none_or(|(key, _)| key.value() >= start) {
                    self.far_keys_left = 0;
                    return Ok(passed == 0);
                }
                self.row = None;
            }
            self.far_keys_left = self.far_keys_left.checked_sub(1).unwrap_or(FAR_KEYS);
        }

        visited!(DESCENT_ROWS);
        self.cursor = Some(self.table.lower_bound(Bound::Included(start)).in_table(self.name)?);
        Ok(false)
    }

    /// The row at the cursor, which stays there.
    pub(crate) fn peek(&mut self) -> Result<Option<&PinnedRow<'t>>, Error> {
        if self.row.is_none() {
            visited!(1);
            self.row = self.cursor.as_mut().expect("`skip_to` comes first").next().in_table(self.name)?;
        }
        Ok(self.row.as_ref())
    }

    /// Passes the row at the cursor, if its key begins with `prefix`.
    pub(crate) fn next_with(&mut self, prefix: &[u8]) -> Result<Option<PinnedRow<'t>>, Error> {
        self.peek()?;
        Ok(self.row.take_if(|(key, _)| key.value().starts_with(prefix)))
    }
}
