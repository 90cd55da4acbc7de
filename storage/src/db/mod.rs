//! The database file: the MVCC keyspace in the tables of redb. No other module uses redb.
//!
//! Each put and each deletion is a *version* of its key. A `RevisionPair` identifies it: the revision, and the number
//! of the change within that revision. Two tables store every version, and `schema/mod.rs` lists the others:
//!
//! - `index` is sorted by key, and answers reads. It has the version triple, the lease and a small value.
//! - `changes` is sorted by revision, and answers watches of the past. It has the key and a large value.
//!
//! The rows of `index` that only kept history needs move to a partition of their own (`schema/kept_index.rs`).
//!
//! Three calls do the main work:
//!
//! - `Db::flush` writes a memtable and its WAL position in one commit. So after a crash, the database file contains the
//!   memtable completely or not at all, and the start replays the WAL from that position.
//! - `Db::sweep` deletes the versions that a compaction has made unreadable (`write/sweep.rs`).
//! - `Db::reader` begins a read transaction. redb frees its pages only when it is dropped, so readers and commits
//!   never wait for each other. But a long-lived reader makes the file grow.
//!
//! Each of these modules imports only from those above it in the table. No script checks that.
//!
//! | module | contains |
//! |---|---|
//! | `file` | the file below redb, and the checks that find corrupt pages |
//! | `schema` | the tables, the bytes of their rows, and the write transaction |
//! | `codec` | the compression of values, and deltas between them |
//! | `usage` | the bytes in use, and the most space that a commit takes |
//! | `read` | the reads of a `DbReader` |
//! | `open` | opening a file, and checking it after a crash |
//! | `scrub` | the search for corruption in the background |
//! | `corruption` | what the database file does once corruption is found |
//! | `kept_size` | the count of the bytes of kept history |
//! | `write` | flush, sweep, and the other commits |
//! | `copy` | whole copies: a defragmentation, a snapshot transfer, an import |
//! | `salvage` | a new file from the intact rows of a corrupt one |
//!
//! While a salvage replays the WAL, it keeps *hollow* versions: their key and revision are known, but their value,
//! version triple or lease is lost (`salvage/hollow_versions.rs`). An open keyspace never has any.

use std::any::Any;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use redb::{Database, ReadTransaction, ReadableDatabase};

use crate::fs::FileSystem;
use crate::locks::lock;
use crate::memtable::MemtableData;
use crate::memtable::rows::{AlarmRow, Applied, LeaseRow, WriterRow};
use crate::model::access::Access;
use crate::model::error::Error;
use crate::model::history::HistoryGap;
use crate::model::types::{LeaseId, MemberId, Revision};
use crate::wal::ValueFiles;

mod codec;
pub(crate) mod copy;
mod corruption;
pub(crate) mod file;
#[cfg(any(test, fuzzing))]
pub(crate) mod fuzz_tests;
mod kept_size;
mod open;
mod read;
mod salvage;
pub(crate) mod schema;
mod scrub;
#[cfg(test)]
mod tests;
mod usage;
mod write;

pub(crate) use copy::builder::Builder;
pub(crate) use copy::defragmentation::{Defragmentation, DefragmentationStep, unfinished};
use file::backend::Backend;
use file::errors::{InTable, name_file};
use file::guard::PageGuard;
use kept_size::{CountBasis, KeptHistorySize, NewCount};
pub(crate) use open::check_pages;
#[cfg(test)]
pub(crate) use open::stored_features;
pub(crate) use open::{pin_value_files, reached};
pub(crate) use read::backward_reader::{BackwardReader, ChangeHead};
pub(crate) use read::index_extract::NextVersion;
pub(crate) use read::scan::Tombstones;
pub use salvage::Lost;
pub(crate) use salvage::corrupt_file::CorruptDb;
pub(crate) use salvage::hollow_versions::Hollow;
#[cfg(test)]
pub(crate) use salvage::hollow_versions::Unknown;
pub(crate) use salvage::{SalvageTarget, Salvaged, salvage};
pub(crate) use schema::features::{Feature, Features};
pub(crate) use schema::kept_history::KeptHistory;
use schema::meta::Meta;
use schema::row_count::RowCount;
pub(crate) use schema::rule_progress::{RuleProgress, RuleSchedule};
pub(crate) use schema::tables::TableId;
use schema::transaction::{DbTxn, RowObserver};
pub(crate) use schema::undo_marks::UndoMarks;
use schema::value_files::UsedValueFiles;
pub(crate) use usage::{COMMIT_BYTES, copy_bytes, worst_memtable_bytes};
pub(crate) use write::encoded_value::CompressedValues;
pub(crate) use write::flush::{Garbage, LargeValues};

