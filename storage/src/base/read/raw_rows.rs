//! Walks the rows of any table as bytes, for checks and copies.

use std::ops::Bound;

use redb::ReadableTable;

use crate::api::error::Error;
use crate::base::BaseReader;
use crate::base::file::errors::InTable;
use crate::base::schema::tables::TableId;

impl BaseReader {
    /// Visits the rows after the key `behind`, in order, until `visit` returns false. Returns the key at which it
    /// stopped; `None` at the end of the table.
    pub(crate) fn rows_behind(
        &self,
        table: TableId,
        behind: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, Error>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let bounds = (Bound::Excluded(behind), Bound::Unbounded);
        for row in self.open_table(table)?.range::<&[u8]>(bounds).in_table(table.name())? {
            let (key, row) = row.in_table(table.name())?;
            if !visit(key.value(), row.value())? {
                return Ok(Some(key.value().to_vec()));
            }
        }
        Ok(None)
    }

    /// Every row of a table, in key order, stopping at the first error.
    pub(crate) fn each_row(
        &self,
        table: TableId,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if !self.meta.sums.has(table) {
            return Ok(());
        }
        for row in self.open_table(table)?.iter().in_table(table.name())? {
            let (key, row) = row.in_table(table.name())?;
            visit(key.value(), row.value())?;
        }
        Ok(())
    }
}
