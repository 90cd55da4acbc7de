//! The files that a remedy leaves behind, and their end.
//!
//! Those of a replaced member stay in `replaced/SECONDS/` until its successor's state is verified, and then for a day.
//! They expire because they have old Secrets, and because an image without a shell offers no way to delete them.
//! Files in `diverged/` may be the last copy of acknowledged writes: they raise an alert, and never expire.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use storage::Error;
use storage::data_dir::{DivergedFiles, Replacement};
use storage::fs::FileSystem;
use tracing::{error, info, warn};

use crate::members::running::membership::Membership;
use crate::metrics::Metrics;

const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);
/// How often a running member looks whether the files have expired, or their room is needed.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(2);
/// Less free space than this and the size of the database file is short.
const SPARE_BYTES: u64 = 32 << 20;

/// How the files of a replaced member are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keeping {
    ForADay,
    AsDiverged,
}

/// Empties a locked data directory for a new member. Deletes no data.
pub(super) fn set_aside(fs: &dyn FileSystem, dir: &Path, keeping: Keeping) -> Result<(), Error> {
    let failure = |error| Error::io(format!("move the files of {} aside", dir.display()), &error);
    let replacement = Replacement::of(fs, dir);

    if keeping == Keeping::AsDiverged {
        return replacement.set_aside_as_diverged(seconds_now()).map(drop).map_err(failure);
    }
    let folder = replacement.set_aside(seconds_now()).map_err(failure)?;
    warn!(path = %folder.display(), "the files of the replaced member are kept for a day");
    Ok(())
}

/// Reports the folders in `diverged/`. Ends when an operator has removed them.
pub(super) async fn report_diverged(fs: Arc<dyn FileSystem>, dir: PathBuf, metrics: Arc<Metrics>) {
    let mut reported = Vec::new();
    loop {
        let fs = Arc::clone(&fs);
        let dir = dir.clone();
        let listed = tokio::task::spawn_blocking(move || DivergedFiles::of(fs.as_ref(), &dir).list()).await;
        if let Ok(Ok(folders)) = listed {
            for folder in folders.iter().filter(|folder| !reported.contains(*folder)) {
                error!(
                    path = %folder.display(),
                    "this folder may have acknowledged writes that the cluster lacks; \
                     save what you need with `sternpost export etcd`, then delete it"
                );
            }
            metrics.peers.set_diverged_folders(folders.len());
            if folders.is_empty() {
                return;
            }
            reported = folders;
        }
        tokio::time::sleep(EXPIRY_INTERVAL).await;
    }
}

/// Deletes the files of replaced members as they expire, or when the volume is short. Ends when there are none.
pub(super) async fn expire_remains(fs: Arc<dyn FileSystem>, member: Arc<Membership>) {
    member.published().await;

    let Membership { dir, keyspace, .. } = &*member;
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
