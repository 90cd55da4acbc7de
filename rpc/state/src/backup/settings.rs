//! The settings of the backup.

use std::path::PathBuf;
use std::time::Duration;

use archive::{Bucket, BucketSettings, Identities, Recipients};

/// Where and how often a server writes its backup.
#[derive(Clone, Debug)]
pub struct BackupSettings {
    pub bucket: Bucket,
    /// `--backup-ca-file`, which `bucket` has read.
    pub ca_file: Option<PathBuf>,
    /// `None` leaves the objects unencrypted.
    pub recipients: Option<Recipients>,
    /// The most time of changes that can be lost.
    pub interval: Duration,
    pub full_interval: Duration,
    /// How far back a restore can go; `None` never prunes.
    pub keep: Option<Duration>,
    /// The bytes of changes that may wait for the bucket and delay a compaction.
    pub lag_bytes_max: u64,
    /// Set if a missing data directory is restored at the start.
    pub restores_with: Option<Identities>,
    /// A hash of the settings that all members should share.
    pub fingerprint: u32,
}

/// A bucket with the credentials of this process.
pub fn bucket_settings(url: &str) -> BucketSettings {
    BucketSettings { url: url.to_owned(), variables: variables(), ..BucketSettings::default() }
}

#[cfg(not(test))]
fn variables() -> Vec<(String, String)> {
    std::env::vars_os().map(|(name, value)| (name.display().to_string(), value.display().to_string())).collect()
}

/// A test takes no credentials from its machine, and no library looks for others.
#[cfg(test)]
fn variables() -> Vec<(String, String)> {
    ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|name| (name.to_owned(), "test".to_owned())).into()
}
