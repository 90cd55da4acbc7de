//! A write transaction on the database file: it keeps the count and sum of each table exact, and its commit is durable.

use std::cell::RefCell;
use std::ops::Bound;

use redb::{Database, Durability, Table, WriteTransaction};

use crate::db::file::errors::InTable;
use crate::db::schema::chunk_check::ChunkCheck;
use crate::db::schema::compression::EncodedBytes;
use crate::db::schema::layout;
use crate::db::schema::layout::Row;
use crate::db::schema::meta::Meta;
use crate::db::schema::row_count::RowCount;
use crate::db::schema::row_cursor::RowCursor;
use crate::db::schema::sorted_edits::{self, Edit};
use crate::db::schema::tables::{KEPT_INDEX, Sum, Sums, TableId};
use crate::db::schema::value_files::UsedValueFiles;
use crate::model::error::Error;
use crate::model::history::HistoryGap;
use crate::model::types::RevisionPair;
use crate::wal::ValueFiles;

/// The bytes of stored rows that are read before they are removed. Their pages must still be in the cache then.
const REMOVAL_BYTES: usize = 1 << 20;

/// A table open for writing.
pub(crate) struct Rows<'t> {
    id: TableId,
    pub(crate) table: Table<'t, &'static [u8], &'static [u8]>,
    sum: Sum,
    txn: &'t DbTxn<'t>,
}

