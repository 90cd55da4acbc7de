//! How far the backup reaches, for the web UI, the metrics and other members.

use std::time::Duration;

use backup::TimelineKey;
use serde::{Deserialize, Serialize};

/// The backup is late if its lag exceeds the interval by this much.
const LATE_AFTER: Duration = Duration::from_secs(60);

/// What the bucket has, as far as the writing member knows. Times are in milliseconds since 1970, and 0 if unknown.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BackupExtent {
    /// Every moment from this time on can be restored.
    pub oldest_ms: u64,
    /// The newest revision that can be restored.
    pub revision: i64,
    /// The time of the last object, and of the last full snapshot.
    pub success_ms: u64,
    pub full_ms: u64,
    /// Why the backup fails at present.
    pub failure: Option<String>,
}

/// The state of the backup at one moment.
#[derive(Clone, Debug)]
pub struct BackupStatus {
    pub interval: Duration,
    /// The time since the bucket last had every change.
    pub lag: Duration,
    pub extent: BackupExtent,
}

impl BackupStatus {
    /// True if clearly more can be lost than the interval allows.
    pub fn is_late(&self) -> bool {
        self.lag > self.interval.saturating_add(LATE_AFTER)
    }
}

/// What a member tells the others. It is part of their protocol, so it cannot grow.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BackupReport {
    /// `None` if the member has no backup.
    pub fingerprint: Option<u32>,
    pub line: Option<TimelineKey>,
    /// The extent and the lag, if this member writes.
    pub written: Option<(BackupExtent, Duration)>,
}
