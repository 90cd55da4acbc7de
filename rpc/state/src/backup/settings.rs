//! The settings of the backup.

use std::path::PathBuf;
use std::time::Duration;

use backup::{Bucket, BucketSettings, Catalog, Identities, Recipients, TimelineId};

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
    /// The URL and the flags with which a `backup` command reaches the bucket, quoted for a shell.
    pub command_arguments: String,
}

impl BackupSettings {
    /// The command that hands the prefix to a timeline, or to the next new store.
    pub fn hand_over_command(&self, timeline: Option<TimelineId>) -> String {
        let owner = timeline.map_or_else(|| "--new-store".to_owned(), |timeline| format!("--line {timeline}"));
        format!("sternpost backup hand-over {} {owner}", self.command_arguments)
    }

    /// The message for the store of `timeline` if it is not the only owner of the prefix.
    pub fn conflict_for(&self, catalog: &Catalog, timeline: TimelineId) -> Option<String> {
        let command = self.hand_over_command(Some(timeline));
        if catalog.ownership.admits(timeline) || catalog.is_empty() {
            return Some(format!("{}; if this store is production, run `{command}`", catalog.conflict()?));
        }
        Some(format!(
            "{}, so this store uploads nothing; give it --no-backup or another --backup-to, or, if it is production, \
             run `{command}`",
            self.owner_text(catalog)
        ))
    }

    /// Says whom the prefix belongs to.
    pub fn owner_text(&self, catalog: &Catalog) -> String {
        let ownership = &catalog.ownership;
        match ownership.owners().find(|owner| ownership.admits(*owner)) {
            Some(owner) => format!("{} belongs to the store of the timeline {owner}", self.bucket),
            None => format!("{} belongs to the next new store", self.bucket),
        }
    }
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
