//! A start without a data directory beside a backup: it restores the backup first, or is refused.

use std::path::Path;

use backup::{Progress, RestoreRequest};
use rpc_members::{BackupSource, Opening, StartError, StartStage};
use rpc_state::backup::BackupSettings;
use storage::shell::quoted_path;
use tools_cli::backup::bump::Bump;
use tools_cli::backup::restore::{DirectoryRestore, RESTART_CONTROLLERS};
use tracing::{info, warn};

/// The backup of `--backup-to`.
pub(super) struct BucketBackup(pub(super) BackupSettings);

impl BackupSource for BucketBackup {
    fn restores(&self) -> bool {
        self.0.restores_with.is_some()
    }

    fn restore(&self, opening: &Opening) -> Result<(), StartError> {
        let BackupSettings { bucket, restores_with, .. } = &self.0;
        let identities = restores_with.as_ref().expect("the flag is given");
        let dir = &opening.dir;
        let refused = |why: &dyn std::fmt::Display| StartError::Refused(format!("--restore-if-missing: {why}"));

        opening.progress.enter(StartStage::Restoring);
        let bucket =
            &bucket.clone().patient(|error| warn!(%error, "--restore-if-missing: trying again for three minutes"));
        let catalog = bucket.outline_for_reading().map_err(|error| refused(&error))?;
        if catalog.is_empty() {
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
        let (download, report, raise) = restored
            .map_err(|why| refused(&format!("{why}; `sternpost backup restore` makes the directory by hand")))?;
        download.notes.iter().chain(&raise.notes).for_each(|note| warn!("--restore-if-missing: {note}"));
        info!(line = %download.timeline, as_of = %download.end(), keys = report.import.keys, "restored the backup");
        warn!("--restore-if-missing: {RESTART_CONTROLLERS}");
        Ok(())
    }

    /// A bucket that cannot be listed does not keep a store from serving, because a store uploads nothing into another
    /// store's backup later either.
    fn bootstrap_refusal(&self, dir: &Path) -> Option<String> {
        let bucket = &self.0.bucket;
        let listed = bucket.outline();
        let catalog =
            listed.inspect_err(|error| warn!(%error, "cannot tell whether this new store has a backup to restore"));
        (!catalog.ok()?.without_empty_objects().takes_new_store()).then(|| {
            format!(
                "it holds no data, and {bucket} has the backup of a store; is the volume mounted? \
                 To restore that store, run `sternpost backup restore {} --data-dir {}`, with your \
                 --identity, and on a member its --name and --initial-cluster. \
                 To begin an empty one, give --no-backup or another --backup-to, or run `{}`",
                self.0.command_arguments,
                quoted_path(dir),
                self.0.hand_over_command(None)
            )
        })
    }
}
