//! Holds a database file of etcd against etcd's write-ahead log, for the commands that read such a file.

use std::path::{Path, PathBuf};

use clap::{Arg, ArgAction, ArgMatches, value_parser};
use storage::SnapshotFile;
use storage::fs::RealFs;

/// The flags that `compare` reads, beside `FILE`.
pub(super) fn arguments() -> [Arg; 2] {
    [
        Arg::new("wal-dir")
            .long("wal-dir")
            .value_name("DIR")
            .value_parser(value_parser!(PathBuf))
            .help("etcd's WAL directory, unless it is member/wal beside member/snap/db"),
        Arg::new("accept-lost-writes")
            .long("accept-lost-writes")
            .action(ArgAction::SetTrue)
            .help("Accept a database file that lacks writes which etcd's WAL has"),
    ]
}

/// Says what etcd's write-ahead log tells about a database file. A killed etcd has its last writes only in that log.
pub(super) fn compare(file: &SnapshotFile, matches: &ArgMatches) -> Result<String, String> {
    let named = |name: &str| matches.get_one::<PathBuf>(name);
    let Some(wal) = named("wal-dir").cloned().or_else(|| wal_beside(named("FILE")?)) else {
        return Ok("taken for the database file of an etcd that was stopped in order; --wal-dir checks that".into());
    };
    let lack = match file.first_missing_request(&RealFs, &wal) {
        Ok(None) => return Ok(format!("it is a database file of etcd, and has all writes of {}", wal.display())),
        Ok(Some(index)) => format!("it lacks the writes from raft index {index} on, which only {} has", wal.display()),
        Err(error) => format!("it may lack writes, and etcd's write-ahead log cannot tell ({error})"),
    };
    if matches.get_flag("accept-lost-writes") {
        return Ok(lack);
    }
    Err(format!(
        "{lack}; start that etcd again, then import a snapshot of it or stop it with SIGTERM; \
         --accept-lost-writes takes the file as it is"
    ))
}

/// `member/wal` for a file in `member/snap`, if it exists. Either path may lead through a symbolic link.
fn wal_beside(file: &Path) -> Option<PathBuf> {
    let mut spellings = [std::path::absolute(file), file.canonicalize()].into_iter().flatten();
    spellings.find_map(|file| {
        let wal = file.parent().filter(|dir| dir.ends_with("snap"))?.with_file_name("wal");
        wal.try_exists().unwrap_or(true).then_some(wal)
    })
}
