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
use crate::db::schema::sorted_insert;
use crate::db::schema::tables::{KEPT_INDEX, Sum, Sums, TableId};
use crate::db::schema::value_files::UsedValueFiles;
use crate::model::error::Error;
use crate::model::types::RevisionPair;
use crate::wal::ValueFiles;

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

    /// Writes a sealed row, over an older one if there is one.
    pub(crate) fn put(&mut self, key: &[u8], row: &[u8]) -> Result<(), Error> {
        let old = self.table.insert(key, row).in_table(self.id.name())?;
        self.sum.add(self.id, key, row);
        let old = old.as_ref().map(|old| layout::as_written(key, old.value()));
        if let Some(old) = &old {
            self.sum.subtract(self.id, key, old);
        }
        self.txn.changed(self.id, key, old.as_deref(), Some(row));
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

    /// The same for new rows that may belong anywhere.
    pub(crate) fn insert_sorted(&mut self, rows: &[Row]) -> Result<(), Error> {
        sorted_insert::insert_sorted(&mut self.table, self.id.name(), rows)?;
        self.count_new(rows);
        Ok(())
    }

    fn insert_run(&mut self, behind: Bound<&[u8]>, rows: &[Row]) -> Result<(), Error> {
        sorted_insert::insert_adjacent(&mut self.table, self.id.name(), behind, rows)?;
        self.count_new(rows);
        Ok(())
    }

    fn count_new(&mut self, rows: &[Row]) {
        for (key, row) in rows {
            self.sum.add(self.id, key, row);
            self.txn.changed(self.id, key, None, Some(row));
        }
    }

    /// Removes a row; false if there is none.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Result<bool, Error> {
        let Rows { id, table, sum, txn } = self;
        let old = table.remove(key).in_table(id.name())?;
        if let Some(old) = &old {
            let old = layout::as_written(key, old.value());
            sum.subtract(*id, key, &old);
            txn.changed(*id, key, Some(&old), None);
        }
        Ok(old.is_some())
    }

    /// Removes a row that must exist, because another row refers to it.
    pub(crate) fn remove_known(&mut self, key: &[u8]) -> Result<(), Error> {
        if self.remove(key)? { Ok(()) } else { Err(layout::missing(self.id.name(), key)) }
    }

    /// Removes a version from `changes`, however many rows it has. Errors: `Corrupt` if one is missing.
    pub(crate) fn remove_version(&mut self, at: RevisionPair) -> Result<(), Error> {
        let row_key = layout::change_key(at);
        let last = layout::chunk_key(at, u32::MAX);
        let Rows { id, table, sum, txn } = self;
        let mut chain = ChunkCheck::default();
        let range = row_key.as_slice()..=last.as_slice();
        for row in table.extract_from_if::<&[u8], _>(range, |_, _| true).in_table(id.name())? {
            let (key, row) = row.in_table(id.name())?;
            // A corrupt version can no longer be read, but the sums must lose what they once gained.
            let row = layout::as_written(key.value(), row.value());
            chain.pass(key.value(), &row)?;
            sum.subtract(*id, key.value(), &row);
            txn.changed(*id, key.value(), Some(&row), None);
        }
        if chain.is_empty() { Err(layout::missing(id.name(), &row_key)) } else { chain.end() }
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
        DbTxn { redb, scrub: None, used_files: RefCell::default(), encoded, count: RefCell::default() }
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