impl<'t> Rows<'t> {
    /// Opens a table, creating it if it is missing, and goes on counting from `sums`.
    pub(crate) fn open(txn: &'t DbTxn<'t>, id: TableId, sums: &Sums) -> Result<Rows<'t>, Error> {
        let table = txn.redb.open_table(id.definition()).in_table(id.name())?;
        Ok(Rows { id, table, sum: sums.of(id), txn })
    }

    /// Opens `kept_index`, creating it if it is missing. It counts only its changes, for `close_kept_index`.
    pub(crate) fn open_kept_index(txn: &'t DbTxn<'t>) -> Result<Rows<'t>, Error> {
        let table = txn.redb.open_table(KEPT_INDEX).in_table("index")?;
        Ok(Rows { id: TableId::Index, table, sum: Sum::default(), txn })
    }

    /// A cursor for reading, which must be dropped before the next write.
    pub(crate) fn cursor(&self) -> RowCursor<'_, Table<'t, &'static [u8], &'static [u8]>> {
        RowCursor::new(&self.table, self.id.name())
    }

    /// Writes a sealed row, over an older one if there is one.
    pub(crate) fn put(&mut self, key: &[u8], row: &[u8]) -> Result<(), Error> {
        let old = self.table.insert(key, row).in_table(self.id.name())?;
        self.txn.count_edit(self.id, &mut self.sum, key, old.as_ref().map(|old| old.value()), Some(row));
        Ok(())
    }

    /// Makes edits that are in ascending order, and empties the list. A row to remove may be missing.
    pub(crate) fn edit(&mut self, edits: &mut Vec<Edit>) -> Result<(), Error> {
        self.edit_with(edits, |_| Ok(()))
    }

    /// The same, but a row to remove must exist, because it was read before.
    pub(crate) fn edit_known(&mut self, edits: &mut Vec<Edit>) -> Result<(), Error> {
        let name = self.id.name();
        self.edit_with(edits, |key| Err(layout::missing(name, key)))
    }

    fn edit_with(&mut self, edits: &mut Vec<Edit>, missing: impl Fn(&[u8]) -> Result<(), Error>) -> Result<(), Error> {
        let Rows { id, table, sum, txn } = self;
        sorted_edits::edit_sorted(table, id.name(), edits, &mut |(key, new), old| {
            if old.is_none() && new.is_none() {
                return missing(key);
            }
            txn.count_edit(*id, sum, key, old, new.as_deref());
            Ok(())
        })?;
        edits.clear();
        Ok(())
    }

    /// Appends sealed rows in ascending key order, packing pages. Errors: `Corrupt` if a row does not sort after all
    /// others; `Io`.
    pub(crate) fn append(&mut self, rows: &[Row]) -> Result<(), Error> {
        self.insert_run(Bound::Unbounded, rows)
    }

    /// The same for rows that belong between two adjacent stored rows.
    pub(crate) fn insert_between(&mut self, rows: &[Row]) -> Result<(), Error> {
        rows.first().map_or(Ok(()), |(first, _)| self.insert_run(Bound::Included(first), rows))
    }

    fn insert_run(&mut self, behind: Bound<&[u8]>, rows: &[Row]) -> Result<(), Error> {
        let rows = rows.iter().map(|(key, row)| (key.as_slice(), row.as_slice()));
        sorted_edits::insert_adjacent(&mut self.table, self.id.name(), behind, rows.clone())?;
        rows.for_each(|(key, row)| self.txn.count_edit(self.id, &mut self.sum, key, None, Some(row)));
        Ok(())
    }

    /// Removes a row; false if there is none.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Result<bool, Error> {
        let Some(old) = self.table.remove(key).in_table(self.id.name())? else { return Ok(false) };
        self.txn.count_edit(self.id, &mut self.sum, key, Some(old.value()), None);
        Ok(true)
    }

    /// Removes a row that must exist, because another row refers to it.
    pub(crate) fn remove_known(&mut self, key: &[u8]) -> Result<(), Error> {
        if self.remove(key)? { Ok(()) } else { Err(layout::missing(self.id.name(), key)) }
    }

    /// Removes versions (ascending) from `changes`, however many rows each has. Errors: `Corrupt` if one is missing.
    pub(crate) fn remove_versions(&mut self, versions: &[RevisionPair]) -> Result<(), Error> {
        self.replace_versions(versions.iter().map(|at| (*at, Vec::new())))
    }

    /// The same, and stores new rows for each version.
    pub(crate) fn replace_versions(
        &mut self,
        versions: impl Iterator<Item = (RevisionPair, Vec<Row>)>,
    ) -> Result<(), Error> {
        let mut versions = versions.peekable();
        let mut edits = Vec::new();
        while versions.peek().is_some() {
            let mut stored = self.cursor();
            let mut bytes = 0;
            while bytes < REMOVAL_BYTES
                && !sorted_edits::is_batch(&edits)
                && let Some((at, new_rows)) = versions.next()
            {
                // The rows of a version are numbered, so the new ones overwrite the first of the stored ones.
                let mut new_rows = new_rows.into_iter().map(|(key, row)| (key, Some(row)));
                let mut chain = ChunkCheck::default();
                let row_key = layout::change_key(at);
                stored.skip_to(&row_key)?;
                while let Some((key, row)) = stored.next_with(&row_key)? {
                    let before = chain;
                    if !chain.pass(key.value(), row.value())? {
                        chain = before;
                        chain.pass(key.value(), &layout::as_written(key.value(), row.value()))?;
                    }
                    bytes += row.value().len();
                    edits.push(new_rows.next().unwrap_or_else(|| (key.value().to_vec(), None)));
                }
                if chain.is_empty() {
                    return Err(layout::missing(self.id.name(), &row_key));
                }
                chain.end()?;
                edits.extend(new_rows);
            }

            drop(stored);
            self.edit_known(&mut edits)?;
        }
        Ok(())
    }

    /// Stores the new count and sum in `sums`.
    pub(crate) fn close(self, sums: &mut Sums) {
        sums.set(self.id, self.sum);
    }

    /// Adds the changes of `kept_index` to the sum of the index. Close `index` first.
    pub(crate) fn close_kept_index(self, sums: &mut Sums) {
        sums.set(self.id, sums.of(self.id).plus(self.sum));
    }
}

/// Learns of each row that a transaction changes.
pub(crate) trait RowObserver {
    /// A row was written, replaced or removed.
    fn changed(&self, table: TableId, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>);
}

