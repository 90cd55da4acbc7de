//! The files of a member that was replaced. They stay for a day, in `replaced/SECONDS/` of the data directory.
//!
//! They may have the only copy of writes that a forced cluster lacks. They expire because they also have old Secrets, and
//! because an image without a shell offers no way to delete them.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use storage::fs::FileSystem;
use storage::{Environment, Error, Keyspace};
use tracing::{info, warn};

use crate::members::adoption::free_name;

const FOLDER: &str = "replaced";
const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);
/// How often a running member looks whether the files have expired, or their room is needed.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(2);
/// Less free space than this and the size of the database file is short.
const SPARE_BYTES: u64 = 32 << 20;

/// What belongs to one member. The identity is last, so that a crash leaves a directory that is unfit again.
const MEMBER_FILES: [&str; 8] =
    ["raft", "log", "base.redb", "base.new", "adopted", "forced", "removed-members", "identity"];

/// The files of an adopted etcd. No new member starts beside them, and only the user deletes them.
const ETCD_FILES: &str = "etcd-member";

/// Empties a locked data directory for a new member, whose copy of the state takes `state_bytes`.
pub(super) fn set_aside(dir: &Path, state_bytes: u64, environment: &Environment) -> Result<(), Error> {
    let failure = |error| Error::io(format!("move the files of {} aside", dir.display()), &error);
    let folder = move_files(dir).map_err(failure)?;
    // The copy needs room for its log and for rewrites too.
    if environment.fs.volume(dir).map_err(failure)?.free < state_bytes.saturating_mul(2) {
        warn!("the files of the replaced member are deleted: the volume has no room for them beside a new copy");
        return delete_expired(&dir.join(FOLDER), u64::MAX).map(drop).map_err(failure);
    }
    warn!(path = %folder.display(), "the files of the replaced member are kept for a day");
    Ok(())
}

fn move_files(dir: &Path) -> io::Result<PathBuf> {
    // The ballast only reserves room, which the new folder may need.
    unless_missing(fs::remove_file(dir.join("ballast")))?;
    let parent = dir.join(FOLDER);
    let mut folders = (seconds_now()..).map(|seconds| parent.join(seconds.to_string()));
    let folder = folders.find(|folder| !folder.exists()).expect("a directory is finite");
    fs::create_dir_all(&folder)?;
    unless_missing(fs::rename(dir.join(ETCD_FILES), free_name(&parent, ETCD_FILES)))?;
    File::open(&parent)?.sync_all()?;
    for name in MEMBER_FILES {
        unless_missing(fs::rename(dir.join(name), folder.join(name)))?;
        File::open(&folder)?.sync_all()?;
        File::open(dir)?.sync_all()?;
    }
    Ok(folder)
}

/// Deletes the files of replaced members as they expire, or when the volume is short. Ends when there are none.
pub(in crate::members) async fn expire_remains(fs: Arc<dyn FileSystem>, dir: PathBuf, keyspace: Keyspace) {
    loop {
        let fs = Arc::clone(&fs);
        let dir = dir.clone();
        let wanted_bytes = keyspace.status().base_bytes + SPARE_BYTES;
        let look = move || {
            let is_short = fs.volume(&dir)?.free < wanted_bytes;
            delete_expired(&dir.join(FOLDER), if is_short { u64::MAX } else { seconds_now() })
        };
        match tokio::task::spawn_blocking(look).await {
            Ok(Ok(0)) => return,
            Ok(Err(error)) => return warn!(%error, "the files of a replaced member are not deleted"),
            _ => tokio::time::sleep(EXPIRY_INTERVAL).await,
        }
    }
}

/// Answers how many folders are yet to expire.
fn delete_expired(parent: &Path, now: u64) -> io::Result<usize> {
    if !parent.is_dir() {
        return Ok(0);
    }
    let mut kept = 0;
    for entry in fs::read_dir(parent)? {
        let entry = entry?;
        let Some(made) = entry.file_name().to_str().and_then(|name| name.parse::<u64>().ok()) else { continue };
        if now.saturating_sub(made) < KEPT_FOR.as_secs() {
            kept += 1;
        } else {
            fs::remove_dir_all(entry.path())?;
            info!(path = %entry.path().display(), "deleted the files of a replaced member");
        }
    }
    Ok(kept)
}

fn seconds_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

fn unless_missing(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn a_members_files_move_and_expire_and_others_stay() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        for name in ["identity", "base.redb", "server.key"] {
            fs::write(dir.join(name), name).unwrap();
        }
        fs::create_dir(dir.join(ETCD_FILES)).unwrap();
        let folder = move_files(dir).unwrap();
        assert_eq!(fs::read_to_string(folder.join("base.redb")).unwrap(), "base.redb");
        assert!(!dir.join("identity").exists() && dir.join("server.key").exists());
        let parent = dir.join(FOLDER);
        assert_eq!(delete_expired(&parent, seconds_now() + KEPT_FOR.as_secs() / 2).unwrap(), 1);
        assert_eq!(delete_expired(&parent, seconds_now() + KEPT_FOR.as_secs()).unwrap(), 0);
        assert!(!folder.exists() && parent.join(ETCD_FILES).exists());
    }
}
