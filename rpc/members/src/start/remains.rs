//! Reports and deletes the old files that remain when a new member or a snapshot replaces a member's data.
//!
//! A replaced member's files stay in `replaced/SECONDS/` for a week, or until a put needs their space. They are deleted
//! only while the other members serve. They expire because they contain old Kubernetes Secrets, and because in a
//! container without a shell an operator cannot delete them. Files in `diverged/` may be the last copy of acknowledged
//! writes: they raise an alert, and never expire.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rpc_net::meters::RareLine;
use storage::dir::{DivergedFiles, Entry, ReplacedFiles, Replacement};
use storage::fs::FileSystem;
use storage::{AlarmKind, Error};
use tokio::task::spawn_blocking;
use tracing::{error, info, warn};

use crate::running::membership::Membership;
use rpc_state::metrics::Metrics;

const KEPT_FOR: Duration = Duration::from_secs(7 * 24 * 3600);
/// How often a running member checks whether an operator has removed the diverged files.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

static KEPT_LONGER: RareLine = RareLine::new();

/// Moves the files of a locked data directory into `replaced/` or `diverged/`, so that a new member can start in it.
/// Deletes no data.
pub(super) fn set_aside(fs: &dyn FileSystem, dir: &Path) -> Result<(), Error> {
    let folder = Replacement::of(fs, dir).set_aside(seconds_now());
    let folder = folder.map_err(|error| Error::io(format!("move the files of {} aside", dir.display()), &error))?;
    // A folder in `diverged/` is logged by `report_diverged` instead.
    if folder.starts_with(Entry::Replaced.path(dir)) {
        warn!(
            path = %folder.display(),
            "the files of the replaced member are kept for a week, or until puts need their space; \
             if the cluster lacks writes, `sternpost export etcd` reads them"
        );
    }
    Ok(())
}

/// Logs each folder in `diverged/` once, and keeps their number in a metric. Ends when an operator has removed them.
pub(crate) async fn report_diverged(fs: Arc<dyn FileSystem>, dir: PathBuf, metrics: Arc<Metrics>) {
    let mut reported = Vec::new();
    loop {
        let fs = Arc::clone(&fs);
        let dir = dir.clone();
        let listed = spawn_blocking(move || DivergedFiles::of(fs.as_ref(), &dir).list()).await;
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
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

/// Deletes the folders in `replaced/`, oldest first. Each waits until the cluster is healthy, and it is a week old or
/// puts need its space. Ends when all have been handled.
pub(crate) async fn expire_remains(fs: Arc<dyn FileSystem>, member: Arc<Membership>) {
    let of_listing = Arc::clone(&fs);
    let dir = member.dir.clone();
    let listed = spawn_blocking(move || Replacement::of(of_listing.as_ref(), &dir).list()).await;
    let mut folders = match listed.unwrap_or_else(|ended| Err(ended.into())) {
        Ok(folders) => folders,
        Err(error) => return warn!(%error, "the files of a replaced member are not deleted"),
    };
    folders.sort_by_key(|files| files.seconds);

    for files in folders {
        let why = await_end(&member, &files).await;
        let fs = Arc::clone(&fs);
        let path = files.path.clone();
        match spawn_blocking(move || fs.remove_tree(&path)).await.unwrap_or_else(|ended| Err(ended.into())) {
            Ok(()) => warn!(path = %files.path.display(), "deleted the files of a replaced member, because {why}"),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => warn!(%error, "the files of a replaced member are not deleted"),
        }
        member.keyspace.server().offer_space(false);
    }
}

/// Waits until `files` are to be deleted, and returns the reason for the log: they have expired, or puts need their
/// space. In both cases the cluster must be healthy.
async fn await_end(member: &Membership, files: &ReplacedFiles) -> &'static str {
    loop {
        // Keep the files until this member has published its name in the table of members, which it does only after its
        // data was compared with the others'. `offer_space(true)` makes puts that lack space wait for the deletion.
        // That is harmless before the name is published, because the member has no clients yet.
        let is_published = member.peers.own.is_published_in(&member.view().table);
        let is_corrupt = member.keyspace.status().alarms.iter().any(|alarm| alarm.kind == AlarmKind::Corrupt);
        let may_go = is_published && !is_corrupt && member.with_health_table(|table| table.do_others_serve());

        let is_needed = member.keyspace.server().offer_space(may_go || !is_published);
        let has_expired = seconds_now().saturating_sub(files.seconds) >= KEPT_FOR.as_secs();
        if may_go && is_needed {
            return "puts need their space";
        }
        if may_go && has_expired {
            return "they are a week old";
        }

        let is_due = has_expired || member.keyspace.maintenance().is_volume_short();
        if is_due && is_published && KEPT_LONGER.is_due().is_some() {
            info!(path = %files.path.display(), "the files of a replaced member stay until the cluster is healthy");
        }
        tokio::time::sleep(member.peers.settings.heartbeat).await;
    }
}

fn seconds_now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
