//! Opens the database file: a new one, for writing, or read-only. Also checks its pages and the free space.

use std::io;
use std::io::ErrorKind;
use std::ops::Bound;
use std::path::Path;
use std::sync::{Arc, Mutex};

use redb::{BackendError, ConcurrencyMode, Database, ReadOnlyDatabase, ReadableDatabase};

use crate::db::file::backend::Backend;
use crate::db::file::errors::{InTable, file_fault};
use crate::db::file::guard::PageGuard;
use crate::db::file::verdict::CorruptionVerdict;
use crate::db::schema::features::StoredFormat;
use crate::db::schema::meta::Meta;
use crate::db::schema::{layout, tables};
use crate::db::{Db, DbReader};
use crate::fs::{File, FileSystem, OpenMode, Overlay};
use crate::memtable::cost::PAGE_BYTES;
use crate::memtable::rows::Applied;
use crate::model::error::Error;
use crate::wal::{Held, ValueFiles};

/// The checks for one handle of a file. Each open database needs its own.
pub(super) fn guard(path: &Path, verdict: Arc<CorruptionVerdict>) -> Arc<PageGuard> {
    Arc::new(PageGuard::new(path, verdict, layout::correct_byte))
}

/// The same with a verdict of its own.
fn new_guard(path: &Path) -> Arc<PageGuard> {
    guard(path, Arc::default())
}

/// A new file with an empty database, not yet durable.
pub(super) fn create_file(
    fs: &Arc<dyn FileSystem>,
    path: &Path,
    cache_bytes: usize,
) -> Result<(Database, Backend), Error> {
    let name = path.display();
    let file = fs.open(path, OpenMode::CreateNew).map_err(|error| no_space(format!("creating {name}"), &error))?;
    hand_over(file, path, cache_bytes, Some(&new_guard(path)))
}

