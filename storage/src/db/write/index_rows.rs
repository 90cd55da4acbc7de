//! Updates the rows of one key in `index`: removes compacted versions, and appends new ones.
//!
//! A row contains a run of the key's versions. So removing a version replaces its row, and the row is deleted with its
//! last version. A new version joins the key's newest row, unless `layout::begins_row` starts another.

use crate::db::read::old_versions::VersionSummary;
use crate::db::schema::layout::{self, VersionAt};
use crate::db::schema::sorted_edits::Edit;
use crate::db::schema::tables::TableId;
use crate::db::{IndexValue, Version};
use crate::model::error::Error;
use crate::model::types::RevisionPair;

/// Removes the versions `gone` (ascending) from the key with this prefix, and appends `added` (oldest first).
///
/// `rows` are the stored rows that this affects, newest first. If versions are added, they must include the key's
/// newest row. The edits are added in the order of the table, for the caller to make.
/// Errors: `Corrupt` if a version in `gone` is in none of the rows.
pub(crate) fn change(
    edits: &mut Vec<Edit>,
    prefix: &[u8],
    mut rows: Vec<KeyRow>,
    gone: &[RevisionPair],
    added: impl Iterator<Item = VersionAt>,
) -> Result<(), Error> {
    if let Some(first) = gone.first() {
        let removed: usize = rows.iter_mut().map(|row| row.remove(gone)).sum();
        if removed < gone.len() {
            return Err(layout::missing(TableId::Index.name(), &layout::index_key(prefix, *first)));
        }
    }

    let mut new_rows: Vec<KeyRow> = Vec::new();
    for version in added {
        if let Some(newest) = new_rows.last_mut().or_else(|| rows.first_mut())
            && !newest.versions.is_empty()
            && !layout::begins_row(&version.1)
        {
            newest.versions.push(version);
            newest.changed = true;
        } else {
            new_rows.push(KeyRow::new(version));
        }
    }

    // Newest first is the order of the table.
    new_rows.into_iter().rev().chain(rows).for_each(|row| row.write(edits, prefix));
    Ok(())
}

/// Removes those of the versions `gone` (ascending) that lie in `rows`.
pub(crate) fn remove(edits: &mut Vec<Edit>, prefix: &[u8], rows: Vec<KeyRow>, gone: &[RevisionPair]) {
    for mut row in rows {
        row.remove(gone);
        row.write(edits, prefix);
    }
}

/// A decoded row of `index`, stored or about to be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyRow {
    /// The revision pair in the key of the stored row; `None` for a new row.
    stored_at: Option<RevisionPair>,
    /// Oldest first.
    pub(crate) versions: Vec<VersionAt>,
    changed: bool,
}

impl KeyRow {
    /// Verifies and decodes a stored row. Errors: `Corrupt`.
    pub(crate) fn read(key: &[u8], row: &[u8]) -> Result<KeyRow, Error> {
        let (_, oldest) = layout::split_index_key(key)?;
        Ok(KeyRow { stored_at: Some(oldest), versions: layout::versions_of(key, row)?, changed: false })
    }

    fn new(version: VersionAt) -> KeyRow {
        KeyRow { stored_at: None, versions: vec![version], changed: true }
    }

    /// Removes those of the versions `gone` that are in this row. Returns their number.
    fn remove(&mut self, gone: &[RevisionPair]) -> usize {
        let before = self.versions.len();
        self.versions.retain(|(at, _)| gone.binary_search(at).is_err());
        self.changed |= self.versions.len() < before;
        before - self.versions.len()
    }

    /// Marks those of the puts `not_kept` (ascending) that are in this row. Returns the bytes of their values.
    pub(crate) fn remove_values(&mut self, not_kept: &[RevisionPair]) -> u64 {
        let mut bytes = 0;
        for version in self.versions.iter_mut().filter(|(at, _)| not_kept.binary_search(at).is_ok()) {
            bytes += VersionSummary::of_version(version).value_bytes;
            if let (_, Version::Put { value, .. }) = version {
                *value = IndexValue::NOT_KEPT;
                self.changed = true;
            }
        }
        bytes
    }

    /// Stores the row if it has changed, or deletes it if it has no version left.
    pub(crate) fn write(self, edits: &mut Vec<Edit>, prefix: &[u8]) {
        if !self.changed {
            return;
        }

        let oldest = self.versions.first().map(|(at, _)| *at);
        if let Some(oldest) = oldest {
            let key = layout::index_key(prefix, oldest);
            let row = layout::index_row(&key, &self.versions);
            edits.push((key, Some(row)));
        }

        // The row's key names its oldest version, so the row moves when that version is removed.
        if let Some(stored_at) = self.stored_at
            && Some(stored_at) != oldest
        {
            edits.push((layout::index_key(prefix, stored_at), None));
        }
    }
}
