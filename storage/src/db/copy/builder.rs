//! Writes a new database file row by row, in key order. Every kind of copy ends here.
//!
//! Rows arrive table by table in ascending key order, which packs pages as full as possible. They are written in
//! several commits of bounded size. Only `finish` writes `meta` and syncs. An unfinished file is of no use, and it is
//! safe to remove one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::db::file::backend::Backend;
use crate::db::schema::compression::Compression;
use crate::db::schema::kept_index;
use crate::db::schema::layout;
use crate::db::schema::layout::Row;
use crate::db::schema::meta::Meta;
use crate::db::schema::row_count::RowCount;
use crate::db::schema::tables::TableId;
use crate::db::schema::transaction;
use crate::db::schema::transaction::{DbTxn, Rows};
use crate::db::usage::COMMIT_BYTES;
use crate::db::write::commit_size::commit_bytes;
use crate::db::write::flush;
use crate::db::write::flush::Garbage;
use crate::db::write::flush_size::worst_flush_bytes;
use crate::db::{Database, Db, Feature, Features, KeptHistory, UndoMarks, open};
use crate::fs::FileSystem;
use crate::memtable::MemtableData;
use crate::memtable::rows::Applied;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

/// Writes a new database file. After an error it is of no further use, and the file should be removed.
pub(crate) struct Builder {
    database: Database,
    backend: Backend,
    fs: Arc<dyn FileSystem>,
    file: PathBuf,
    cache_bytes: usize,
    /// The `meta` of the rows written so far.
    meta: Meta,
    space: RowCount,
    /// The kept history of the new database file.
    pub(crate) kept: Option<KeptHistory>,
    pub(crate) undo_marks: UndoMarks,
    /// The features of the original. `finish` corrects those that depend on what was copied.
    pub(crate) features: Features,
    /// The setting of the original. `finish` counts the encoded values anew.
    pub(crate) compression: Compression,
    table: TableId,
    waiting: Vec<Row>,
    /// The waiting rows of the index that go to `kept_index`.
    waiting_kept: Vec<Row>,
    waiting_bytes: usize,
    /// The key that the last row of `index` belongs to, escaped: the first row of a key is its newest version.
    last_prefix: Vec<u8>,
    /// The revision at which that row begins.
    last_begins: Revision,
}

impl Builder {
    /// Creates the file, which must not exist. Errors: `NoSpace`; `Io`, also if it exists.
    pub(crate) fn create(fs: &Arc<dyn FileSystem>, file: &Path, cache_bytes: usize) -> Result<Builder, Error> {
        let (database, backend) = open::create_file(fs, file, cache_bytes)?;
        backend.skip_syncs(true);
        Ok(Builder {
            database,
            backend,
            fs: Arc::clone(fs),
            file: file.to_owned(),
            cache_bytes,
            meta: Meta::NEW,
            space: RowCount::default(),
            kept: None,
            undo_marks: UndoMarks::default(),
            features: Features::NONE,
            compression: Compression::UNUSED,
            table: TableId::Index,
            waiting: Vec::new(),
            waiting_kept: Vec::new(),
            waiting_bytes: 0,
            last_prefix: Vec::new(),
            last_begins: Revision(0),
        })
    }

    /// Writes the rows of the index that have ended at this revision to `kept_index`. Call it before the first row.
    pub(crate) fn move_rows_upto(&mut self, revision: Revision) {
        self.meta.moved_upto = revision;
    }

    /// Appends a row in the format of `schema::layout`, checksum included. Errors: `Corrupt` if the row fails its
    /// checksum, cannot be decoded or is out of order; `NoSpace`; `Io`.
    pub(crate) fn append(&mut self, table: TableId, key: &[u8], row: &[u8]) -> Result<(), Error> {
        if table != self.table {
            self.commit_rows()?;
            self.table = table;
        }
        let has_ended = table == TableId::Index && self.has_ended(key, row);
        if table == TableId::Index {
            self.count(key, row)?;
        } else if table == TableId::Changes && layout::pointer(key, row).is_some() {
            return Err(Error::corrupt("history", "a new file cannot point into a log"));
        } else {
            layout::unseal(table.name(), key, row)?;
        }
        if table == TableId::Changes {
            self.meta.compression.bytes.changed(key, None, Some(row));
        }
        let waiting = if has_ended { &mut self.waiting_kept } else { &mut self.waiting };
        waiting.push((key.to_vec(), row.to_vec()));
        self.waiting_bytes += key.len() + row.len();
        if self.waiting_bytes >= commit_bytes(self.cache_bytes) { self.commit_rows() } else { Ok(()) }
    }

    /// Adds the changes of `memtable` and drops no version. All earlier versions must have been written. `changes`
    /// contains their rows for the table of that name, copied from another database file. Errors: `NoSpace`; `Io`,
    /// `Corrupt`.
    ///
    /// # Panics
    ///
    /// If the memtable does not follow the rows already written.
    pub(crate) fn flush(&mut self, memtable: &MemtableData, changes: &[Row]) -> Result<(), Error> {
        self.commit_rows()?;
        self.reserve(worst_flush_bytes(memtable, Garbage::Leave, self.backend.written_to()))?;
        let before = self.meta;
        self.meta = transaction::unfinished(&self.database, |txn| {
            let txn = DbTxn::unseen(txn);
            flush::write_changes(&txn, &before, memtable, changes).inspect(|_| self.space.add(txn.count.take()))
        })?;
        changes.iter().for_each(|(key, row)| self.meta.compression.bytes.changed(key, None, Some(row)));
        Ok(())
    }

