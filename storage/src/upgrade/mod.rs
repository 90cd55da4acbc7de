//! Converts what earlier releases stored to today's layout, so that the running store knows only that one.
//!
//! A start calls `run` once, under the lock and before it opens the WAL. Each of the `STEPS` looks at the files and
//! does what is left to do. So a step can be cut off at any point, and the next start finishes it.
//!
//! ```text
//! up to 0.5.0   identity 1 or 2                           log/N.log        raft/N.log   lost-log
//! today         identity 3 or 4, segments.end, raft.end   segments/N.seg   raft/N.seg   never-vote
//! ```
//!
//! The identity changes first, because 0.5.0 refuses the new one, and would overlook renamed files. A start that will
//! be refused must not get that far: if [`is_due`], it first reads the directory without changing it.
//!
//! Some traces of the past remain outside this module:
//!
//! - `verify`, an export and a salvage must not change a directory. So every reader accepts both names of a file.
//! - A `log/` that is a mount point or a symbolic link keeps its name, and so does the note `displaced`.
//! - Old segments and database files need no step. They differ only in a header, which their next write replaces.
//!
//! Two conversions have other moments: `flat_migration.rs` runs before the directory has an identity, and
//! `snapshot/` reads a snapshot of 0.1.0 for a restore.

mod file_names;
mod flat_migration;
pub(crate) mod snapshot;

use std::io::{self, ErrorKind};
use std::path::Path;

pub use flat_migration::finish_flat_migration;

use crate::dir::{Directory, Entry, complete_naming};
use crate::fs::FileSystem;
use crate::model::error::Error;
use crate::wal::Naming;

/// One conversion of a data directory.
struct UpgradeStep {
    /// The last release that wrote what this step converts.
    release: &'static str,
    /// Returns what it has done; `None` if nothing was left to do.
    convert: fn(&mut Directory, &dyn FileSystem) -> io::Result<Option<String>>,
}

/// In the order in which they run.
const STEPS: [UpgradeStep; 5] = [
    UpgradeStep { release: "0.5.0", convert: raise_identity },
    UpgradeStep { release: "0.5.0", convert: file_names::rename_wal_folder },
    UpgradeStep { release: "0.5.0", convert: file_names::rename_segments },
    UpgradeStep { release: "0.5.0", convert: file_names::rename_start_ban },
    UpgradeStep { release: "0.4.0", convert: remove_terms },
];

/// True if the next start on `dir` begins an upgrade, after which the release that wrote `dir` refuses it. Takes no
/// lock, and changes nothing.
pub fn is_due(fs: &dyn FileSystem, dir: &Path) -> bool {
    complete_naming(fs, dir) == Some(Naming::Former)
}

/// Runs all steps, and returns a line for the log from each that had work. `fs` may use the ballast. Errors: `Io`.
pub(crate) fn run(directory: &mut Directory, fs: &dyn FileSystem) -> Result<Vec<String>, Error> {
    let mut lines = Vec::new();
    for UpgradeStep { release, convert } in STEPS {
        match convert(directory, fs) {
            Ok(Some(deed)) => lines.push(format!("upgraded the files of release {release} or earlier: {deed}")),
            Ok(None) => {}
            Err(error) => return Err(failure(directory.path(), &error)),
        }
    }

    assert_eq!(directory.identity.naming, Naming::Current, "the first step has raised the identity");
    Ok(lines)
}

fn failure(dir: &Path, error: &io::Error) -> Error {
    let doing = format!("upgrade the files of {}", dir.display());
    if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) {
        let reason = format!("{error}; free 1 MiB on its volume, and start again");
        return Error::other_io(doing, reason);
    }
    Error::io(doing, error)
}

fn raise_identity(directory: &mut Directory, fs: &dyn FileSystem) -> io::Result<Option<String>> {
    if directory.identity.naming == Naming::Current {
        return Ok(None);
    }

    directory.write_end_and_identity(fs)?;
    Ok(Some(format!("raised the identity to format {}", directory.identity.format())))
}

/// The file says where each term of Raft ended. The WAL tells that too.
fn remove_terms(directory: &mut Directory, fs: &dyn FileSystem) -> io::Result<Option<String>> {
    let path = Entry::Terms.path(directory.path());
    if !directory.identity.replicated || fs.metadata(&path)?.is_none() {
        return Ok(None);
    }

    fs.remove(&path)?;
    fs.sync_dir(directory.path())?;
    Ok(Some(format!("deleted the needless file {}", Entry::Terms)))
}
