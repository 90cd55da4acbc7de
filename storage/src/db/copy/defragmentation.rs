//! A defragmentation: copies the database file to a new file without its unused pages, in steps, while flushes
//! continue.
//!
//! During a defragmentation neither the sweep nor flushes drop versions. Versions are only added, so those up to a
//! revision R never change. Each step can therefore take a new reader, and no reader keeps pages in use for long. There
//! are three passes:
//!
//! 1. The rows of `index` and `changes` up to R, in key order. R is the revision of the database file when the
//!    defragmentation began. Values that lie in the WAL enter the copy here; flushes leave no further ones there
//!    meanwhile.
//! 2. The changes flushed since R, in revision order, until none is left. Their rows of `changes` are also copied
//!    unchanged, because cutting the values again would give different chunks.
//! 3. The small tables and `meta`. No flush may run between pass 2 and the end of this pass.
//!
//! The third pass reads as many rows as there are leases and keys attached to them: about two million a second.
//!
//! The copy then has the same rows, position and digest. To verify this, the counts, checksum sums and totals that
//! database file has maintained since its creation must equal those computed while writing the copy. Replaying the WAL
//! would add nothing: it would compare one digest, while the sums cover every row.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::builder::Builder;
use super::inlining::Inlining;
use crate::db::schema::layout;
use crate::db::schema::layout::Row;
use crate::db::schema::meta::Meta;
use crate::db::schema::tables::TableId;
use crate::db::usage::{SMALL, copy_bytes};
use crate::db::write::commit_size::commit_bytes;
use crate::db::{Db, DbReader, Feature, open};
use crate::fs::FileSystem;
use crate::memtable::MemtableData;
use crate::model::change::Change;
use crate::model::error::Error;
use crate::model::types::{Revision, RevisionPair};

/// A step of pass 2 copies this many times the bytes of a step of pass 1. Its changes are scattered over the keys like
/// those of a memtable, so large batches pay off.
const CHANGES_SHARE: usize = 4;

/// The cache of the copy while it is written. The database file has its own cache meanwhile, and nobody reads the copy.
const COPY_CACHE_BYTES: usize = 32 << 20;

/// The path of the copy, next to the database file. A leftover file with this name is safe to remove.
pub(crate) fn unfinished(db: &Path) -> PathBuf {
    db.with_extension("new")
}

/// A defragmentation in progress. Its errors affect only the copy; the database file stays unchanged.
#[derive(Debug)]
pub(crate) struct Defragmentation {
    db: Arc<Db>,
    builder: Builder,
    inlining: Inlining,
    pass: Pass,
    /// The database file's revision when the copy began.
    upto: Revision,
}

#[derive(Debug)]
enum Pass {
    /// The rows of this table after this key.
    Rows(TableId, Vec<u8>),
    /// Changes from this revision on.
    Changes(Revision),
}

/// The result of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DefragmentationStep {
    /// The step visited this many rows; a version with several chunks counts once.
    Went(u64),
    /// Nothing is left to copy. `finish` may follow, unless a flush runs first.
    CaughtUp,
}

impl Defragmentation {
    /// Starts a defragmentation. Sweep first: all stored versions are copied. Errors: `NoRoomToShrink`, `ShrinkFailed`.
    pub(crate) fn begin(db: &Arc<Db>) -> Result<Defragmentation, Error> {
        failpoint!(DefragBegin, |error| Err(concerns_the_copy(error)));
        let free = db.free_bytes().map_err(concerns_the_copy)?;
        let needed = db.space_to_defragment();
        if free < needed {
            return Err(Error::NoRoomToShrink { needed, free });
        }
        let file = unfinished(&db.file);
        remove(&db.fs, &file).map_err(concerns_the_copy)?;
        let builder = Builder::create(&db.fs, &file, db.cache_bytes.min(COPY_CACHE_BYTES)).map_err(concerns_the_copy);
        let mut builder = builder.inspect_err(|_| drop(remove(&db.fs, &file)))?;
        builder.move_rows_upto(db.meta().moved_upto);
        let pass = Pass::Rows(TableId::Index, Vec::new());
        let upto = db.meta().applied.revision;
        Ok(Defragmentation { db: Arc::clone(db), builder, inlining: Inlining::new(), pass, upto })
    }

    /// Copies one bounded batch. Errors: `NoRoomToShrink`, `ShrinkFailed`; the copy is then unusable.
    pub(crate) fn step(&mut self) -> Result<DefragmentationStep, Error> {
        let went = match &self.pass {
            Pass::Rows(table, behind) => self.copy_rows(*table, &behind.clone()),
            Pass::Changes(from) => self.copy_changes(*from),
        };
        went.map_err(|error| self.explain(error))
    }

