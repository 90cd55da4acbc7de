//! Finds where the last page of a range begins, for scans in descending order.

use std::ops::Bound;

use bytes::Bytes;
use redb::ReadableTable;

use crate::db::DbReader;
use crate::db::file::errors::InTable;
use crate::db::schema::layout;
use crate::model::error::Error;

impl DbReader {
    /// The key of the index row that is followed by `rows` others below `end`; `None` if there are too few rows.
    /// Errors: `Io`, `Corrupt`.
    pub(crate) fn key_from_end(&self, end: Option<&[u8]>, rows: usize) -> Result<Option<Bytes>, Error> {
        let bound = end.map(layout::key_prefix);
        let bound = bound.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let mut cursor = self.index.upper_bound(bound).in_table("index")?;
        for _ in 0..rows {
            if cursor.prev().in_table("index")?.is_none() {
                return Ok(None);
            }
        }

        let Some((row, _)) = cursor.prev().in_table("index")? else { return Ok(None) };
        let key = layout::unescape(layout::split_index_key(row.value())?.0)?;
        if end.is_some_and(|end| *key >= *end) {
            return Err(Error::corrupt("index", "its keys are out of order"));
        }
        Ok(Some(key))
    }
}
