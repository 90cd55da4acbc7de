//! Writes and removes sorted rows of a table, in the cheaper of redb's two ways.
//!
//! A single edit descends the tree, moves half a page, and leaves split pages half empty. So a *run* of edits with few
//! other rows between them is made at once: all rows from its first key to its last are removed, and a cursor inserts
//! the new and the unchanged ones. That is several times as fast, and fills the pages. But for a run of one row it
//! takes three times as long.

use std::ops::Bound;

use redb::{CursorError, ReadableTable, Table};

use super::layout;
#[cfg(test)]
use super::row_cursor::DESCENT_ROWS;
use crate::db::file::errors::{InTable, fault};
use crate::model::error::Error;

/// The most unchanged rows between two edits of a run, and their bytes. That is less than any page has, so a run
/// changes no page between its edits.
const GAP_ROWS_MAX: usize = 4;
const GAP_BYTES_MAX: usize = 768;
/// The edits that wait in memory to be made together.
const BATCH_EDITS: usize = 2048;

type RawTable<'t> = Table<'t, &'static [u8], &'static [u8]>;

/// A row's key, and its new bytes or `None` to remove it.
pub(crate) type Edit = (Vec<u8>, Option<Vec<u8>>);

/// Learns of each edit in order, with the row that had its key.
type Edited<'a> = dyn FnMut(&Edit, Option<&[u8]>) -> Result<(), Error> + 'a;

/// From this length on, a run is worth a cursor.
pub(crate) fn long_run_rows() -> usize {
    small!(16, 3)
}

/// True if so many edits have been collected that they should be made.
pub(crate) fn is_batch(edits: &[Edit]) -> bool {
    edits.len() >= small!(BATCH_EDITS, 20)
}

/// Makes edits that are in ascending order. Errors: `Corrupt`, `Io`, those of `edited`.
pub(crate) fn edit_sorted(
    table: &mut RawTable<'_>,
    name: &'static str,
    mut edits: &[Edit],
    edited: &mut Edited<'_>,
) -> Result<(), Error> {
    while !edits.is_empty() {
        let run = if edits.len() < long_run_rows() { 0 } else { run_len(table, name, edits)? };
        let (taken, rest) = edits.split_at(run.max(long_run_rows()).min(edits.len()));
        edits = rest;

        if run >= long_run_rows() {
            rewrite(table, name, taken, edited)?;
            continue;
        }
        for edit in taken {
            visited!(DESCENT_ROWS);
            let old = match edit {
                (key, Some(row)) => table.insert(key.as_slice(), row.as_slice()),
                (key, None) => table.remove(key.as_slice()),
            };
            edited(edit, old.in_table(name)?.as_ref().map(|old| old.value()))?;
        }
    }
    Ok(())
}

/// The number of edits in the run with which `edits` begin.
fn run_len(table: &RawTable<'_>, name: &'static str, edits: &[Edit]) -> Result<usize, Error> {
    let Some((first, _)) = edits.first() else { return Ok(0) };
    let mut cursor = table.lower_bound(Bound::Included(first.as_slice())).in_table(name)?;
    let mut stored = cursor.next().in_table(name)?;

    for (len, (key, _)) in edits.iter().enumerate() {
        let mut gap_rows = 0;
        let mut gap_bytes = 0;
        while let Some((stored_key, row)) = stored.take_if(|(stored_key, _)| stored_key.value() <= key.as_slice()) {
            visited!(1);
            if stored_key.value() != key {
                gap_rows += 1;
                gap_bytes += stored_key.value().len() + row.value().len();
            }
            if gap_rows > GAP_ROWS_MAX || gap_bytes > GAP_BYTES_MAX {
                return Ok(len);
            }
            stored = cursor.next().in_table(name)?;
        }
    }
    Ok(edits.len())
}

/// Replaces all rows from the first key of a run to its last.
fn rewrite(table: &mut RawTable<'_>, name: &'static str, run: &[Edit], edited: &mut Edited<'_>) -> Result<(), Error> {
    let (Some((first, _)), Some((last, _))) = (run.first(), run.last()) else { return Ok(()) };
    let mut edits = run.iter().peekable();
    let mut unchanged = Vec::new();
    let mut outcome = Ok(());

    let take_out = |key: &[u8], row: &[u8]| {
        visited!(1);
        let mut is_edited = false;
        while let Some(edit) = edits.next_if(|edit| edit.0.as_slice() <= key) {
            is_edited = edit.0 == key;
            if outcome.is_ok() {
                outcome = edited(edit, if is_edited { Some(row) } else { None });
            }
        }
        if !is_edited {
            unchanged.push((key.to_vec(), row.to_vec()));
        }
        false
    };
    table.retain_in(first.as_slice()..=last.as_slice(), take_out).in_table(name)?;
    outcome?;
    edits.try_for_each(|edit| edited(edit, None))?;

    let written = run.iter().filter_map(|(key, row)| Some((key.as_slice(), row.as_deref()?)));
    let mut rows: Vec<_> = written.chain(unchanged.iter().map(|(key, row)| (key.as_slice(), row.as_slice()))).collect();
    // This sort merges the two ascending parts in linear time.
    rows.sort_by_key(|(key, _)| *key);
    insert_adjacent(table, name, Bound::Included(first), rows.into_iter())
}

/// Inserts ascending rows behind the last stored row within `behind`. Errors: `Corrupt` if a stored row lies among
/// them; `Io`.
pub(super) fn insert_adjacent<'r>(
    table: &mut RawTable<'_>,
    name: &'static str,
    behind: Bound<&[u8]>,
    rows: impl Iterator<Item = (&'r [u8], &'r [u8])>,
) -> Result<(), Error> {
    let mut cursor = table.upper_bound_mut(behind).in_table(name)?;
    for (key, row) in rows {
        cursor.insert_before(key, row).map_err(|error| match error {
            CursorError::UnorderedKey => layout::out_of_order(name, key),
            other => fault(name, other.into()),
        })?;
    }
    cursor.close().in_table(name)
}
