//! The flags with which a command reaches a backup, and its line of progress.

use std::path::PathBuf;

use backup::{BackupError, Bucket, BucketSettings, Catalog, Identities, Progress};
use clap::Args;
use rpc_state::backup::bucket_settings;

use super::size;
use crate::error::CommandError;
use crate::progress::ProgressLine;

pub(super) const TIMELINE_HELP: &str = "A timeline, as `sternpost backup list` prints it";

// The flags beside the URL. They have the names and the variables of the server's.
#[derive(Args, Clone)]
pub(super) struct SourceFlags {
    /// Private keys, as age-keygen wrote them; may be repeated
    #[arg(long, value_name = "FILE")]
    identity: Vec<PathBuf>,
    /// The server of the bucket, for other makes of S3
    #[arg(long, env = "ETCD_BACKUP_ENDPOINT", hide_env_values = true, value_name = "URL")]
    backup_endpoint: Option<String>,
    /// The region of S3
    #[arg(long, env = "ETCD_BACKUP_REGION", hide_env_values = true, value_name = "NAME")]
    backup_region: Option<String>,
    /// Further CA certificates for that server, in PEM
    #[arg(long, env = "ETCD_BACKUP_CA_FILE", hide_env_values = true, value_name = "FILE")]
    backup_ca_file: Option<String>,
}

/// A backup, and the keys that open it.
pub(super) struct BackupSource {
    pub(super) bucket: Bucket,
    pub(super) identities: Identities,
}

impl BackupSource {
    pub(super) fn open(url: &str, flags: &SourceFlags) -> Result<BackupSource, CommandError> {
        let text = |value: &Option<String>| value.clone().filter(|text| !text.is_empty());
        let settings = BucketSettings {
            endpoint: text(&flags.backup_endpoint),
            region: text(&flags.backup_region),
            ca_file: text(&flags.backup_ca_file).map(PathBuf::from),
            ..bucket_settings(url)
        };
        Ok(BackupSource {
            bucket: Bucket::open(&settings).map_err(explain)?.patient(report_retry),
            identities: Identities::read(&flags.identity).map_err(|why| format!("--identity: {why}"))?,
        })
    }

    /// The outline. Fails for an empty prefix, which is most likely a typing error.
    pub(super) fn catalog(&self) -> Result<Catalog, CommandError> {
        let catalog = self.bucket.outline_for_reading().map_err(explain)?;
        if catalog.is_empty() {
            Err(format!("{} has no backup; check the bucket and the prefix", self.bucket).into())
        } else {
            Ok(catalog)
        }
    }
}

fn report_retry(error: &BackupError) {
    eprintln!("sternpost: {error}; trying again for three minutes");
}

/// The error with its remedy.
pub(super) fn explain(error: BackupError) -> CommandError {
    match error {
        BackupError::WrongIdentity(_) => format!("{error}; give the private key with --identity FILE").into(),
        other => other.to_string().into(),
    }
}

/// Shows the progress of downloads and imports on stderr.
#[derive(Default)]
pub(super) struct ProgressLines {
    downloads: Option<ProgressLine>,
    imports: Option<ProgressLine>,
    all_bytes: u64,
    bytes: u64,
    versions: usize,
}

impl ProgressLines {
    pub(super) fn expecting(all_bytes: u64) -> ProgressLines {
        ProgressLines { all_bytes, ..ProgressLines::default() }
    }

    pub(super) fn show(&mut self, progress: Progress<'_>) {
        let kib = |bytes: u64| usize::try_from(bytes >> 10).unwrap_or(usize::MAX);
        match progress {
            Progress::Begins { full: full_snapshot, bytes } => {
                *self = ProgressLines::expecting(bytes);
                eprintln!(
                    "downloading {}: the full snapshot of {}, and its incremental backups",
                    size(bytes),
                    full_snapshot.end
                );
            }
            Progress::Downloaded(bytes) => {
                self.bytes += bytes;
                let line = self.downloads.get_or_insert_with(|| ProgressLine::new("downloaded", "KiB"));
                line.show(kib(self.bytes), Some(kib(self.all_bytes)));
            }
            Progress::Imported => {
                self.downloads = None;
                self.versions += 1;
                self.imports.get_or_insert_with(|| ProgressLine::new("imported", "versions")).show(self.versions, None);
            }
        }
    }
}
