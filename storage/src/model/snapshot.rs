//! What the readers of all snapshot formats report.

use crate::model::error::Error;
use crate::model::request::AlarmKind;
use crate::model::types::{MemberId, Revision};

/// The bytes before the hash are a multiple of this.
pub(crate) const ALIGNMENT: u64 = 512;
pub(crate) const HASH_LEN: usize = 32;

/// The contents of a snapshot, all of them checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotInfo {
    /// The id of its cluster; 0 if etcd wrote the file.
    pub cluster: u64,
    /// The creation time, in milliseconds since 1970; 0 if etcd wrote the file.
    pub created_ms: u64,
    /// Its revision.
    pub revision: Revision,
    /// The lowest revision that can be read; -1 if nothing was ever compacted.
    pub compacted: Revision,
    /// Keys at the revision.
    pub keys: u64,
    /// Versions, deletions included.
    pub versions: u64,
    /// Leases.
    pub leases: u64,
    /// Alarms raised.
    pub alarms: u64,
    /// Marks: when revisions were reached.
    pub marks: u64,
    /// Bytes of keys and values of all versions.
    pub data_bytes: u64,
    /// Bytes of the file.
    pub size_bytes: u64,
    /// The SHA-256 of everything before the hash.
    pub sha256: [u8; HASH_LEN],
}

/// An alarm in a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RaisedAlarm {
    /// The member that raised the alarm; `None` for the member that took the snapshot.
    pub(crate) member: Option<MemberId>,
    pub(crate) kind: AlarmKind,
}

/// When a revision was reached: wall clock in ms.
pub(crate) type TimeMark = (u64, Revision);

/// The error for an invalid snapshot.
pub(crate) fn wrong(reason: impl Into<String>) -> Error {
    Error::corrupt("snapshot", reason)
}

/// The error for a format of a later release.
pub(crate) fn newer(found: u64, known: u64) -> Error {
    let reason = format!("it has format {found}, this release reads formats up to {known}");
    Error::other_io("reading a snapshot", reason)
}
