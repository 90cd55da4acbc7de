//! Updates the index rows of one key: removes old versions and appends new ones.

use crate::api::error::Error;
use crate::api::types::RevisionPair;
use crate::base::schema::layout::{self, VersionAt};
use crate::base::schema::tables::TableId;
use crate::base::schema::transaction::Rows;

/// A decoded index row, stored or about to be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct KeyRow {
    /// The revision in the row's key; `None` for a new row.
    oldest: Option<RevisionPair>,
    /// Oldest first.
    pub(crate) versions: Vec<VersionAt>,
    changed: bool,
}

impl KeyRow {
    /// A row of the table. Errors: `Corrupt`.
    pub(crate) fn read(key: &[u8], row: &[u8]) -> Result<KeyRow, Error> {
        let (_, oldest) = layout::split_index_key(key)?;
        Ok(KeyRow { oldest: Some(oldest), versions: layout::versions_of(key, row)?, changed: false })
    }

    fn new(version: VersionAt) -> KeyRow {
        KeyRow { oldest: None, versions: vec![version], changed: true }
    }

    fn remove(&mut self, gone: &[RevisionPair]) {
        let before = self.versions.len();
        self.versions.retain(|(at, _)| gone.binary_search(at).is_err());
        self.changed |= self.versions.len() < before;
    }

    fn write(self, index: &mut Rows<'_>, prefix: &[u8]) -> Result<(), Error> {
        if !self.changed {
            return Ok(());
        }
        let oldest = self.versions.first().map(|(at, _)| *at);
        if let Some(old) = self.oldest.filter(|_| self.oldest != oldest) {
            index.remove_known(&layout::index_key(prefix, old))?;
        }
        let Some(oldest) = oldest else { return Ok(()) };
        let key = layout::index_key(prefix, oldest);
        index.put(&key, &layout::index_row(&key, &self.versions))
    }
}

/// Removes the versions `gone` (ascending) from the key with this prefix, and appends `added` (oldest first). `rows`
/// holds the affected rows, newest first; it must include the key's newest row if versions are added. Errors: `Corrupt`
/// if a version is not in its row; `Io`.
pub(crate) fn change(
    index: &mut Rows<'_>,
    prefix: &[u8],
    mut rows: Vec<KeyRow>,
    gone: &[RevisionPair],
    added: impl Iterator<Item = VersionAt>,
) -> Result<(), Error> {
    if !gone.is_empty() {
        let versions = |rows: &[KeyRow]| rows.iter().map(|row| row.versions.len()).sum::<usize>();
        let before = versions(&rows);
        rows.iter_mut().for_each(|row| row.remove(gone));
        if before - versions(&rows) < gone.len() {
            let oldest = gone.first().copied().unwrap_or(RevisionPair::MAX);
            return Err(layout::missing(TableId::Index.name(), &layout::index_key(prefix, oldest)));
        }
    }
    let mut fresh: Vec<KeyRow> = Vec::new();
    for version in added {
        let newest = fresh.last_mut().or_else(|| rows.first_mut());
        match newest.filter(|row| !row.versions.is_empty() && !layout::begins_row(&version.1)) {
            Some(row) => {
                row.versions.push(version);
                row.changed = true;
            }
            None => fresh.push(KeyRow::new(version)),
        }
    }
    // Newest first is the order of the table.
    fresh.into_iter().rev().chain(rows).try_for_each(|row| row.write(index, prefix))
}
