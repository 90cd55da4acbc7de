//! Tells which key a row of `changes` belongs to, even if the row is corrupt. The sweep can then drop that row.

use std::borrow::Cow;

use redb::ReadableTable;

use crate::db::file::errors::InTable;
use crate::db::schema::layout::{self, ChangeRow, ChangeValue};
use crate::model::error::Error;

/// The key of a version, and whether the version deletes it.
pub(crate) struct RowOwner<'r> {
    pub(crate) key: Cow<'r, [u8]>,
    pub(crate) is_tombstone: bool,
    /// The length of a value in `changes`; 0 if there is none, or the row is corrupt.
    pub(crate) value_len: u64,
}

impl<'r> RowOwner<'r> {
    /// A row that fails its checksum counts if `index` has a version of its key at its revision pair. Errors:
    /// `Corrupt`, `Io`.
    pub(crate) fn of<'t>(
        index_tables: impl Iterator<Item = &'t (impl ReadableTable<&'static [u8], &'static [u8]> + 't)>,
        row_key: &[u8],
        row: &'r [u8],
    ) -> Result<RowOwner<'r>, Error> {
        let corruption = match layout::read_change_row(row_key, row) {
            Ok(row) => {
                let is_tombstone = row.value == ChangeValue::Tombstone;
                return Ok(RowOwner { key: row.key.into(), is_tombstone, value_len: row.value.len().unwrap_or(0) });
            }
            Err(corruption) => corruption,
        };

        let written = layout::as_written(row_key, row);
        let Ok(ChangeRow { key, .. }) = layout::checked_change_row(&written) else { return Err(corruption) };
        for index in index_tables {
            if let Some(is_tombstone) = is_tombstone_in(index, key, row_key)? {
                return Ok(RowOwner { key: key.to_vec().into(), is_tombstone, value_len: 0 });
            }
        }
        Err(corruption)
    }
}

/// `None` if the key has no version at this revision pair.
fn is_tombstone_in(
    index: &impl ReadableTable<&'static [u8], &'static [u8]>,
    key: &[u8],
    row_key: &[u8],
) -> Result<Option<bool>, Error> {
    let at = layout::read_change_key(row_key)?;
    let prefix = layout::key_prefix(key);
    let start = layout::index_key(&prefix, at);
    let end = layout::after_key(&prefix);
    let Some(row) = index.range(start.as_slice()..end.as_slice()).in_table("index")?.next() else {
        return Ok(None);
    };
    let (key, row) = row.in_table("index")?;
    let (found, version) = layout::read_index_row(key.value(), row.value())?.newest(at)?;
    Ok((found == at).then(|| version.is_tombstone()))
}