/// Makes the name of a file durable.
pub(super) fn sync_directory(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<(), Error> {
    let directory = path.parent().unwrap_or(Path::new("."));
    fs.sync_dir(directory).map_err(|error| Error::io(format!("fsync of {}", directory.display()), &error))
}

/// Opens an existing database file. Refuses an empty or foreign file before redb sees it: redb would initialise an
/// empty file, and lost data must not look like a fresh start.
pub(super) fn open(fs: &Arc<dyn FileSystem>, path: &Path, cache_bytes: usize) -> Result<Db, Error> {
    let file = file_of_redb(fs, path, OpenMode::ReadWrite)?;
    check_before_writing(Arc::clone(&file), path)?;
    let (database, backend) = hand_over(file, path, cache_bytes, Some(&new_guard(path)))?;
    db(fs, path, database, backend, cache_bytes)
}

/// Closes a database file that has no reader. A drop would ignore the errors of redb's last commit.
pub(super) fn close(db: Db) -> Result<(), Error> {
    let database = Arc::into_inner(db.database).expect("no snapshot is left");
    database.close().map_err(|error| file_fault(&format!("closing {}", db.file.display()), &db.file, error))
}

/// Opens the database file without writing to it. If redb must repair the file, the repair stays in memory.
pub(super) fn read_only(fs: &Arc<dyn FileSystem>, path: &Path, cache_bytes: usize) -> Result<DbReader, Error> {
    match beside(fs, path, cache_bytes, Arc::default()) {
        Ok((reader, _)) => Ok(reader),
        Err(_) => {
            DbReader::new(&repaired(fs, path, cache_bytes, Some(&new_guard(path)))?, &ValueFiles::beside(fs, path))
        }
    }
}

/// Verifies redb's checksum of every page, including pages that no read touches. Errors: `Corrupt`; `Io`.
pub(crate) fn check_pages(fs: &Arc<dyn FileSystem>, path: &Path, cache_bytes: usize) -> Result<(), Error> {
    let expected = read_only(fs, path, cache_bytes)?.meta;
    let file = file_of_redb(fs, path, OpenMode::Read)?;
    let doing = format!("checking the pages of {}", path.display());
    let overlay = Overlay::new(file).map_err(|error| Error::io(&doing, &error))?;
    let backend = Backend::new(Arc::new(overlay), Some(&new_guard(path))).map_err(|error| Error::io(&doing, &error))?;
    let mut builder = Database::builder();
    builder.set_cache_size(cache_bytes).set_check_integrity_on_open(true);
    let database = Arc::new(builder.create_with_backend(backend).map_err(|error| file_fault(&doing, path, error))?);
    let found = DbReader::new(&database, &ValueFiles::beside(fs, path))?.meta;
    if found == expected {
        return Ok(());
    }
    let reason = format!("one of the last two commits is damaged; a repair finds {}", found.diff_from(&expected));
    Err(Error::corrupt(path.display().to_string(), reason))
}

/// Like `read_only`, for a salvage. It passes corrupt pages to redb, which may panic: their intact rows are wanted.
pub(super) fn read_unchecked(fs: &Arc<dyn FileSystem>, path: &Path, cache_bytes: usize) -> Result<DbReader, Error> {
    let file = file_of_redb(fs, path, OpenMode::Read)?;
    let files = ValueFiles::beside(fs, path);
    database_beside(file, path, cache_bytes, None)
        .and_then(|(database, _)| DbReader::new(&database, &files))
        .or_else(|_| DbReader::new(&repaired(fs, path, cache_bytes, None)?, &files))
}

/// Like `read_unchecked`, but ignores `meta`, which may be corrupt.
pub(super) fn read_tables(fs: &Arc<dyn FileSystem>, path: &Path, cache_bytes: usize) -> Result<DbReader, Error> {
    let file = file_of_redb(fs, path, OpenMode::Read)?;
    let files = ValueFiles::beside(fs, path);
    database_beside(file, path, cache_bytes, None)
        .and_then(|(database, _)| DbReader::of_tables(&database, &files))
        .or_else(|_| DbReader::of_tables(&repaired(fs, path, cache_bytes, None)?, &files))
}

/// The file as redb would repair it, with everything that it writes kept in memory.
fn repaired(
    fs: &Arc<dyn FileSystem>,
    path: &Path,
    cache_bytes: usize,
    guard: Option<&Arc<PageGuard>>,
) -> Result<Arc<Database>, Error> {
    let file = file_of_redb(fs, path, OpenMode::Read)?;
    let overlay = Overlay::new(file).map_err(|error| Error::io(format!("reading {}", path.display()), &error))?;
    let (database, _) = hand_over(Arc::new(overlay), path, cache_bytes, guard)?;
    let database = Arc::new(database);
    if guard.is_none() {
        // Never dropped: redb would make a last commit, over pages that may be corrupt.
        std::mem::forget(Arc::clone(&database));
    }
    Ok(database)
}

/// Checks the format read-only, because redb marks a file when opening it for writing and a newer format must stay
/// untouched. Quick repair makes this work after a crash too. If the read-only open fails, the open for writing reports
/// the reason.
fn check_before_writing(file: Arc<dyn File>, path: &Path) -> Result<(), Error> {
    let backend = Backend::new(file, Some(&new_guard(path)))
        .map_err(|error| Error::io(format!("reading {}", path.display()), &error))?;
    let Ok(database) = Database::builder().set_cache_size(1 << 20).open_read_only_with_backend(backend) else {
        return Ok(());
    };
    let txn = database.begin_read().in_table("the last commit")?;
    let table = txn.open_table(tables::META).in_table("meta")?;
    super::KeptHistory::read(&table, &Meta::read(&table)?).map(drop)
}

fn hand_over(
    file: Arc<dyn File>,
    path: &Path,
    cache_bytes: usize,
    guard: Option<&Arc<PageGuard>>,
) -> Result<(Database, Backend), Error> {
    let doing = format!("opening {}", path.display());
    let backend = Backend::new(file, guard).map_err(|error| Error::io(&doing, &error))?;
    let database = Database::builder()
        .set_cache_size(cache_bytes)
        .create_with_backend(backend.clone())
        .map_err(|error| file_fault(&doing, path, error))?;
    Ok((database, backend))
}

pub(super) fn db(
    fs: &Arc<dyn FileSystem>,
    path: &Path,
    database: Database,
    backend: Backend,
    cache_bytes: usize,
) -> Result<Db, Error> {
    let guard = Arc::clone(backend.guard().expect("only a salvage reads without checks"));
    guard.admit_readers();
    let database = Arc::new(database);
    let files = ValueFiles::beside(fs, path);
    let opened = DbReader::new(&database, &files)
        .and_then(|opened| Ok((opened.stored_row_count(&backend)?, opened.stored_kept_size()?, opened)));
    if opened.is_err() {
        // A refused database file must stay untouched, so block the commit that redb makes on drop.
        backend.halt();
    }
    let (row_count, kept_size, meta, used_files) =
        opened.map(|(count, kept_size, opened)| (count, kept_size, opened.meta, opened.used_files))?;
    let fs = Arc::clone(fs);
    let file = path.to_owned();
    let scrub = Mutex::default();
    Ok(Db {
        database,
        backend,
        guard,
        commits: Mutex::new(()),
        meta: meta.into(),
        scrub,
        row_count: row_count.into(),
        kept_size: kept_size.into(),
        joined_gaps: Mutex::default(),
        used_files: used_files.into(),
        files,
        fs,
        file,
        cache_bytes,
    })
}

/// Checks that the volume has `worst_bytes` free. Nothing is allocated here, because redb controls the file's length.
/// The backend allocates blocks a step ahead of redb's writes, from the rest of the free space.
pub(super) fn reserve(fs: &Arc<dyn FileSystem>, path: &Path, backend: &Backend, worst_bytes: u64) -> Result<(), Error> {
    let doing = || format!("checking the disk space for {}", path.display());
    let free = fs.volume(path).map_err(|error| Error::io(doing(), &error))?.free;
    backend.allow_ahead(free.checked_sub(worst_bytes).ok_or(Error::NoSpace)?);
    Ok(())
}

fn no_space(doing: String, error: &std::io::Error) -> Error {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Error::NoSpace,
        _ => Error::io(doing, error),
    }
}

