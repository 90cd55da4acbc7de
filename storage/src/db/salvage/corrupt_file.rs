//! Reads the readable rows of a corrupt database file.
//!
//! A walk reads a table until it hits corruption. It then finds a readable key after the corruption, reads backwards
//! from there to the corruption, and continues forwards. So a corrupt page loses only its own rows. Each batch reopens
//! the file on its own thread, because redb may panic.

use std::collections::VecDeque;
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use redb::ReadableTable;

use crate::db::file::errors::InTable;
use crate::db::file::panics::catch_redb_panic;
use crate::db::read::scan::ScannedRows;
use crate::db::schema::kept_index::Partition;
use crate::db::schema::layout;
use crate::db::schema::meta::Meta;
use crate::db::schema::tables::{Definition, KEPT_INDEX, TableId};
use crate::db::usage::PAGE_BYTES;
use crate::db::{DbReader, Features, KeptHistory, open};
use crate::fs::FileSystem;
use crate::locks::lock;
use crate::model::error::Error;
use crate::wal::ValueFiles;

/// Bytes read per batch.
const CHUNK_BYTES: usize = 4 << 20;
/// The most rows that a backward read buffers to deliver them in ascending order.
const BACK_ROWS: usize = 500_000;
/// A walk gives up on a table after this many corrupt spots.
const HOLES_MAX: usize = 1000;

/// A key and a row.
type CorruptRow = (Vec<u8>, Vec<u8>);

/// One item of a walk. Items come in ascending key order.
#[derive(Debug)]
pub(crate) enum Met {
    /// A row that matches its checksum.
    Row(Vec<u8>, Vec<u8>),
    /// A row that fails its checksum or points to a corrupt value; the corruption may be in its key.
    Altered(Vec<u8>, Vec<u8>, Error),
    /// Rows between these two keys, if there are any, cannot be read; no key means the end of the table.
    Hole(Option<Vec<u8>>, Option<Vec<u8>>, Error),
}

impl Met {
    /// The key by which the item sorts. A hole follows the row before it.
    fn key(&self) -> Option<&[u8]> {
        match self {
            Met::Row(key, _) | Met::Altered(key, ..) => Some(key),
            Met::Hole(after, ..) => after.as_deref(),
        }
    }
}

/// A table of redb, and the table of the database file that its rows belong to.
#[derive(Clone, Copy)]
struct StoredTable {
    id: TableId,
    definition: Definition,
}

impl StoredTable {
    fn name(self) -> &'static str {
        self.id.name()
    }

    fn open(self, reader: &DbReader) -> Result<ScannedRows, Error> {
        reader.txn.open_table(self.definition).in_table(self.name())
    }
}

/// The rows and holes of one table of redb. It verifies no row.
struct Walk<'a> {
    db: &'a CorruptDb,
    table: StoredTable,
    /// Where the next batch begins; `None` at the end.
    from: Option<Bound<Vec<u8>>>,
    /// The key of the last row that was read.
    last: Option<Vec<u8>>,
    holes: usize,
    ready: VecDeque<Met>,
}

impl<'a> Walk<'a> {
    fn new(db: &'a CorruptDb, table: StoredTable) -> Walk<'a> {
        Walk { db, table, from: Some(Bound::Unbounded), last: None, holes: 0, ready: VecDeque::new() }
    }

    fn read_batch(&mut self, from: Bound<Vec<u8>>) {
        let (rows, end) = self.db.forward(self.table, from, self.last.clone());
        self.push(rows);

        match end {
            ReadEnd::More => self.from = Some(self.last.clone().map_or(Bound::Unbounded, Bound::Excluded)),
            ReadEnd::Over => {}
            ReadEnd::Broken(error) => self.pass_hole(error),
        }
    }

    /// Finds the first readable row behind corruption, and goes on there.
    fn pass_hole(&mut self, error: Error) {
        let on = if self.holes < HOLES_MAX { self.db.readable_behind(self.table, self.last.as_deref()) } else { None };
        let near = self.db.back(self.table, self.last.clone(), on.clone());
        let before = near.first().map(|(key, _)| key.clone()).or_else(|| on.clone());

        self.holes += 1;
        self.ready.push_back(Met::Hole(self.last.clone(), before, error));
        self.push(near);
        self.from = on.map(Bound::Included);
    }

    fn push(&mut self, rows: Vec<CorruptRow>) {
        if let Some((key, _)) = rows.last() {
            self.last = Some(key.clone());
        }
        self.ready.extend(rows.into_iter().map(|(key, row)| Met::Row(key, row)));
    }
}

impl Iterator for Walk<'_> {
    type Item = Met;

    fn next(&mut self) -> Option<Met> {
        while self.ready.is_empty() {
            let from = self.from.take()?;
            self.read_batch(from);
        }
        self.ready.pop_front()
    }
}

