//! The files that a remedy leaves behind, and their end.
//!
//! Those of a replaced member stay in `replaced/SECONDS/` for a week, and until the cluster is healthy.
//! They expire because they have old Secrets, and because an image without a shell offers no way to delete them.
//! Files in `diverged/` may be the last copy of acknowledged writes: they raise an alert, and never expire.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rpc_net::meters::RareLine;
use storage::data_dir::{DivergedFiles, Replacement};
use storage::fs::FileSystem;
use storage::{AlarmKind, Error};
use tracing::{error, info, warn};

use crate::running::membership::Membership;
use rpc_state::metrics::Metrics;

const KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3600);
/// How often a running member looks whether the files have expired, or were removed.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(2);

static KEPT_LONGER: RareLine = RareLine::new();

/// Empties a locked data directory for a new member. Deletes no data.
pub(super) fn set_aside(fs: &dyn FileSystem, dir: &Path) -> Result<(), Error> {
    let folder = Replacement::of(fs, dir).set_aside(seconds_now());
    let folder = folder.map_err(|error| Error::io(format!("move the files of {} aside", dir.display()), &error))?;
    warn!(
        path = %folder.display(),
        "the files of the replaced member are kept for a week; if the cluster lacks writes, `sternpost export etcd` reads them"
    );
    Ok(())
}

/// Reports the folders in `diverged/`. Ends when an operator has removed them.
pub(crate) async fn report_diverged(fs: Arc<dyn FileSystem>, dir: PathBuf, metrics: Arc<Metrics>) {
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

/// Deletes the files of replaced members as they expire. Ends when there are none.
pub(crate) async fn expire_remains(fs: Arc<dyn FileSystem>, member: Arc<Membership>) {
    member.published().await;

    loop {
        let is_corrupt = member.keyspace.status().alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt);
        let is_healthy = !is_corrupt && member.with_health_table(|table| table.do_others_serve());

        let fs = Arc::clone(&fs);
        let dir = member.dir.clone();
        match tokio::task::spawn_blocking(move || delete_expired(fs.as_ref(), &dir, seconds_now(), is_healthy)).await {
            Ok(Ok(0)) => return,
            Ok(Err(error)) => return warn!(%error, "the files of a replaced member are not deleted"),
            _ => tokio::time::sleep(EXPIRY_INTERVAL).await,
        }
    }
}

/// Answers how many folders are yet to expire.
fn delete_expired(fs: &dyn FileSystem, dir: &Path, now: u64, is_healthy: bool) -> io::Result<usize> {
    let mut kept = 0;
    for files in Replacement::of(fs, dir).list()? {
        if now.saturating_sub(files.seconds) < KEPT_FOR.as_secs() {
            kept += 1;
        } else if !is_healthy {
            kept += 1;
            if KEPT_LONGER.is_due().is_some() {
                info!(path = %files.path.display(), "the files of a replaced member stay until the cluster is healthy");
            }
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
        assert_eq!(delete_expired(&RealFs, dir, seconds_now() + KEPT_FOR.as_secs() / 2, true).unwrap(), 1);
        assert_eq!(delete_expired(&RealFs, dir, seconds_now() + KEPT_FOR.as_secs(), true).unwrap(), 0);
        assert!(!folder.exists() && parent.join("etcd-member").exists());
    }
}
