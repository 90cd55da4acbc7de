//! Fills an empty data directory from a snapshot of the source, and keeps replicas and other stores apart.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use storage::dir::{Contents, Entry, blocks_restore, inspect, locate};
use storage::fs::{FileSystem, RealFs};
use storage::{Environment, Error, Options};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::at_low_priority;
use crate::downloads::DownloadTurns;
use crate::interruption::Interruption;
use crate::replica_file::ReplicaFile;
use crate::settings::ReplicaSettings;
use crate::source::{Download, Source, remove_draft};

const RETRY_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) const NO_REPLICA: &str =
    "it holds other data than a replica's; give --replica-of an empty --data-dir of its own";

/// Refuses the directory of a replica to a server without `--replica-of`, which would be a second store.
pub fn check_no_replica(store_dir: &Path) -> Result<(), String> {
    let has = |entry: Entry| entry.path(store_dir).exists();
    let has_begun_copy = !has(Entry::Identity) && (has(Entry::SourceSnapshotDraft) || has(Entry::SourceSpool));
    if !has(Entry::Replica) && !has_begun_copy {
        return Ok(());
    }
    Err("it is the directory of a replica; start it with --replica-of, which also serves it while that etcd is gone"
        .to_owned())
}

/// Makes the first copy, unless the directory has it. Fails with one line if no member offers a snapshot.
///
/// After a download has begun, it keeps trying with growing pauses. A supervisor would start it again every second.
pub async fn prepare_directory(settings: &ReplicaSettings, dir: &Path, options: &Options) -> Result<(), String> {
    let store_dir = locate(&RealFs, dir);
    let has_file = Entry::Replica.path(&store_dir).exists();
    match inspect(&RealFs, dir).contents {
        Contents::Single if has_file => return settings.check_doors(ReplicaFile::read(&store_dir)?.needs_certificates),
        Contents::Empty if !blocks_restore(&RealFs, dir) => {}
        Contents::Filling => {}
        Contents::Corrupt(error) | Contents::Unreadable(error) => return Err(error.to_string()),
        _ => return Err(NO_REPLICA.to_owned()),
    }

    let mut downloads = DownloadTurns::new(false);
    loop {
        let mut failures = Vec::new();
        for url in &settings.urls {
            let Err(interruption) = copy(settings, url, dir, options.clone(), &mut downloads).await else {
                return Ok(());
            };
            // A refused login has cost etcd nothing, and the operator must see it.
            if let Interruption::Denied(_) = interruption {
                downloads = DownloadTurns::new(false);
            }
            failures.push(interruption.at(url));
        }

        let failure = format!("the first copy of etcd has failed: {}", failures.join("; "));
        if !downloads.has_failed() {
            return Err(failure);
        }
        warn!("{failure}; trying again");
        sleep(RETRY_INTERVAL).await;
    }
}

async fn copy(
    settings: &ReplicaSettings,
    url: &str,
    dir: &Path,
    options: Options,
    downloads: &mut DownloadTurns,
) -> Result<(), Interruption> {
    let source = Arc::new(Source::connect(settings, url).await?);
    // A member that is cut off would serve a snapshot too, but no linearizable read.
    let revision_lead = source.revision_lead().await?;

    RealFs.create_dir(dir).map_err(|error| Error::io(format!("create {}", dir.display()), &error))?;
    let store_dir = locate(&RealFs, dir);
    remove_draft(&store_dir)?;
    let (Download { snapshot, path }, spool) = downloads.download_with_spool(settings, &source, &store_dir).await?;
    // The snapshot stays open, and takes no space once the process ends.
    drop(path);

    let mut file = ReplicaFile::new(source.cluster_id, settings.certificate.is_some(), revision_lead);
    file.bump_row = snapshot.bump_row().map(|revision| revision.0);
    let found = *snapshot.info();
    let dir = dir.to_owned();
    at_low_priority(move || {
        snapshot.restore_as_replica(&dir, file.encode().as_bytes(), &options, &Environment::system())?;
        spool.leave_for_start();
        Ok::<(), Error>(())
    })
    .await?;
    info!(from = source.url, revision = %found.revision, keys = found.keys, "made the first copy of etcd");
    Ok(())
}
