//! The flags with which a command reaches a backup, and its line of progress.

use std::path::PathBuf;

use archive::{ArchiveError, Bucket, BucketSettings, Catalog, Identities, LineId, Progress};
use clap::{Arg, ArgAction, ArgMatches, value_parser};
use rpc_state::backup::bucket_settings;

use super::size;
use crate::progress::ProgressLine;

/// The flags beside the URL. They have the names and the variables of the server's.
pub(super) fn arguments() -> [Arg; 4] {
    let flag = |name: &'static str, variable: &'static str, value: &'static str| {
        Arg::new(name).long(name).env(variable).hide_env_values(true).value_name(value)
    };
    let identity = Arg::new("identity").long("identity").value_name("FILE").action(ArgAction::Append);
    [
        identity.value_parser(value_parser!(PathBuf)).help("Private keys, as age-keygen wrote them; may be repeated"),
        flag("backup-endpoint", "ETCD_BACKUP_ENDPOINT", "URL").help("The server of the bucket, for other makes of S3"),
        flag("backup-region", "ETCD_BACKUP_REGION", "NAME").help("The region of S3"),
        flag("backup-ca-file", "ETCD_BACKUP_CA_FILE", "FILE").help("Further CA certificates for that server, in PEM"),
    ]
}

pub(super) fn line_argument() -> Arg {
    let flag = Arg::new("line").long("line").value_name("TIMELINE").value_parser(str::parse::<LineId>);
    flag.help("A timeline, as `sternpost backup list` prints it")
}

/// A backup, and the keys that open it.
pub(super) struct BackupSource {
    pub(super) bucket: Bucket,
    pub(super) identities: Identities,
}

impl BackupSource {
    pub(super) fn open(url: &str, matches: &ArgMatches) -> Result<BackupSource, String> {
        let text = |name| matches.get_one::<String>(name).filter(|text| !text.is_empty()).cloned();
        let settings = BucketSettings {
            endpoint: text("backup-endpoint"),
            region: text("backup-region"),
            ca_file: text("backup-ca-file").map(PathBuf::from),
            ..bucket_settings(url)
        };
        let files: Vec<PathBuf> = matches.get_many("identity").into_iter().flatten().cloned().collect();
        Ok(BackupSource {
            bucket: Bucket::open(&settings).map_err(explain)?.patient(report_retry),
            identities: Identities::read(&files).map_err(|why| format!("--identity: {why}"))?,
        })
    }

    /// The outline. Fails for an empty prefix, which is most likely a typing error.
    pub(super) fn catalog(&self) -> Result<Catalog, String> {
        let catalog = self.bucket.outline_for_reading().map_err(explain)?;
        if catalog.is_empty() {
            Err(format!("{} has no backup; check the bucket and the prefix", self.bucket))
        } else {
            Ok(catalog)
        }
    }
}

fn report_retry(error: &ArchiveError) {
    eprintln!("sternpost: {error}; trying again for three minutes");
}

/// The error with the next step.
pub(super) fn explain(error: ArchiveError) -> String {
    match error {
        ArchiveError::WrongIdentity(_) => format!("{error}; give the private key with --identity FILE"),
        other => other.to_string(),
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
            Progress::Begins { full, bytes } => {
                *self = ProgressLines::expecting(bytes);
                eprintln!(
                    "downloading {}: the full snapshot of {}, and its incremental backups",
                    size(bytes),
                    full.end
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
