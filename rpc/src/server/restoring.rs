//! A start without a data directory beside a backup: it restores the backup first, or is refused.

use std::fs;
use std::path::{Path, PathBuf};

use archive::{Bucket, Progress, RestoreRequest};
use cluster::MemberRow;
use rpc_cli::backup::bump::Bump;
use rpc_cli::backup::restore::DirectoryRestore;
use rpc_node::backup::BackupSettings;
use rpc_node::members::{Node, NodeFlags, Opening, StartError, StartStage};
use storage::{Keyspace, MemberDirectory};
use tracing::{info, warn};

/// Does nothing without the flag. Blocks.
pub(super) fn restore_if_missing(
    opening: &Opening,
    backup: Option<&BackupSettings>,
    flags: &NodeFlags,
) -> Result<(), StartError> {
    let Some(BackupSettings { bucket, restores_with: Some(identities), .. }) = backup else { return Ok(()) };
    let refused = |why: &dyn std::fmt::Display| StartError::Refused(format!("--restore-if-missing: {why}"));
    let Opening { dir, environment, .. } = opening;
    if flags.replicated.unwrap_or(MemberDirectory::exists(dir, environment)?) {
        return Err(refused(
            &"a member gets its data from the others; restore a cluster with `sternpost backup restore`",
        ));
    }
    let is_complete = MemberDirectory::is_single_node(dir, environment)? || MemberDirectory::exists(dir, environment)?;
    let is_unfinished = !is_complete && DirectoryRestore::has_identity(dir);
    if !Keyspace::is_new(dir, environment)? && !is_unfinished {
        return Ok(());
    }
    opening.progress.enter(StartStage::Restoring);
    let bucket = &bucket.clone().patient(|error| warn!(%error, "--restore-if-missing: trying again for three minutes"));
    let catalog = bucket.outline_for_reading().map_err(|error| refused(&error))?;
    if catalog.takes_new_store() {
        warn!(from = %bucket, "--restore-if-missing: there is no backup yet, so a new, empty store begins");
        return Ok(());
    }
    let mut progress = |progress: Progress<'_>| {
        if let Progress::Begins { full, bytes } = progress {
            info!(from = %bucket, %full, bytes, "restoring the backup, because the data directory is missing");
        }
    };
    let restore = DirectoryRestore { bucket, identities, dir, bump: Bump::AboveAll, scratch: None };
    let restored = restore.run(&catalog, &RestoreRequest::default(), &mut progress);
    let (download, report) =
        restored.map_err(|why| refused(&format!("{why}; `sternpost backup restore` makes the directory by hand")))?;
    download.notes.iter().for_each(|note| warn!("--restore-if-missing: {note}"));
    info!(line = %download.line, as_of = %download.end(), keys = report.import.keys, "restored the backup");
    Ok(())
}

/// Opens the directory, but begins no empty store beside a backup. Blocks; needs a runtime.
pub(super) fn open_beside_backup(
    opening: Opening,
    backup: Option<&BackupSettings>,
    mut flags: NodeFlags,
    row: MemberRow,
) -> Result<Node, StartError> {
    let dir = opening.dir.clone();
    let may_bootstrap = backup.is_some() && !flags.must_exist && Keyspace::is_new(&dir, &opening.environment)?;
    let Some(why) = backup.filter(|_| may_bootstrap).and_then(|backup| bootstrap_refusal(&backup.bucket, &dir)) else {
        return opening.open(flags, row);
    };
    flags.member.iter_mut().for_each(|member| member.bootstrap_refusal = Some(why.clone()));
    flags.unlisted.get_or_insert(why);

    // A member prepares its directory before it learns that no cluster runs. That must not hinder the restore.
    let earlier = entries(&dir);
    let opened = opening.open(flags, row);
    if let Err(StartError::BesideBackup(_)) = opened {
        for path in entries(&dir).iter().filter(|path| !earlier.contains(path)) {
            drop(fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)));
        }
    }
    opened
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// A bucket that cannot be listed does not keep a store from serving, because a stranger uploads nothing later either.
fn bootstrap_refusal(bucket: &Bucket, dir: &Path) -> Option<String> {
    let listed = bucket.outline();
    let catalog =
        listed.inspect_err(|error| warn!(%error, "cannot tell whether this new store has a backup to restore"));
    (!catalog.ok()?.without_empty_objects().takes_new_store()).then(|| {
        format!(
            "it holds no data, and {bucket} has the backup of a store; is the volume mounted? \
             To restore that store, run `sternpost backup restore {bucket} --data-dir {}`. \
             To begin an empty one, give another --backup-to, or run `sternpost backup hand-over {bucket} --new-store`",
            dir.display()
        )
    })
}