/// The open database file.
#[derive(Debug)]
pub(crate) struct Db {
    database: Arc<Database>,
    backend: Backend,
    guard: Arc<PageGuard>,
    /// Serialises commits, because each starts from the `meta` of the previous one.
    commits: Mutex<()>,
    /// The `meta` of the last commit. Never locked during disk I/O, because every put reads the totals.
    meta: Mutex<Meta>,
    /// The scrub in progress, if any.
    scrub: Mutex<scrub::ScrubState>,
    /// The space that the rows take, as of the last commit.
    row_count: Mutex<RowCount>,
    /// The bytes of kept history. They change only while `commits` is locked.
    kept_size: Mutex<KeptHistorySize>,
    /// The gaps that commits have made by joining others, until `take_joined_gaps`.
    joined_gaps: Mutex<Vec<HistoryGap>>,
    /// The value files that the last commit points into.
    used_files: Mutex<UsedValueFiles>,
    files: Arc<ValueFiles>,
    fs: Arc<dyn FileSystem>,
    file: PathBuf,
    cache_bytes: usize,
}

/// A redb read transaction: the database file as one commit left it. It is cheap to share, and pins that commit's pages
/// while it lives.
pub(crate) struct DbReader {
    index: read::scan::ScannedRows,
    /// `None` if the table has no rows.
    kept_index: Option<read::scan::ScannedRows>,
    changes: read::scan::ScannedRows,
    lease_keys: read::scan::ScannedRows,
    txn: ReadTransaction,
    meta: Meta,
    kept: Option<KeptHistory>,
    used_files: UsedValueFiles,
    files: Arc<ValueFiles>,
    /// Keeps the database alive: dropping it would fail its readers. Declared last, so that it is dropped last.
    _database: Arc<dyn Any + Send + Sync>,
}

impl Db {
    /// Creates a new, empty database file, and makes the file and its name durable. A crash in the middle
    /// leaves a file that `open` refuses. Errors: `NoSpace`; `Io`, also if the file exists.
    pub(crate) fn create(fs: &Arc<dyn FileSystem>, file: &Path, cache_bytes: usize) -> Result<Db, Error> {
        Builder::create(fs, file, cache_bytes)?.finish(Meta::NEW.applied, Meta::NEW.cursor)
    }

    /// Opens the database file. Errors: `Corrupt` for a missing, empty, corrupt or foreign file; `Io`, also for a newer
    /// format.
    pub(crate) fn open(fs: &Arc<dyn FileSystem>, file: &Path, cache_bytes: usize) -> Result<Db, Error> {
        open::open(fs, file, cache_bytes).map_err(|error| name_file(file, error))
    }

    /// Begins a read transaction at the last commit. Only the thread that removes value files may call this, so that
    /// none is removed before the reader has pinned it. Errors: `Io`, `Corrupt`.
    pub(crate) fn reader(&self) -> Result<Arc<DbReader>, Error> {
        DbReader::new(&self.database, &self.files).map(Arc::new)
    }

    /// Writes a memtable and its WAL position in one durable commit. `Garbage::Drop` also compacts the memtable's keys;
    /// `Garbage::Leave` leaves them to the sweep.
    /// Errors, all fatal: `Io`, after which the memtable may or may not be in the database file; `Corrupt`.
    ///
    /// # Panics
    ///
    /// If the memtable is not newer than the contents of the database file.
    pub(crate) fn flush(&self, memtable: &MemtableData, garbage: Garbage) -> Result<FlushReport, Error> {
        self.flush_with(memtable, garbage, LargeValues::Copy)
    }

    /// Like `flush`. With `LargeValues::Leave`, large values may stay in the WAL, whose segments become value files.
    pub(crate) fn flush_with(
        &self,
        memtable: &MemtableData,
        garbage: Garbage,
        values: LargeValues,
    ) -> Result<FlushReport, Error> {
        if self.can_point_to_values(memtable) && values == LargeValues::Leave {
            return self.flush_leaving_values(memtable, garbage);
        }
        self.commit(|txn, before| write::flush::write(txn, before, memtable, garbage, LargeValues::Copy, None))
    }