    /// Writes `meta` with the WAL position and the sweep cursor, and makes the file and its name durable. Counts, sums
    /// and totals come from the rows written. Errors: `NoSpace`; `Io`, `Corrupt`.
    pub(crate) fn finish(mut self, applied: Applied, cursor: RevisionPair) -> Result<Db, Error> {
        self.commit_rows()?;
        let features = self
            .features
            .with(Feature::Access, false)
            .with(Feature::KeptHistory, self.kept.is_some())
            .with(Feature::KeptIndex, self.meta.features.has(Feature::KeptIndex))
            .without_value_files()
            .with(Feature::CompressedValues, false);
        let compression = self.compression.with_bytes(self.meta.compression.bytes);
        let meta = Meta { applied, cursor, features, compression, ..self.meta };
        self.backend.skip_syncs(false);
        transaction::durably(&self.database, |txn| {
            let txn = &DbTxn::unseen(txn);
            for id in meta.sums.tables() {
                Rows::open(txn, id, &meta.sums)?;
            }
            self.kept.iter().try_for_each(|kept| kept.write(txn.redb))?;
            self.undo_marks.write(txn.redb)?;
            self.space.write(txn.redb, &meta.sums)?;
            meta.write(txn.redb)
        })?;
        let Builder { database, backend, fs, file, cache_bytes, .. } = self;
        open::sync_directory(&fs, &file)?;
        open::db(&fs, &file, database, backend, cache_bytes)
    }

    /// Takes the features of an original whose setting for compression is not known. It counts as on.
    pub(crate) fn take_features(&mut self, features: Features) {
        self.features = features;
        if features.has(Feature::CompressedValues) {
            self.compression = Compression::since(Revision(i64::MAX - 1), true);
        }
    }

    /// Makes all further I/O fail, so that dropping the builder writes nothing.
    pub(crate) fn halt(&self) {
        self.backend.halt();
    }

    /// The file's size on disk; 0 if unknown.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.backend.allocated_bytes().unwrap_or(0)
    }

    fn reserve(&self, worst_bytes: u64) -> Result<(), Error> {
        open::reserve(&self.fs, &self.file, &self.backend, worst_bytes)
    }

    fn commit_rows(&mut self) -> Result<(), Error> {
        if self.waiting.is_empty() && self.waiting_kept.is_empty() {
            return Ok(());
        }
        // A row slightly larger than half a page occupies a whole page.
        self.reserve(2 * self.waiting_bytes as u64 + COMMIT_BYTES)?;
        let id = self.table;
        let mut sums = self.meta.sums;
        let rows = std::mem::take(&mut self.waiting);
        let kept_rows = std::mem::take(&mut self.waiting_kept);
        self.meta.sums = transaction::unfinished(&self.database, |txn| {
            let txn = &DbTxn::unseen(txn);
            let mut table = Rows::open(txn, id, &sums)?;
            table.append(&rows)?;
            table.close(&mut sums);

            if !kept_rows.is_empty() {
                let mut table = Rows::open_kept_index(txn)?;
                table.append(&kept_rows)?;
                table.close_kept_index(&mut sums);
                self.meta.features = self.meta.features.with(Feature::KeptIndex, true);
            }
            self.space.add(txn.count.take());
            Ok(sums)
        })?;
        self.waiting_bytes = 0;
        Ok(())
    }

    /// True if the next row of the index has ended at `moved_upto`.
    fn has_ended(&self, key: &[u8], row: &[u8]) -> bool {
        let upto = self.meta.moved_upto;
        let follows_newer_row = !self.last_prefix.is_empty() && key.starts_with(&self.last_prefix);
        (follows_newer_row && self.last_begins <= upto) || kept_index::is_deleted_by(key, row, upto)
    }

    /// Adds an index row to the totals. A version is live if it is the newest of its key and a put.
    fn count(&mut self, key: &[u8], row: &[u8]) -> Result<(), Error> {
        let (prefix, oldest) = layout::split_index_key(key)?;
        self.last_begins = oldest.main;
        let mut newest = self.last_prefix != prefix;
        if newest {
            prefix.clone_into(&mut self.last_prefix);
        }
        let key_bytes = layout::unescape(prefix)?.len() as u64;
        let totals = &mut self.meta.totals;
        for version in layout::read_index_row(key, row)? {
            let (_, version) = version?;
            let live = std::mem::take(&mut newest) && !version.is_tombstone();
            if live {
                self.space.add(RowCount::of_living_key(prefix));
            }
            *if live { &mut totals.live_bytes } else { &mut totals.dead_bytes } += key_bytes + version.value_len();
        }
        Ok(())
    }
}

impl std::fmt::Debug for Builder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Builder").field("file", &self.file).field("meta", &self.meta).finish_non_exhaustive()
    }
}