    fn copy_rows(&mut self, table: TableId, behind: &[u8]) -> Result<DefragmentationStep, Error> {
        failpoint!(DefragRows, Err);
        let reader = self.db.reader()?;
        let upto = self.upto;
        let Defragmentation { builder, inlining, .. } = self;
        let mut value_reader = reader.files.reader();
        let step_bytes = commit_bytes(self.db.cache_bytes);
        let mut visited = 0;
        let mut bytes = 0;
        let last = reader.rows_behind(table, behind, |key, row| {
            if table == TableId::Index {
                copy_versions(builder, key, row, RevisionPair::last_of(upto))?;
                bytes += key.len() + row.len();
            } else if layout::read_revision_key(key)?.0 <= RevisionPair::last_of(upto) {
                bytes += inlining.pass(key, row, &mut value_reader, |key, row| builder.append(table, key, row))?;
            } else {
                return Ok(false);
            }
            visited += u64::from(!table.is_chunk(key));
            Ok(bytes < step_bytes)
        })?;
        self.pass = match (last, table) {
            (Some(last), _) if bytes >= step_bytes => Pass::Rows(table, last),
            (_, TableId::Index) => Pass::Rows(TableId::Changes, Vec::new()),
            _ => Pass::Changes(upto.next()),
        };
        Ok(DefragmentationStep::Went(visited))
    }

    fn copy_changes(&mut self, from: Revision) -> Result<DefragmentationStep, Error> {
        failpoint!(DefragChanges, Err);
        let reader = self.db.reader()?;
        let max_bytes = CHANGES_SHARE * commit_bytes(self.db.cache_bytes);
        let changes = reader.changes(from, reader.applied().revision, max_bytes)?;
        let Some(last) = changes.last().map(|change| change.at.main) else { return Ok(DefragmentationStep::CaughtUp) };
        let visited = changes.len() as u64;
        let mut memtable = MemtableData::default();
        changes.iter().for_each(|change| memtable.push(Change::clone(change)));
        // The position is written at the end, with `meta`.
        memtable.applied.revision = last;
        self.builder.flush(&memtable, &rows_of(&reader, from, last)?)?;
        self.pass = Pass::Changes(last.next());
        Ok(DefragmentationStep::Went(visited))
    }

    /// Completes the copy under its temporary name. The last step must have returned `CaughtUp`. Errors:
    /// `NoRoomToShrink`, `ShrinkFailed`; the file is then removed.
    pub(crate) fn finish(mut self) -> Result<Db, Error> {
        let reader = self.db.reader();
        let copied = reader.and_then(|reader| {
            failpoint!(DefragFinish, Err);
            // The small tables have no revisions, so copy their current state.
            for table in SMALL {
                reader.each_row(table, |key, row| self.builder.append(table, key, row))?;
            }
            self.builder.kept.clone_from(&reader.kept);
            self.builder.undo_marks = reader.undo_marks()?;
            self.builder.features = reader.meta.features;
            self.builder.compression = reader.meta.compression;
            Ok(reader)
        });
        let reader = match copied {
            Ok(reader) => reader,
            Err(error) => {
                let error = self.explain(error);
                self.abandon();
                return Err(error);
            }
        };
        let Defragmentation { db, builder, inlining, .. } = self;
        let fs = Arc::clone(&db.fs);
        let file = unfinished(&db.file);
        let expected = inlining.meta_of_copy(reader.meta);
        // redb fixes the size of its cache when it opens the file.
        let closed = builder.finish(expected.applied, expected.cursor).and_then(open::close);
        let made = closed.and_then(|()| Db::open(&fs, &file, db.cache_bytes)).and_then(|copy| compare(copy, &expected));
        let made = made.and_then(|copy| copy.take_over_kept_size(&db).inspect_err(|_| copy.halt()).map(|()| copy));
        made.map_err(|error| {
            drop(remove(&fs, &file));
            db.defragmentation_error(error)
        })
    }

    /// Abandons the copy and removes its file. If removal fails, the next defragmentation or start removes it.
    pub(crate) fn abandon(self) {
        let Defragmentation { db, builder, .. } = self;
        builder.halt();
        drop(builder);
        drop(remove(&db.fs, &unfinished(&db.file)));
    }

    /// The bytes of disk that the copy takes.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.builder.size_bytes()
    }

    fn explain(&self, error: Error) -> Error {
        self.db.defragmentation_error(error)
    }
}

