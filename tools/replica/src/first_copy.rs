//! Fills an empty data directory from a snapshot of the source, and keeps replicas and other stores apart.

use std::path::Path;

use storage::dir::{Contents, Entry, blocks_restore, inspect, locate};
use storage::fs::{FileSystem, RealFs};
use storage::{Environment, Error, Options};
use tracing::info;

use crate::blocking;
use crate::interruption::Interruption;
use crate::replica_file::ReplicaFile;
use crate::settings::ReplicaSettings;
use crate::source::{Download, Source, remove_draft};

pub(crate) const NO_REPLICA: &str =
    "it holds other data than a replica's; give --replica-of an empty --data-dir of its own";

/// Refuses the directory of a replica to a server without `--replica-of`, which would be a second store.
pub fn check_no_replica(store_dir: &Path) -> Result<(), String> {
    if !Entry::Replica.path(store_dir).exists() {
        return Ok(());
    }
    Err("it is the directory of a replica; start it with --replica-of, which also serves it while that etcd is gone"
        .to_owned())
}

/// Makes the first copy, unless the directory has it. It tries each member once. The error is one line.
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

    let mut failures = Vec::new();
    for url in &settings.urls {
        match copy(settings, url, dir, options.clone()).await {
            Ok(()) => return Ok(()),
            Err(interruption) => failures.push(interruption.at(url)),
        }
    }
    Err(format!("the first copy of etcd has failed: {}", failures.join("; ")))
}

async fn copy(settings: &ReplicaSettings, url: &str, dir: &Path, options: Options) -> Result<(), Interruption> {
    let source = Source::connect(settings, url).await?;
    // A member that is cut off would serve a snapshot too, but no linearizable read.
    source.revision().await?;

    RealFs.create_dir(dir).map_err(|error| Error::io(format!("create {}", dir.display()), &error))?;
    remove_draft(dir)?;
    let Download { snapshot, path } = source.download(dir).await?;
    // The snapshot stays open, and takes no space once the process ends.
    drop(path);

    let file = ReplicaFile::new(source.cluster_id, settings.certificate.is_some());
    let found = snapshot.info().clone();
    let dir = dir.to_owned();
    blocking(move || snapshot.restore_as_replica(&dir, file.encode().as_bytes(), &options, &Environment::system()))
        .await?;
    info!(from = source.url, revision = %found.revision, keys = found.keys, "made the first copy of etcd");
    Ok(())
}
