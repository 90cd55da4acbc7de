//! Compares a WAL with the record of how far it has reached, and names the revisions that it lacks.

use std::sync::Arc;

use crate::db::DbReader;
use crate::db::file::panics::catch_redb_panic;
use crate::dir::Directory;
use crate::fs::FileSystem;
use crate::keyspace::lifecycle::open::{check_wal, on_a_large_stack};
use crate::keyspace::lifecycle::replay;
use crate::model::error::Error;
use crate::model::types::Revision;
use crate::mvcc::apply::State;
use crate::mvcc::read::Sources;
use crate::wal::{LocalWal, MIXED_COPIES, Wal, WalEnd};

/// The page cache for finding the last revision of a refused directory, in bytes.
const CACHE_BYTES: usize = 8 << 20;

/// Errors: `Corrupt` if the WAL ends too early, or if the record is lost; `Io`.
pub(crate) fn check(fs: &Arc<dyn FileSystem>, directory: &Directory, wal: &mut LocalWal) -> Result<(), Error> {
    let recorded = match directory.wal_end() {
        Ok(Some(recorded)) => recorded,
        Ok(None) => return Ok(()),
        // A salvage does not read a member's WAL.
        Err(Error::Corrupt { place, reason }) if directory.identity.replicated => {
            return Err(Error::corrupt(place, format!("{reason} (`sternpost export etcd` saves all that it has)")));
        }
        Err(error) => return Err(error),
    };
    let Some(lack) = lack(wal, recorded) else { return Ok(()) };

    let revisions = if directory.identity.replicated {
        format!("this member had confirmed them, and had reached revision {}", recorded.revision)
    } else {
        missing_revisions(last_revision(fs, directory, Some(wal)), recorded)
    };
    Err(Error::corrupt(directory.wal().display().to_string(), format!("{lack}: {revisions}")))
}

/// What the WAL lacks, if it ends too early.
pub(crate) fn lack(wal: &LocalWal, recorded: WalEnd) -> Option<String> {
    if wal.end() < recorded.end {
        Some(format!("the WAL ends too early, without the frames {} to {}", wal.end(), recorded.end.0 - 1))
    } else if wal.newest_segment() < recorded.segment {
        Some(format!("the WAL ends too early, without the segment of the frames from {} on", recorded.segment))
    } else {
        None
    }
}

/// Extends the error of a corrupt WAL with the revisions that only the WAL had.
pub(crate) fn explain(fs: &Arc<dyn FileSystem>, directory: &Directory, error: Error) -> Error {
    let Error::Corrupt { place, reason } = &error else { return error };
    let Ok(Some(WalEnd { revision: reached, segment, .. })) = directory.wal_end() else { return error };
    if LocalWal::newest_stored(&**fs, &directory.wal()) > Some(segment) {
        return Error::corrupt(
            place,
            format!("{reason}; a segment is newer than the WAL's recorded end, so {MIXED_COPIES}"),
        );
    }

    match last_revision(fs, directory, None) {
        Some(flushed) if flushed < reached => {
            let only = format!("only the WAL had the revisions {} to {reached}", flushed.next());
            Error::corrupt(place, format!("{reason}; {only}"))
        }
        _ => error,
    }
}

/// The record may be up to a second old, so more may be missing than it tells.
fn missing_revisions(last: Option<Revision>, recorded: WalEnd) -> String {
    match last {
        Some(last) if last < recorded.revision => {
            format!("the revisions {} to {} are missing, and any later ones", last.next(), recorded.revision)
        }
        Some(last) => format!("any revisions from {} on are missing", last.next()),
        None => format!("the store had reached revision {}", recorded.revision),
    }
}

/// The revision of the database file, with those frames of `log` that continue it. `None` if the file is unreadable.
fn last_revision(fs: &Arc<dyn FileSystem>, directory: &Directory, wal: Option<&mut LocalWal>) -> Option<Revision> {
    let fs = Arc::clone(fs);
    let path = directory.db();
    let read = move || DbReader::of_file(&fs, &path, CACHE_BYTES).and_then(|db| Ok((db.tables_at_start()?, db)));
    let (tables, db) = catch_redb_panic(read).ok()?.ok()?;

    let mut state = State::new(tables);
    if let Some(wal) = wal
        && check_wal(wal, state.applied.position, state.applied.digest).is_ok()
    {
        on_a_large_stack(|| replay::in_memory(&mut state, &Sources::of_db(db.into()), wal)).ok()?.ok()?;
    }
    Some(state.applied.revision)
}