/// The first bytes of every redb file.
const MAGIC: [u8; 9] = *b"redb\x1A\x0A\xA9\x0D\x0A";

/// Opens a file that redb made. Errors: `Corrupt`, `Io`.
pub(super) fn file_of_redb(fs: &Arc<dyn FileSystem>, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>, Error> {
    let location = path.display().to_string();
    let file = fs.open(path, mode).map_err(|error| match error.kind() {
        ErrorKind::NotFound => Error::corrupt(&location, "the file is missing"),
        _ => Error::io(format!("opening {location}"), &error),
    })?;
    let reading = |error| Error::io(format!("reading {location}"), &error);
    let len = file.len().map_err(reading)?;
    if len < PAGE_BYTES as u64 {
        return Err(Error::corrupt(&location, format!("the file is cut short: it has {len} bytes")));
    }
    let mut magic = [0; MAGIC.len()];
    file.read_at(0, &mut magic).map_err(reading)?;
    if magic != MAGIC {
        return Err(Error::corrupt(&location, "not a file of redb"));
    }
    Ok(file)
}

/// Opens the file read-only, bypassing the cache of the open database. Also returns the backend, which counts the bytes
/// read.
///
/// redb lets readers share a file with a writer only if file locks announce the writer; otherwise it repairs a file
/// that was not closed. Here no lock is needed: the caller commits nothing meanwhile, or has a data directory that no
/// process has open. And every commit leaves a file that needs no repair. Errors: `Corrupt`, `Io`.
pub(super) fn beside(
    fs: &Arc<dyn FileSystem>,
    path: &Path,
    cache_bytes: usize,
    verdict: Arc<CorruptionVerdict>,
) -> Result<(DbReader, Backend), Error> {
    let file = file_of_redb(fs, path, OpenMode::Read)?;
    let guard = guard(path, verdict);
    let (database, backend) = database_beside(file, path, cache_bytes, Some(&guard))?;
    let reader = DbReader::new(&database, &ValueFiles::beside(fs, path))?;
    Ok((reader, backend))
}

/// Opens a file that no process has open, to read its `meta`.
fn closed_database(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<Arc<ReadOnlyDatabase>, Error> {
    let guard = new_guard(path);
    let (database, _) = database_beside(file_of_redb(fs, path, OpenMode::Read)?, path, 1 << 20, Some(&guard))?;
    guard.admit_readers();
    Ok(database)
}

fn closed_reader(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<DbReader, Error> {
    DbReader::new(&closed_database(fs, path)?, &ValueFiles::beside(fs, path))
}

/// Opens the database in `file` read-only. Also returns the backend, which counts the bytes read.
pub(super) fn database_beside(
    file: Arc<dyn File>,
    path: &Path,
    cache_bytes: usize,
    guard: Option<&Arc<PageGuard>>,
) -> Result<(Arc<ReadOnlyDatabase>, Backend), Error> {
    let doing = format!("reading {}", path.display());
    let backend = Backend::new(file, guard).map_err(|error| Error::io(&doing, &error))?;
    let mut builder = Database::builder();
    builder.set_cache_size(cache_bytes).set_concurrency_mode(ConcurrencyMode::SingleWriter);
    let database = builder
        .open_read_only_with_backend(Beside(backend.clone()))
        .map_err(|error| file_fault(&doing, path, error))?;
    Ok((Arc::new(database), backend))
}

/// The WAL position and digest of a database file that no process has open. Errors: `Corrupt`, `Io`.
pub(crate) fn reached(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<Held, Error> {
    let Applied { position, digest, .. } = closed_reader(fs, path)?.applied();
    Ok(Held { position, digest })
}

/// Pins the segments that a database file points into. No process may have it open. Errors: `Corrupt`, `Io`.
pub(crate) fn pin_value_files(fs: &Arc<dyn FileSystem>, path: &Path, files: &Arc<ValueFiles>) -> Result<(), Error> {
    DbReader::new(&closed_database(fs, path)?, files).map(drop)
}

/// The features of a database file that no process has open. Errors: `Corrupt`; `Io`, also for an unknown feature.
#[cfg(test)]
pub(crate) fn stored_features(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<super::Features, Error> {
    Ok(read_only(fs, path, 1 << 20)?.meta.all_features())
}

impl DbReader {
    /// Reads only the rows of `meta` that announce features. Errors: `Corrupt`, `Io`.
    pub(super) fn stored_format(&self) -> Result<StoredFormat, Error> {
        StoredFormat::read(&self.txn.open_table(tables::META).in_table("meta")?)
    }
}

/// A read-only backend that grants every lock.
#[derive(Debug)]
struct Beside(Backend);

fn refused() -> BackendError {
    io::Error::other("the file is only read").into()
}

impl redb::StorageBackend for Beside {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.0.read(offset, out)
    }

    fn set_len(&self, _: u64) -> Result<(), BackendError> {
        Err(refused())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Err(refused())
    }

    fn write(&self, _: u64, _: &[u8]) -> Result<(), BackendError> {
        Err(refused())
    }

    fn try_lock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<bool, BackendError> {
        Ok(true)
    }

    fn try_lock_shared_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<bool, BackendError> {
        Ok(true)
    }

    fn lock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    fn lock_shared_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    fn unlock_range(&self, _: Bound<u64>, _: Bound<u64>) -> Result<(), BackendError> {
        Ok(())
    }

    /// redb queries one byte to ask whether a writer keeps the file consistent (yes), and a range to ask whether a
    /// process uses another locking protocol (no).
    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        Ok(start == end)
    }
}