/// Copies a row of `index` as it was at a revision: flushes have added versions since.
fn copy_versions(builder: &mut Builder, key: &[u8], row: &[u8], upto: RevisionPair) -> Result<(), Error> {
    let (newest, _) = layout::read_index_row(key, row)?.newest(RevisionPair::MAX)?;
    if newest <= upto {
        return builder.append(TableId::Index, key, row);
    }
    let (_, oldest) = layout::split_index_key(key)?;
    if oldest > upto {
        return Ok(());
    }
    let mut versions = layout::versions_of(key, row)?;
    versions.retain(|(at, _)| *at <= upto);
    builder.append(TableId::Index, key, &layout::index_row(key, &versions))
}

impl Db {
    /// Renames a finished copy over `old`. A crash leaves either file under that name; both have the same position.
    /// Errors: `Io`, fatal.
    pub(crate) fn take_name_of(&mut self, old: &Db) -> Result<(), Error> {
        let doing = || format!("renaming {} to {}", self.file.display(), old.file.display());
        failpoint!(Rename, Err);
        self.fs.rename(&self.file, &old.file).map_err(|error| Error::io(doing(), &error))?;
        self.file.clone_from(&old.file);
        failpoint!(Renamed, Err);
        self.take_over_scrub(old);
        self.take_over_verdict(old);
        self.files = Arc::clone(&old.files);
        open::sync_directory(&self.fs, &self.file)
    }

    /// The error of a defragmentation that met `error`.
    pub(crate) fn defragmentation_error(&self, error: Error) -> Error {
        match error {
            Error::ShrinkFailed { .. } => error,
            Error::NoSpace => Error::NoRoomToShrink {
                needed: self.space_to_defragment(),
                free: self.free_bytes().unwrap_or_default(),
            },
            other => concerns_the_copy(other),
        }
    }

    /// True if no reader is left, so the file can be closed.
    pub(crate) fn is_unused(&self) -> bool {
        Arc::strong_count(&self.database) == 1
    }

    /// The estimated size of this database file after a defragmentation.
    pub(crate) fn bytes_if_defragmented(&self) -> u64 {
        let of_wal = self.used_files().bytes_of_wal();
        // Blocks are allocated ahead.
        (self.in_use_bytes() / 16 * 17 + of_wal).min(self.size_bytes())
    }

    /// The free space that a defragmentation needs.
    pub(crate) fn space_to_defragment(&self) -> u64 {
        copy_bytes(self.in_use_bytes())
    }

    /// The bytes that are free where the file is. Errors: `Io`.
    pub(crate) fn free_bytes(&self) -> Result<u64, Error> {
        let doing = || format!("checking the disk space for {}", self.file.display());
        self.fs.volume(&self.file).map(|volume| volume.free).map_err(|error| Error::io(doing(), &error))
    }
}

/// The rows that `changes` has of these revisions.
fn rows_of(reader: &DbReader, from: Revision, upto: Revision) -> Result<Vec<Row>, Error> {
    let mut rows = Vec::new();
    let behind = layout::chunk_key(RevisionPair::last_of(Revision(from.0 - 1)), u32::MAX);
    reader.rows_behind(TableId::Changes, &behind, |key, row| {
        let wanted = layout::read_revision_key(key)?.0.main <= upto;
        rows.extend(wanted.then(|| (key.to_vec(), row.to_vec())));
        Ok(wanted)
    })?;
    Ok(rows)
}

/// Checks that the copy neither lost nor gained a row: its fresh sums must equal the running sums of the original.
fn compare(copy: Db, original: &Meta) -> Result<Db, Error> {
    let found = *copy.meta();
    // The copy's count of encoded bytes is the exact one.
    let compression = original.compression.with_bytes(found.compression.bytes);
    // The copy has moved every ended row to `kept_index`, which the original may not have.
    let features = original.features.with(Feature::KeptIndex, found.features.has(Feature::KeptIndex));
    if found == (Meta { compression, features, ..*original }) {
        return Ok(copy);
    }
    copy.halt();
    Err(Error::corrupt("base", format!("its copy has {}", found.diff_from(original))))
}

fn remove(fs: &Arc<dyn FileSystem>, file: &Path) -> Result<(), Error> {
    let fail = |error| Error::io(format!("removing {}", file.display()), &error);
    if fs.metadata(file).map_err(fail)?.is_some() { fs.remove(file).map_err(fail) } else { Ok(()) }
}

fn concerns_the_copy(error: Error) -> Error {
    Error::ShrinkFailed { reason: error.to_string() }
}
