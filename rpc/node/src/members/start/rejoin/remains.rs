//! The files of a member that was replaced. They stay for a day, in `replaced/SECONDS/` of the data directory.
//!
//! They may have the only copy of writes that a forced cluster lacks. They expire because they also have old Secrets, and
//! because an image without a shell offers no way to delete them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use storage::data_dir::Replacement;
use storage::fs::FileSystem;
use storage::{Environment, Error, Keyspace};
use tracing::{info, warn};

const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);
/// How often a running member looks whether the files have expired, or their room is needed.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(2);
/// Less free space than this and the size of the database file is short.
const SPARE_BYTES: u64 = 32 << 20;

/// Empties a locked data directory for a new member, whose copy of the state takes `state_bytes`.
pub(super) fn set_aside(dir: &Path, state_bytes: u64, environment: &Environment) -> Result<(), Error> {
    let failure = |error| Error::io(format!("move the files of {} aside", dir.display()), &error);
    let fs = environment.fs.as_ref();
    let folder = Replacement::of(fs, dir).set_aside(seconds_now()).map_err(failure)?;

    // The copy needs room for its log and for rewrites too.
    if fs.volume(dir).map_err(failure)?.free < state_bytes.saturating_mul(2) {
        warn!("the files of the replaced member are deleted: the volume has no room for them beside a new copy");
        return delete_expired(fs, dir, u64::MAX).map(drop).map_err(failure);
    }
    warn!(path = %folder.display(), "the files of the replaced member are kept for a day");
    Ok(())
}

/// Deletes the files of replaced members as they expire, or when the volume is short. Ends when there are none.
pub(in crate::members) async fn expire_remains(fs: Arc<dyn FileSystem>, dir: PathBuf, keyspace: Keyspace) {
    loop {
        let fs = Arc::clone(&fs);
        let dir = dir.clone();
        let wanted_bytes = keyspace.status().base_bytes + SPARE_BYTES;
        let look = move || {
            let is_short = fs.volume(&dir)?.free < wanted_bytes;
            delete_expired(fs.as_ref(), &dir, if is_short { u64::MAX } else { seconds_now() })
        };
        match tokio::task::spawn_blocking(look).await {
            Ok(Ok(0)) => return,
            Ok(Err(error)) => return warn!(%error, "the files of a replaced member are not deleted"),
            _ => tokio::time::sleep(EXPIRY_INTERVAL).await,
        }
    }
}

/// Answers how many folders are yet to expire.
fn delete_expired(fs: &dyn FileSystem, dir: &Path, now: u64) -> io::Result<usize> {
    let mut kept = 0;
    for files in Replacement::of(fs, dir).list()? {
        if now.saturating_sub(files.seconds) < KEPT_FOR.as_secs() {
            kept += 1;
        } else {
            fs.remove_tree(&files.path)?;
            info!(path = %files.path.display(), "deleted the files of a replaced member");
        }
    }
    Ok(kept)
}

fn seconds_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::fs;

    use storage::fs::RealFs;

    use super::*;

    #[test]
    fn a_members_files_move_and_expire_and_others_stay() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        for name in ["identity", "base.redb", "server.key"] {
            fs::write(dir.join(name), name).unwrap();
        }
        fs::create_dir(dir.join("etcd-member")).unwrap();
        let folder = Replacement::of(&RealFs, dir).set_aside(seconds_now()).unwrap();
        assert_eq!(fs::read_to_string(folder.join("base.redb")).unwrap(), "base.redb");
        assert!(!dir.join("identity").exists() && dir.join("server.key").exists());
        let parent = dir.join("replaced");
        assert_eq!(delete_expired(&RealFs, dir, seconds_now() + KEPT_FOR.as_secs() / 2).unwrap(), 1);
        assert_eq!(delete_expired(&RealFs, dir, seconds_now() + KEPT_FOR.as_secs()).unwrap(), 0);
        assert!(!folder.exists() && parent.join("etcd-member").exists());
    }
}
