//! Checks a data directory that no process has open.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::db::file::panics::catch_redb_panic;
use crate::db::{self, CorruptDb, DbReader};
use crate::dir::Directory;
use crate::engine::commit;
use crate::fs::{FileSystem, ReadOnlyFs};
use crate::keyspace::lifecycle::open::{check_wal, on_a_large_stack};
use crate::keyspace::lifecycle::wal_end;
use crate::memtable::rows::Applied;
use crate::model::error::Error;
use crate::model::types::{Position, Revision};
use crate::wal::{Held, LocalWal, Wal, frames};

/// The contents of a data directory, and its corruption.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyReport {
    /// The revision of the database file; the WAL may have newer ones.
    pub revision: Revision,
    /// The compacted revision there.
    pub compacted: Revision,
    /// Versions in the database file.
    pub versions: u64,
    /// Rows of all its tables.
    pub rows: u64,
    /// Good frames in the WAL.
    pub frames: u64,
    /// Frames in the WAL that are not in the database file yet.
    pub ahead: u64,
    /// The bytes of a torn last frame, which a crash interrupted. It was never acknowledged, and the next start removes
    /// it.
    pub torn_bytes: u64,
    /// The first corruption of the WAL and of the database file; empty if there is none.
    pub damage: Vec<Error>,
}

/// Checks a data directory and changes nothing. In the database file: each row against its checksum, each table against
/// its totals, `index` against `changes`, attached keys against leases. In the WAL: each frame and segment, the chain
/// of digests, and the commands that a start would apply.
///
/// Cost: three reads of the database file, one of the WAL, and two lookups per page. Corruption is in the report. Errors if
/// the directory cannot be checked: `Io`, also if another process has locked it or a newer release wrote its database
/// file; `Corrupt` if its identity is corrupt or missing.
pub fn verify(dir: &Path, fs: &Arc<dyn FileSystem>, cache_bytes: usize) -> Result<VerifyReport, Error> {
    let directory = Directory::open_read_only(fs, dir)?;
    // The file of a newer release is not corrupt.
    CorruptDb::new(fs, directory.db(), cache_bytes).features()?;
    let mut report = VerifyReport::default();
    let applied = verify_db(&mut report, fs, directory.db(), cache_bytes);
    report.damage.iter_mut().for_each(|error| name_the_file(error, &directory));
    // The records of a member have positions of their own, and no commands.
    let replicated = directory.identity.replicated;
    match open_read_only(fs, &directory, applied.filter(|_| !replicated).map(held_by)) {
        Ok(wal) => {
            report.damage.extend(wal.recovery().damage.iter().cloned());
            report.frames = wal.recovery().frames;
            report.torn_bytes = wal.recovery().cut.map_or(0, |(_, bytes)| bytes);
            let walked =
                on_a_large_stack(|| if replicated { Ok(0) } else { walk(wal, applied) }).and_then(|walked| walked);
            match walked {
                Ok(ahead) => report.ahead = ahead,
                Err(error) => report.damage.push(error),
            }
        }
        Err(error) => report.damage.push(error),
    }
    Ok(report)
}

/// Puts the database file before a location that is only one of its tables.
fn name_the_file(error: &mut Error, directory: &Directory) {
    let db = directory.db().display().to_string();
    let wal = directory.wal().display().to_string();
    if let Error::Corrupt { place, .. } = error
        && !place.starts_with(&db)
        && !place.starts_with(&wal)
    {
        *place = format!("{db}, {place}");
    }
}

/// Verifies the database file. Returns its applied state if `meta` is readable.
fn verify_db(
    report: &mut VerifyReport,
    fs: &Arc<dyn FileSystem>,
    file: PathBuf,
    cache_bytes: usize,
) -> Option<Applied> {
    let of_meta = Arc::clone(fs);
    let of_rows = Arc::clone(fs);
    let of_pages = Arc::clone(fs);
    let path = file.clone();
    let rows_path = file.clone();
    let pages_path = file;
    let numbers = catch_redb_panic(move || {
        let snapshot = DbReader::of_file(&of_meta, &path, cache_bytes)?;
        Ok((snapshot.applied(), (snapshot.changes_stored(), snapshot.rows())))
    });
    let (applied, (versions, rows)) = match numbers.and_then(|numbers| numbers) {
        Ok(numbers) => numbers,
        Err(error) => {
            report.damage.push(error);
            return None;
        }
    };
    report.revision = applied.revision;
    report.compacted = applied.compacted;
    report.versions = versions;
    report.rows = rows;
    let rows = catch_redb_panic(move || DbReader::of_file(&of_rows, &rows_path, cache_bytes)?.verify());
    let pages = || catch_redb_panic(move || db::check_pages(&of_pages, &pages_path, cache_bytes)).and_then(|done| done);
    // Row errors locate the corruption, so pages are checked only if all rows are intact.
    report.damage.extend(rows.and_then(|done| done).and_then(|()| pages()).err());
    Some(applied)
}

/// How far a database file in this state holds the WAL.
pub(crate) fn held_by(Applied { position, digest, .. }: Applied) -> Held {
    Held { position, digest }
}

/// The WAL, unless it ends too early. If its beginning is corrupt, the part that the database file lacks.
pub(crate) fn open_read_only(
    fs: &Arc<dyn FileSystem>,
    directory: &Directory,
    flushed: Option<Held>,
) -> Result<LocalWal, Error> {
    let mut wal = look_at_frames(fs, directory, flushed).map_err(|error| wal_end::explain(fs, directory, error))?;
    wal_end::check(fs, directory, &mut wal).map(|()| wal)
}

/// The same without a look at the record of its end.
pub(crate) fn look_at_frames(
    fs: &Arc<dyn FileSystem>,
    directory: &Directory,
    flushed: Option<Held>,
) -> Result<LocalWal, Error> {
    let dir = directory.wal();
    let id = directory.identity.wal;
    let wal = LocalWal::open_read_only(ReadOnlyFs::over(fs), &dir, id);
    match (wal, flushed) {
        (Err(damage @ Error::Corrupt { .. }), Some(flushed)) => {
            let (wal, stop) = LocalWal::open_read_only_behind(ReadOnlyFs::over(fs), &dir, id, (flushed, damage))?;
            stop.map_or(Ok(wal), Err)
        }
        (wal, _) => wal,
    }
}

/// Checks the digest chain up to the position of the database file and decodes the later frames. Returns their number.
fn walk(mut wal: LocalWal, applied: Option<Applied>) -> Result<u64, Error> {
    let mut next = wal.first();
    if let Some(applied) = applied {
        check_wal(&mut wal, applied.position, applied.digest)?;
        next = applied.position.next();
    }
    let mut ahead = 0;
    for frame in frames(&mut wal, next, Position(u64::MAX)) {
        let frame = frame?;
        commit::decode(&frame).map_err(|error| undecodable(frame.position, error))?;
        ahead += 1;
    }
    Ok(ahead)
}

fn undecodable(position: Position, error: Error) -> Error {
    Error::WalMismatch { position, reason: error.to_string() }
}
