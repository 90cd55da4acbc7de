//! Walks the rows of any table as bytes, for checks and copies. The index includes the rows of `kept_index`.

use std::ops::Bound;

use super::merged_rows::MergedRows;
use super::scan::ScannedRows;
use crate::db::DbReader;
use crate::db::file::errors::InTable;
use crate::db::schema::tables::TableId;
use crate::model::error::Error;

impl DbReader {
    /// Visits the rows after the key `behind`, in order, until `visit` returns false. Returns the key at which it
    /// stopped; `None` at the end of the table.
    pub(crate) fn rows_behind(
        &self,
        table: TableId,
        behind: &[u8],
        visit: impl FnMut(&[u8], &[u8]) -> Result<bool, Error>,
    ) -> Result<Option<Vec<u8>>, Error> {
        self.rows_from(table, Bound::Excluded(behind), visit)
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
        self.rows_from(table, Bound::Unbounded, |key, row| visit(key, row).map(|()| true)).map(drop)
    }

    fn rows_from(
        &self,
        table: TableId,
        start: Bound<&[u8]>,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, Error>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let opened = self.open_table(table)?;
        let mut rows = MergedRows::new(&opened, self.kept_partition(table), start).in_table(table.name())?;
        // A row's page stays in memory until the next row is read. So the next page cannot take its address, and the
        // scrub can tell pages apart.
        let mut previous = None;
        while let Some((key, row)) = rows.next().in_table(table.name())? {
            if !visit(key.value(), row.value())? {
                return Ok(Some(key.value().to_vec()));
            }
            drop(previous.replace(row));
        }
        Ok(None)
    }

    /// The further rows of a table: for the index, `kept_index`.
    pub(in crate::db) fn kept_partition(&self, table: TableId) -> Option<&ScannedRows> {
        self.kept_index.as_ref().filter(|_| table == TableId::Index)
    }
}
