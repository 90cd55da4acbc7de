//! Inserts sorted rows into a table, in the cheaper of redb's two ways.
//!
//! A cursor inserts a long run of adjacent rows five times as fast as single inserts, and fills its pages, which they
//! leave half empty. But for a run of one row it takes three times as long.

use std::ops::Bound;

use redb::{CursorError, ReadableTable, Table};

use super::layout::{self, Row};
use crate::db::file::errors::{InTable, fault};
use crate::model::error::Error;

/// From this length on, a run of adjacent rows is worth a cursor.
pub(crate) fn long_run_rows() -> usize {
    small!(16, 3)
}

/// Inserts rows in ascending order. Errors: `Corrupt` if the table has one of their keys already; `Io`.
pub(crate) fn insert_sorted(
    table: &mut Table<'_, &'static [u8], &'static [u8]>,
    name: &'static str,
    mut rows: &[Row],
) -> Result<(), Error> {
    while let Some((first, _)) = rows.first() {
        let start = Bound::Included(first.as_slice());
        let adjacent = match table.lower_bound(start).in_table(name)?.next().in_table(name)? {
            Some((stored, _)) => rows.partition_point(|(key, _)| key.as_slice() < stored.value()),
            None => rows.len(),
        };
        let (taken, rest) = rows.split_at(adjacent.max(long_run_rows()).min(rows.len()));
        rows = rest;

        if adjacent >= long_run_rows() {
            insert_adjacent(table, name, start, taken)?;
            continue;
        }
        for (key, row) in taken {
            if table.insert(key.as_slice(), row.as_slice()).in_table(name)?.is_some() {
                return Err(layout::out_of_order(name, key));
            }
        }
    }
    Ok(())
}

/// Inserts ascending rows behind the last stored row within `behind`. Errors: `Corrupt` if a stored row lies among
/// them; `Io`.
pub(super) fn insert_adjacent(
    table: &mut Table<'_, &'static [u8], &'static [u8]>,
    name: &'static str,
    behind: Bound<&[u8]>,
    rows: &[Row],
) -> Result<(), Error> {
    let mut cursor = table.upper_bound_mut(behind).in_table(name)?;
    for (key, row) in rows {
        cursor.insert_before(key.as_slice(), row.as_slice()).map_err(|error| match error {
            CursorError::UnorderedKey => layout::out_of_order(name, key),
            other => fault(name, other.into()),
        })?;
    }
    cursor.close().in_table(name)
}
