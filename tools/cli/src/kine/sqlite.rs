//! A SQLite file as a source.
//!
//! Even a read-only connection creates or rewrites the files `-wal` and `-shm`, in order to take its locks. So the
//! file is read without locks, and the import fails if any of its files has changed meanwhile.

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use super::query::Dialect;
use super::source::{FileStamp, Source};
use super::url::{cut, percent_decode, percent_encode};

/// In the exclusive mode SQLite keeps the index of the write-ahead log in memory, instead of in `-shm`.
const BEGIN: &str = ".output /dev/null
.dbconfig no_ckpt_on_close on
PRAGMA locking_mode = EXCLUSIVE;
.output stdout
BEGIN;";

const DIALECT: Dialect = Dialect {
    programs: &["sqlite3"],
    package: "sqlite3",
    begin: BEGIN,
    hex_name: "HEX(name)",
    hex_value: "HEX(value)",
    streamed: str::to_owned,
};

const USUAL_LOCATION: &str = "k3s keeps its data in /var/lib/rancher/k3s/server/db/state.db";

/// `address` follows `sqlite://`: a path or a `file:` URI, with parameters for kine's driver.
pub(super) fn from_address(address: &str) -> Result<Source, String> {
    let (path, _parameters) = cut(address, '?');
    match path.strip_prefix("file:") {
        Some(encoded) => from_path(&percent_decode(encoded)),
        None if path.is_empty() => from_path("db/state.db"),
        None => from_path(path),
    }
}

pub(super) fn from_path(given: &str) -> Result<Source, String> {
    let path = Path::new(given).canonicalize().map_err(|error| {
        if given.contains(['@', '=']) {
            "no such file; the URL of a server begins with postgres:// or mysql://".to_owned()
        } else {
            format!("{given}: {error}; {USUAL_LOCATION}")
        }
    })?;
    if !path.is_file() {
        return Err(format!("{given} is not a file; {USUAL_LOCATION}"));
    }
    let stamp = |suffix: &str| {
        let mut name = path.clone().into_os_string();
        name.push(suffix);
        FileStamp::take(name.into())
    };
    let wal = stamp("-wal");
    let journal = stamp("-journal");
    // `immutable` ignores both logs. Without it SQLite reads them, but creates a missing write-ahead log.
    let has_log = [&wal, &journal].iter().any(|log| log.bytes.is_some_and(|bytes| bytes > 0));
    let access = if has_log { "vfs=unix-none" } else { "immutable=1" };
    let uri = format!("file:{}?mode=ro&{access}", percent_encode(path.as_os_str().as_bytes()));
    let arguments = ["-init", "/dev/null", "-batch", "-bail", "-readonly", "-list", "-separator", "\t", &uri];
    let warning = format!("there is no {given}-wal: if the original has that file, this copy lacks the last writes");
    Ok(Source {
        name: given.to_owned(),
        dialect: &DIALECT,
        arguments: arguments.map(Into::into).into(),
        variables: Vec::new(),
        advice: "give the state.db of k3s, with its state.db-wal beside it",
        warning: wal.bytes.is_none().then_some(warning),
        files: vec![stamp(""), wal, journal],
    })
}