    /// Runs `work` in one durable commit. `work` receives the previous `meta` and returns the new one.
    fn commit<T>(&self, work: impl FnOnce(&DbTxn<'_>, &Meta) -> Result<(Meta, T), Error>) -> Result<T, Error> {
        self.commit_with_kept_size(|txn, before, _| work(txn, before).map(|(after, report)| (after, None, report)))
    }

    /// Like `commit`, for work that may also return a new count of the kept history.
    fn commit_with_kept_size<T>(
        &self,
        work: impl FnOnce(&DbTxn<'_>, &Meta, &mut KeptHistorySize) -> Result<(Meta, Option<NewCount>, T), Error>,
    ) -> Result<T, Error> {
        let _commits = lock(&self.commits);
        self.check_name()?;
        let _commit = self.guard.begin_commit()?;

        let before = *self.meta();
        let mut kept_size = self.kept_size();
        let scrub = lock(&self.scrub);
        let scrub = scrub.as_ref().map(|scrub| scrub as &dyn RowObserver);
        let (after, used_files, count, report) = schema::transaction::durably(&self.database, |redb| {
            let encoded = before.compression.bytes.into();
            let count = (*self.row_count()).into();
            let mut txn =
                DbTxn { scrub, used_files: self.used_files().clone().into(), encoded, count, ..DbTxn::unseen(redb) };
            let basis = CountBasis::read(redb, &before)?;

            let (mut after, counted, report) = work(&txn, &before, &mut kept_size)?;

            txn.write_counts(&before, &mut after, &self.files)?;
            kept_size.follow(redb, &basis, &CountBasis::read(redb, &after)?, counted)?;
            lock(&self.joined_gaps).append(txn.joined_gaps.get_mut());
            Ok((after, txn.used_files.into_inner(), txn.count.into_inner(), report))
        })?;

        // The commit is durable, so the copies in memory may follow it.
        *self.meta() = after;
        *self.used_files() = used_files;
        *self.row_count() = count;
        *lock(&self.kept_size) = kept_size;

        // The WAL is trimmed next. So check again that the file was not deleted or replaced: the commit must be in the
        // file that the next start opens.
        self.check_name()?;
        Ok(report)
    }

    /// Checks that the disk has space for the worst case of flushing this memtable. Returns the `Garbage` to flush
    /// with: the given one, or `Keep` if space is short, because dropping versions needs extra space at first. Errors:
    /// `NoSpace`, with nothing written; `Io`.
    pub(crate) fn reserve(&self, memtable: &MemtableData, garbage: Garbage) -> Result<Garbage, Error> {
        let free = self.free_bytes()?;
        let in_use = self.size_bytes();

        let fits = |choice: &Garbage| write::flush_size::worst_flush_bytes(memtable, *choice, in_use) <= free;
        let garbage = [garbage, Garbage::Leave].into_iter().find(fits).ok_or(Error::NoSpace)?;
        self.backend.allow_ahead(free - write::flush_size::worst_flush_bytes(memtable, garbage, in_use));
        Ok(garbage)
    }

    /// Returns how many rows a sweep step may visit: `rows_max`, or fewer if disk space is short.
    /// Errors: `NoSpace`, with nothing written; `Io`.
    pub(crate) fn reserve_sweep(&self, rows_max: usize) -> Result<usize, Error> {
        self.reserve_sweep_within(rows_max, self.free_bytes()?)
    }

    /// Like `reserve_sweep`, for a step that may take `free` bytes of the disk.
    pub(crate) fn reserve_sweep_within(&self, rows_max: usize, free: u64) -> Result<usize, Error> {
        let in_use = self.size_bytes();
        let mut rows = rows_max.max(1);
        while usage::worst_sweep_bytes(rows, in_use) > free {
            if rows == 1 {
                return Err(Error::NoSpace);
            }
            rows /= 2;
        }
        self.backend.allow_ahead(free - usage::worst_sweep_bytes(rows, in_use));
        Ok(rows)
    }

    /// Reads the small tables. Errors: `Io`, `Corrupt`.
    pub(crate) fn small_tables(&self) -> Result<SmallTables, Error> {
        self.reader().and_then(|reader| reader.small_tables()).map_err(|error| self.named(error))
    }

    fn meta(&self) -> MutexGuard<'_, Meta> {
        lock(&self.meta)
    }

    pub(crate) fn used_files(&self) -> MutexGuard<'_, UsedValueFiles> {
        lock(&self.used_files)
    }

