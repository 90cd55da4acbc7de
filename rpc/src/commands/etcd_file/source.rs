//! The file to import: a snapshot, which ends with its SHA-256, or a database file, which does not.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use sha2::{Digest, Sha256};
use storage::fs::{File, FileSystem, HeldLock, OpenMode};

const HASH_LEN: usize = 32;
/// Database files are whole pages, and pages are whole sectors.
const SECTOR: u64 = 512;
/// Read at once while the hash is computed, in bytes.
const STEP: usize = 1 << 20;

/// An open file with a checked length and, for a snapshot, a hash.
#[derive(Debug)]
pub(super) struct EtcdSource {
    pub(super) file: Arc<dyn File>,
    /// The bytes that are the database.
    pub(super) len: u64,
    /// It ends with a hash.
    pub(super) snapshot: bool,
    /// No etcd can start on the file while it is read.
    _lock: Option<Box<dyn HeldLock>>,
}

/// Opens the file and compares it with its hash. Errors: one line that begins with the path.
pub(super) fn open(fs: &dyn FileSystem, path: &Path, skip_hash_check: bool) -> Result<EtcdSource, String> {
    let fail = |error: String| format!("{}: {error}", path.display());
    let file = fs.open(path, OpenMode::Read).map_err(|error| fail(error.to_string()))?;
    // An etcd that runs holds a lock on its database file, and has written more than the file shows.
    let lock = match fs.lock(path, "") {
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            return Err(fail("an etcd is running on it: stop it first, or import a snapshot of it".to_owned()));
        }
        // Continue without a lock if the file system has none.
        lock => lock.ok(),
    };
    let len = file.len().map_err(|error| fail(error.to_string()))?;
    let hash_len = HASH_LEN as u64;
    match len % SECTOR {
        0 if len > 0 => Ok(EtcdSource { file, len, snapshot: false, _lock: lock }),
        rest if rest == hash_len && len > SECTOR => {
            let len = len - hash_len;
            if !skip_hash_check {
                check_hash(file.as_ref(), len).map_err(fail)?;
            }
            Ok(EtcdSource { file, len, snapshot: true, _lock: lock })
        }
        _ => Err(fail(format!("{len} bytes: neither a snapshot nor a database file of etcd, or it is cut short"))),
    }
}

fn check_hash(file: &dyn File, len: u64) -> Result<(), String> {
    let mut hasher = Sha256::new();
    let mut buffer = vec![0; STEP];
    let mut at = 0;
    while at < len {
        let step = usize::try_from(len - at).unwrap_or(STEP).min(STEP);
        let part = buffer.get_mut(..step).unwrap_or_default();
        file.read_at(at, part).map_err(|error| error.to_string())?;
        hasher.update(&*part);
        at += step as u64;
    }
    let mut stored = [0; HASH_LEN];
    file.read_at(len, &mut stored).map_err(|error| error.to_string())?;
    if hasher.finalize().as_slice() != stored {
        return Err("it does not match the SHA-256 at its end (see --skip-hash-check)".to_owned());
    }
    Ok(())
}
