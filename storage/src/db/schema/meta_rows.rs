//! Reads, writes and removes one row of the table `meta`, by its name.

use redb::{ReadableTable, Table};

use super::layout;
use crate::db::file::errors::InTable;
use crate::model::error::Error;
use crate::model::fields::Fields;

/// Checks a row and decodes all of its payload. Errors: `Corrupt`, also if it is missing; `Io`.
pub(crate) fn read_row<T>(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    name: &str,
    read: impl FnOnce(&mut Fields<'_>) -> Result<T, Error>,
) -> Result<T, Error> {
    let row = table.get(name.as_bytes()).in_table("meta")?;
    let row = row.ok_or_else(|| Error::corrupt("meta", format!("{name} is missing")))?;
    let mut reader = layout::unseal("meta", name.as_bytes(), row.value())?;
    let found = read(&mut reader)?;
    reader.end()?;
    Ok(found)
}

pub(crate) fn write_row(
    table: &mut Table<'_, &'static [u8], &'static [u8]>,
    name: &str,
    fill: impl FnOnce(&mut Vec<u8>),
) -> Result<(), Error> {
    let row = layout::seal(name.as_bytes(), fill);
    table.insert(name.as_bytes(), row.as_slice()).in_table("meta").map(drop)
}

pub(crate) fn remove_row(table: &mut Table<'_, &'static [u8], &'static [u8]>, name: &str) -> Result<(), Error> {
    table.remove(name.as_bytes()).in_table("meta").map(drop)
}

/// Like `read_row`, for a row that may be missing.
pub(crate) fn read_optional_row<T>(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    name: &str,
    read: impl FnOnce(&mut Fields<'_>) -> Result<T, Error>,
) -> Result<Option<T>, Error> {
    if table.get(name.as_bytes()).in_table("meta")?.is_none() {
        return Ok(None);
    }
    read_row(table, name, read).map(Some)
}