    pub(crate) fn value_files(&self) -> &Arc<ValueFiles> {
        &self.files
    }

    pub(crate) fn take_joined_gaps(&self) -> Vec<HistoryGap> {
        std::mem::take(&mut lock(&self.joined_gaps))
    }

    fn row_count(&self) -> MutexGuard<'_, RowCount> {
        lock(&self.row_count)
    }

    /// The revision at which the sweep resumes. All earlier revisions were visited.
    #[cfg(test)]
    pub(crate) fn swept(&self) -> Revision {
        self.meta().cursor.main
    }

    /// Bytes of user data, as of the last commit.
    #[cfg(test)]
    pub(crate) fn totals(&self) -> Totals {
        self.meta().totals
    }

    /// The disk space that the database file and its value files take. A file of unknown size counts as 0.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.backend.allocated_bytes().unwrap_or(0) + self.used_files().file_bytes()
    }

    /// Bytes read from the file since it was opened.
    pub(crate) fn bytes_read(&self) -> u64 {
        self.backend.bytes_read()
    }

    /// Bytes written to the file since it was opened.
    #[cfg(test)]
    pub(crate) fn bytes_written(&self) -> u64 {
        self.backend.bytes_written()
    }

    /// Makes all further input and output of this database file fail, so that dropping it writes nothing.
    pub(crate) fn halt(&self) {
        self.backend.halt();
    }

    /// Makes all further writes fail; reads still work.
    pub(crate) fn refuse_changes(&self) {
        self.backend.refuse_changes();
    }

    /// Refuses further writes and leaks the database: after a panic inside redb, dropping it would panic again.
    pub(crate) fn leak_database(&self) {
        self.refuse_changes();
        std::mem::forget(Arc::clone(&self.database));
    }
}

impl DbReader {
    /// Opens a database file that no process has open, and writes nothing to it. Errors: `Corrupt`; `Io`, also for a
    /// newer format.
    pub(crate) fn of_file(fs: &Arc<dyn FileSystem>, file: &Path, cache_bytes: usize) -> Result<DbReader, Error> {
        open::read_only(fs, file, cache_bytes)
    }

    fn new<D: ReadableDatabase + Send + Sync + 'static>(
        database: &Arc<D>,
        files: &Arc<ValueFiles>,
    ) -> Result<DbReader, Error> {
        let txn = database.begin_read().in_table("the last commit")?;
        let table = txn.open_table(schema::tables::META).in_table("meta")?;
        let meta = Meta::read(&table)?;
        let kept = KeptHistory::read(&table, &meta)?;
        let used_files = UsedValueFiles::read(&table, &meta, files)?;
        Ok(DbReader { kept, used_files, ..DbReader::with(database, files, txn, meta)? })
    }

    /// Opens the tables without reading `meta`, which may be missing or wrong.
    fn of_tables<D: ReadableDatabase + Send + Sync + 'static>(
        database: &Arc<D>,
        files: &Arc<ValueFiles>,
    ) -> Result<DbReader, Error> {
        let txn = database.begin_read().in_table("the last commit")?;
        DbReader::with(database, files, txn, Meta::NEW)
    }

    fn with<D: Send + Sync + 'static>(
        database: &Arc<D>,
        files: &Arc<ValueFiles>,
        txn: ReadTransaction,
        meta: Meta,
    ) -> Result<DbReader, Error> {
        let open = |id: TableId| txn.open_table(id.definition()).in_table(id.name());
        let kept_index = meta.features.has(Feature::KeptIndex).then(|| txn.open_table(schema::tables::KEPT_INDEX));
        Ok(DbReader {
            index: open(TableId::Index)?,
            kept_index: kept_index.transpose().in_table("index")?,
            changes: open(TableId::Changes)?,
            lease_keys: open(TableId::LeaseKeys)?,
            meta,
            kept: None,
            used_files: UsedValueFiles::default(),
            files: Arc::clone(files),
            txn,
            _database: Arc::<D>::clone(database),
        })
    }

    fn open_table(&self, id: TableId) -> Result<read::scan::ScannedRows, Error> {
        self.txn.open_table(id.definition()).in_table(id.name())
    }

    /// Reads the small tables. Errors: `Io`, `Corrupt`.
    pub(crate) fn tables_at_start(&self) -> Result<SmallTables, Error> {
        self.small_tables()
    }

    /// The bytes of keys and values of all versions, as they were written.
    pub(crate) fn data_bytes(&self) -> u64 {
        self.meta.totals.live_bytes + self.meta.totals.dead_bytes
    }

    /// The share of `data_bytes` that belongs to old versions and tombstones.
    pub(crate) fn old_data_bytes(&self) -> u64 {
        self.meta.totals.dead_bytes
    }

    pub(crate) fn marks_stored(&self) -> u64 {
        self.meta.sums.of(TableId::Marks).rows
    }

    /// The revision at which the sweep resumes.
    pub(crate) fn swept(&self) -> Revision {
        self.meta.cursor.main
    }

    /// The revision at which the sweep resumes moving rows to `kept_index`.
    pub(crate) fn moved_upto(&self) -> Revision {
        self.meta.moved_upto
    }

    pub(crate) fn has_feature(&self, feature: Feature) -> bool {
        self.meta.features.has(feature)
    }

    /// The rows in `index` and in `kept_index`.
    #[cfg(test)]
    pub(crate) fn partition_rows(&self) -> (u64, u64) {
        let rows = |table| redb::ReadableTableMetadata::len(table).expect("redb stores the length");
        (rows(&self.index), self.kept_index.as_ref().map_or(0, rows))
    }

    /// The bounds of the kept history; `None` if the database file keeps none.
    pub(crate) fn kept(&self) -> Option<&KeptHistory> {
        self.kept.as_ref()
    }

    /// How far the WAL was applied at this commit.
    pub(crate) fn applied(&self) -> Applied {
        self.meta.applied
    }
}