/// A database file that no process has open.
#[derive(Clone, Debug)]
pub(crate) struct CorruptDb {
    fs: Arc<dyn FileSystem>,
    file: PathBuf,
    cache_bytes: usize,
}

/// How a batch ended.
enum ReadEnd {
    More,
    Over,
    Broken(Error),
}

impl CorruptDb {
    pub(crate) fn new(fs: &Arc<dyn FileSystem>, file: PathBuf, cache_bytes: usize) -> CorruptDb {
        CorruptDb { fs: Arc::clone(fs), file, cache_bytes }
    }

    pub(crate) fn value_files(&self) -> Arc<ValueFiles> {
        ValueFiles::beside(&self.fs, &self.file)
    }

    /// Reads `meta`, which contains the expected count and sum of each table. Errors: `Corrupt`, `Io`.
    pub(crate) fn meta(&self) -> Result<Meta, Error> {
        let CorruptDb { fs, file, cache_bytes } = self.clone();
        catch_redb_panic(move || Ok(open::read_unchecked(&fs, &file, cache_bytes)?.meta))?
    }

    /// The row that says which versions are kept history.
    pub(crate) fn kept(&self) -> Result<Option<KeptHistory>, Error> {
        let CorruptDb { fs, file, cache_bytes } = self.clone();
        catch_redb_panic(move || Ok(open::read_unchecked(&fs, &file, cache_bytes)?.kept().cloned()))?
    }

    /// The features of the file; none if corruption hides them. Errors: `Io` for a newer format or an unknown feature,
    /// because such a file is not corrupt.
    pub(crate) fn features(&self) -> Result<Features, Error> {
        match self.read(DbReader::stored_format) {
            Ok(format) => format.features(&format!("reading {}", self.file.display())),
            Err(_) => Ok(Features::NONE),
        }
    }

    /// True if the file is known to lack the table.
    pub(crate) fn lacks(&self, table: TableId) -> bool {
        self.lacks_table(table.definition())
    }

    fn lacks_table(&self, definition: Definition) -> bool {
        let missing = move |reader: &DbReader| {
            Ok(matches!(reader.txn.open_table(definition), Err(redb::TableError::TableDoesNotExist(_))))
        };
        self.read(missing).unwrap_or(false)
    }

    /// True if tables can be opened at all.
    pub(crate) fn is_readable(&self) -> bool {
        self.read(|_| Ok(())).is_ok()
    }

    fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&DbReader) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let CorruptDb { fs, file, cache_bytes } = self.clone();
        catch_redb_panic(move || work(&open::read_tables(&fs, &file, cache_bytes)?))?
    }

    /// Visits every row and hole of a table. Errors: those of `visit`.
    pub(crate) fn walk(&self, table: TableId, mut visit: impl FnMut(Met) -> Result<(), Error>) -> Result<(), Error> {
        self.walk_partitions(table, |met, _| visit(met))
    }

    /// Like `walk`, and tells where each item lies. For the index, it merges `index` and `kept_index`.
    pub(crate) fn walk_partitions(
        &self,
        table: TableId,
        mut visit: impl FnMut(Met, Partition) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let files = self.value_files();
        let mut reader = files.reader();
        let mut judged = |key: Vec<u8>, row: Vec<u8>| {
            let checked = match layout::pointer(&key, &row).filter(|_| table == TableId::Changes) {
                Some(value) => reader.read(value).map(drop),
                None => layout::unseal(table.name(), &key, &row).map(drop),
            };
            match checked {
                Ok(()) => Met::Row(key, row),
                Err(error) => Met::Altered(key, row, error),
            }
        };

        let has_kept_index = table == TableId::Index && !self.lacks_table(KEPT_INDEX);
        let mut present = Walk::new(self, StoredTable { id: table, definition: table.definition() }).peekable();
        let kept = has_kept_index.then(|| Walk::new(self, StoredTable { id: table, definition: KEPT_INDEX }));
        let mut kept = kept.into_iter().flatten().peekable();
        loop {
            let next_kept = kept.next_if(|kept| present.peek().is_none_or(|present| kept.key() <= present.key()));
            let (met, partition) = match next_kept {
                Some(met) => (met, Partition::Kept),
                None => match present.next() {
                    Some(met) => (met, Partition::Present),
                    None => return Ok(()),
                },
            };

            match met {
                Met::Row(key, row) => {
                    // A stale page of `index` may still have a row that has moved.
                    present.next_if(|stale| matches!(stale, Met::Row(other, _) if *other == key));
                    visit(judged(key, row), partition)?;
                }
                hole => visit(hole, partition)?,
            }
        }
    }

    /// Reads one batch of rows starting at `from`. Stops at a row that is out of order.
    fn forward(&self, table: StoredTable, from: Bound<Vec<u8>>, last: Option<Vec<u8>>) -> (Vec<CorruptRow>, ReadEnd) {
        let rows = Arc::new(Mutex::new(Vec::new()));
        let found = Arc::clone(&rows);
        let read = self.read(move |reader| {
            let mut last = last;
            let mut bytes = 0;
            let from = from.as_ref().map(Vec::as_slice);
            for row in table.open(reader)?.range((from, Bound::Unbounded)).in_table(table.name())? {
                let (key, row) = row.in_table(table.name())?;
                let key = key.value().to_vec();
                let row = row.value().to_vec();
                if last.as_ref().is_some_and(|last| key <= *last) {
                    if !matches!(from, Bound::Included(start) | Bound::Excluded(start) if *key <= *start) {
                        drop_rows_ahead(&mut lock(&found), &key);
                    }
                    return Err(layout::out_of_order(table.name(), &key));
                }
                bytes += key.len() + row.len();
                last = Some(key.clone());
                lock(&found).push((key, row));
                if bytes >= CHUNK_BYTES {
                    withhold_last_page(&mut lock(&found));
                    return Ok(true);
                }
            }
            Ok(false)
        });
        let rows = std::mem::take(&mut *lock(&rows));
        match read {
            Ok(true) => (rows, ReadEnd::More),
            Ok(false) => (rows, ReadEnd::Over),
            Err(error) => (rows, ReadEnd::Broken(error)),
        }
    }

    /// Reads backwards from `below` until `above` or corruption. Returns the rows in ascending order.
    fn back(&self, table: StoredTable, above: Option<Vec<u8>>, below: Option<Vec<u8>>) -> Vec<CorruptRow> {
        let rows = Arc::new(Mutex::new(Vec::new()));
        let found = Arc::clone(&rows);
        // The error is ignored: rows that were not reached count as missing.
        let _ = self.read(move |reader| {
            let above = above.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let upto = below.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let mut last: Option<Vec<u8>> = None;
            for row in table.open(reader)?.range((above, upto)).in_table(table.name())?.rev() {
                let (key, row) = row.in_table(table.name())?;
                let key = key.value().to_vec();
                let row = row.value().to_vec();
                let within = above_bound(above, &key) && below_bound(upto, &key);
                if !within || last.as_ref().is_some_and(|last| key >= *last) || lock(&found).len() >= BACK_ROWS {
                    return Ok(());
                }
                last = Some(key.clone());
                lock(&found).push((key, row));
            }
            Ok(())
        });
        let mut rows = std::mem::take(&mut *lock(&rows));
        rows.reverse();
        rows
    }

    /// Finds a readable key after `last` by probing at growing distances.
    fn readable_behind(&self, table: StoredTable, last: Option<&[u8]>) -> Option<Vec<u8>> {
        let last = last.unwrap_or_default();
        let within = (0..last.len()).rev().flat_map(|at| {
            let head = last.get(..at).unwrap_or_default();
            let byte = last.get(at).copied().unwrap_or(u8::MAX);
            // Try doubling steps in each byte of the key, last byte first.
            [1, 2, 4, 8, 16, 32, 64, 128]
                .iter()
                .filter_map(move |step: &u8| Some([head, &[byte.checked_add(*step)?]].concat()))
        });
        let anywhere = last.is_empty().then(|| (0..=u8::MAX).map(|byte| vec![byte])).into_iter().flatten();
        within.chain(anywhere).find_map(|candidate| {
            let found = self.read({
                let candidate = candidate.clone();
                move |reader| {
                    let rows = table.open(reader)?;
                    let mut range = rows.range(candidate.as_slice()..).in_table(table.name())?;
                    let first = range.next().transpose().in_table(table.name())?;
                    Ok(first.map(|(key, _)| key.value().to_vec()))
                }
            });
            found.ok().flatten().filter(|key| *key >= candidate && key.as_slice() > last)
        })
    }
}

/// A misplaced page of higher keys shows only at the `next` row. Going on behind its keys would skip all rows up to
/// them. If `next` was read before, it is itself on a misplaced page.
fn drop_rows_ahead(rows: &mut Vec<CorruptRow>, next: &[u8]) {
    if let Err(index) = rows.binary_search_by(|(key, _)| key.as_slice().cmp(next)) {
        rows.truncate(index);
    }
}

/// Leaves a page's worth of rows to the next batch, because they may lie on a misplaced page. One row always stays.
fn withhold_last_page(rows: &mut Vec<CorruptRow>) {
    let mut bytes = 0;
    while bytes < PAGE_BYTES && rows.len() > 1 {
        bytes += rows.pop().map_or(0, |(key, row)| (key.len() + row.len()) as u64);
    }
}

fn above_bound(bound: Bound<&[u8]>, key: &[u8]) -> bool {
    !matches!(bound, Bound::Excluded(above) if key <= above)
}

fn below_bound(bound: Bound<&[u8]>, key: &[u8]) -> bool {
    !matches!(bound, Bound::Excluded(below) if key >= below)
}
