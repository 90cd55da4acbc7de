//! Compares a database file of etcd with etcd's WAL, for the commands that read such a file.

use std::path::{Path, PathBuf};

use clap::Args;
use storage::SnapshotFile;
use storage::fs::RealFs;

use crate::error::CommandError;

#[derive(Args)]
pub(super) struct WalFlags {
    /// etcd's WAL directory, unless it is member/wal beside member/snap/db
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Accept a database file without etcd's WAL, or one that lacks writes of that WAL
    #[arg(long)]
    accept_lost_writes: bool,
}

/// Says what etcd's write-ahead log tells about a database file. A killed etcd has its last writes only in that log.
pub(super) fn compare(file: &SnapshotFile, path: &Path, flags: &WalFlags) -> Result<String, CommandError> {
    let lack = match flags.wal_dir.clone().or_else(|| wal_beside(path)) {
        None => "it may be a database file whose last writes are only in etcd's WAL, which --wal-dir checks".to_owned(),
        Some(wal) => match file.first_missing_request(&RealFs, &wal) {
            Ok(None) => return Ok(format!("it is a database file of etcd, and has all writes of {}", wal.display())),
            Ok(Some(index)) => {
                format!("it lacks the writes from raft index {index} on, which only {} has", wal.display())
            }
            Err(error) => format!("it may lack writes, and etcd's write-ahead log cannot tell ({error})"),
        },
    };
    if flags.accept_lost_writes {
        return Ok(lack);
    }
    Err(format!(
        "{lack}; start that etcd again, then import a snapshot of it or stop it with SIGTERM; \
         --accept-lost-writes takes the file as it is"
    )
    .into())
}

/// `member/wal` for a file in `member/snap`, if it exists. Either path may lead through a symbolic link.
fn wal_beside(file: &Path) -> Option<PathBuf> {
    let mut spellings = [std::path::absolute(file), file.canonicalize()].into_iter().flatten();
    spellings.find_map(|file| {
        let wal = file.parent().filter(|dir| dir.ends_with("snap"))?.with_file_name("wal");
        wal.try_exists().unwrap_or(true).then_some(wal)
    })
}