impl std::fmt::Debug for DbReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BaseReader").field("meta", &self.meta).finish_non_exhaustive()
    }
}

/// A version of a key, as `index` stores it. The mod revision is in the `RevisionPair` that accompanies it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// A deletion.
    Tombstone,
    /// A put.
    Put {
        /// The create revision.
        create: Revision,
        /// The version number.
        version: i64,
        /// The lease; 0 if none.
        lease: i64,
        /// The value, or the length of a value in `changes`.
        value: IndexValue,
    },
}

/// The value of a put, as its row of `index` has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum IndexValue {
    /// A small value, which lies in the row itself.
    Inline(Bytes),
    /// The length of a value that lies in `changes`, under the version's revision pair.
    InChanges(u64),
}

impl IndexValue {
    /// An empty value lies in the row itself, so this length is free to say that `changes` has no value either.
    pub(crate) const NOT_KEPT: IndexValue = IndexValue::InChanges(0);

    pub(crate) fn is_not_kept(&self) -> bool {
        *self == IndexValue::NOT_KEPT
    }
}

/// The contents of the small tables, loaded into memory at startup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SmallTables {
    /// Every lease.
    pub(crate) leases: BTreeMap<LeaseId, LeaseRow>,
    /// Every alarm raised.
    pub(crate) alarms: Vec<(MemberId, AlarmRow)>,
    /// The last frame of each member.
    pub(crate) writers: BTreeMap<MemberId, WriterRow>,
    /// Users and roles.
    pub(crate) access: Access,
    /// The wall-clock time of the newest mark, in milliseconds; 0 if there is none.
    pub(crate) last_mark_ms: u64,
    /// How far the WAL was applied.
    pub(crate) applied: Applied,
}

/// The result of a flush.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FlushReport {
    /// Versions written.
    pub(crate) versions_written: u64,
    /// Compacted versions that were removed from the database file or never written.
    pub(crate) versions_dropped: u64,
}

/// The result of a sweep step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SweepReport {
    /// Rows of `changes` visited.
    pub(crate) rows_visited: u64,
    /// Versions dropped.
    pub(crate) versions_dropped: u64,
    /// True if the sweep has reached the compacted revision, or the last flushed one.
    pub(crate) done: bool,
}

/// The bytes of keys and values in the database file, before compression. Every commit keeps them up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    /// The bytes of the newest version of every key that exists.
    pub(crate) live_bytes: u64,
    /// The bytes of all other versions, tombstones included.
    pub(crate) dead_bytes: u64,
}

impl std::fmt::Display for Totals {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} current and {} old bytes", self.live_bytes, self.dead_bytes)
    }
}