/// A write transaction that reports its changes to the list of value files, the counts of bytes and the scrub.
pub(crate) struct DbTxn<'a> {
    pub(crate) redb: &'a WriteTransaction,
    pub(crate) scrub: Option<&'a dyn RowObserver>,
    pub(crate) used_files: RefCell<UsedValueFiles>,
    pub(crate) encoded: RefCell<EncodedBytes>,
    pub(crate) count: RefCell<RowCount>,
    /// The gaps that this transaction has made by joining others.
    pub(crate) joined_gaps: RefCell<Vec<HistoryGap>>,
}

impl<'a> DbTxn<'a> {
    /// Stores what this transaction has counted in `meta`: the bytes of encoded values, the use of value files, and the
    /// space of all rows. Call it last before the commit.
    pub(crate) fn write_counts(&mut self, before: &Meta, after: &mut Meta, files: &ValueFiles) -> Result<(), Error> {
        if *self.encoded.get_mut() != before.compression.bytes {
            after.compression = after.compression.with_bytes(*self.encoded.get_mut());
            after.write(self.redb)?;
        }
        self.used_files.get_mut().write(self.redb, after, files)?;
        self.count.get_mut().write(self.redb, &after.sums)
    }

    /// A transaction on a file that no scrub walks over.
    pub(crate) fn unseen(redb: &'a WriteTransaction) -> DbTxn<'a> {
        let encoded = EncodedBytes::NONE.into();
        DbTxn {
            redb,
            scrub: None,
            used_files: RefCell::default(),
            encoded,
            count: RefCell::default(),
            joined_gaps: RefCell::default(),
        }
    }

    /// Like `changed`, and updates the table's sum.
    fn count_edit(&self, table: TableId, sum: &mut Sum, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        // A corrupt row can no longer be read, but the sums must lose what they once gained.
        let old = old.map(|old| layout::as_written(key, old));
        old.iter().for_each(|old| sum.subtract(table, key, old));
        new.iter().for_each(|new| sum.add(table, key, new));
        self.changed(table, key, old.as_deref(), new);
    }

    /// A row was written, replaced or removed.
    pub(crate) fn changed(&self, table: TableId, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        let mut count = self.count.borrow_mut();
        new.into_iter().for_each(|row| count.add(RowCount::of_row(table, key, row)));
        old.into_iter().for_each(|row| count.subtract(RowCount::of_row(table, key, row)));

        if table == TableId::Changes {
            self.used_files.borrow_mut().changed(key, old, new);
            self.encoded.borrow_mut().changed(key, old, new);
        }
        if let Some(scrub) = self.scrub {
            scrub.changed(table, key, old, new);
        }
    }
}

/// Runs `work` in a transaction and commits it. If `work` fails nothing is written.
///
/// Quick repair is mandatory: after one commit without it, opening after a crash walks the whole file. A failed commit
/// may or may not have taken effect, so its error is fatal for the caller.
pub(crate) fn durably<T>(
    database: &Database,
    work: impl FnOnce(&WriteTransaction) -> Result<T, Error>,
) -> Result<T, Error> {
    commit(database, true, work)
}

/// The same in a file that is of no use before a later `durably`. Without quick repair a commit saves a sync, and the
/// state of the allocator, which grows with the file.
pub(crate) fn unfinished<T>(
    database: &Database,
    work: impl FnOnce(&WriteTransaction) -> Result<T, Error>,
) -> Result<T, Error> {
    commit(database, false, work)
}

fn commit<T>(
    database: &Database,
    quick_repair: bool,
    work: impl FnOnce(&WriteTransaction) -> Result<T, Error>,
) -> Result<T, Error> {
    let mut txn = database.begin_write().in_table("the last commit")?;
    txn.set_durability(Durability::Immediate).map_err(redb::Error::from).in_table("the last commit")?;
    txn.set_quick_repair(quick_repair);
    let done = work(&txn)?;
    failpoint!(Commit, Err);
    txn.commit().in_table("commit")?;
    failpoint!(Committed, Err);
    Ok(done)
}
