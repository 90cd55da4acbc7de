//! Reads the rows of `index` and `kept_index` in one order, as if they were one table.

use std::ops::Bound;

use redb::{AccessGuard, Cursor, ReadableTable, StorageError};

use super::scan::ScannedRows;

/// A key and its row, borrowed from their page.
type PinnedRow<'a> = (AccessGuard<'a, &'static [u8]>, AccessGuard<'a, &'static [u8]>);

/// A cursor over one table, or over two.
pub(crate) struct MergedRows<'a> {
    first: Lookahead<'a>,
    second: Option<Lookahead<'a>>,
}

/// A cursor, and the row that was read from it but not returned yet.
struct Lookahead<'a> {
    cursor: Cursor<'a, &'static [u8], &'static [u8]>,
    row: Option<PinnedRow<'a>>,
}

impl<'a> MergedRows<'a> {
    /// A cursor at `start`. It is cheaper than a range, which also looks up its end.
    pub(crate) fn new(
        first: &'a ScannedRows,
        second: Option<&'a ScannedRows>,
        start: Bound<&[u8]>,
    ) -> Result<MergedRows<'a>, StorageError> {
        let open = |table: &'a ScannedRows| table.lower_bound(start).map(|cursor| Lookahead { cursor, row: None });
        Ok(MergedRows { first: open(first)?, second: second.map(open).transpose()? })
    }

    /// The next row in key order.
    pub(crate) fn next(&mut self) -> Result<Option<PinnedRow<'a>>, StorageError> {
        visited!(1);
        let Some(second) = &mut self.second else { return self.first.cursor.next() };
        let second_is_lower = match (self.first.next_key()?, second.next_key()?) {
            (Some(first), Some(second)) => second < first,
            (first, _) => first.is_none(),
        };
        Ok(if second_is_lower { second.row.take() } else { self.first.row.take() })
    }
}

impl Lookahead<'_> {
    fn next_key(&mut self) -> Result<Option<&[u8]>, StorageError> {
        if self.row.is_none() {
            self.row = self.cursor.next()?;
        }
        Ok(self.row.as_ref().map(|(key, _)| key.value()))
    }
}
