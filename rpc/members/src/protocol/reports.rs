//! What members report to each other: their health and settings, hashes of their data, and their backup status.

use std::collections::BTreeMap;

use cluster::MemberTable;
use serde::{Deserialize, Serialize};
use storage::{Fingerprint, Key, MemberId, Position, Revision};

use rpc_state::backup::BackupReport;

/// A cluster as one of its members sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterReport {
    pub(crate) id: u64,
    pub(crate) leader: Option<MemberId>,
    pub(crate) table: MemberTable,
}

/// A member's release, revision, size and health, as it reports them to another member.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MemberCondition {
    pub version: String,
    pub commit: String,
    pub revision: i64,
    pub used_bytes: u64,
    pub has_leader: bool,
    /// Why the member is out of service or refuses puts, and what the operator should do. `None` if it has no such
    /// problem.
    pub trouble: Option<String>,
}

/// A member's report on its TLS files, data limit and flags. A member that runs release 0.9.0 sends none.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MemberProfile {
    /// For each of the member's TLS files, the certificate that expires first.
    pub certificates: Vec<MemberCertificate>,
    /// What is wrong with its TLS files, apart from an expiry.
    pub tls_problems: Vec<String>,
    /// The largest size that the member's data may reach, given its quota and its volume.
    pub limit_bytes: u64,
    /// The flags in which all members must agree, with their values.
    pub shared_flags: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MemberCertificate {
    pub file: String,
    pub subject: String,
    /// The certificate's expiry time as text. `not_after_seconds` is the same time in seconds since 1970.
    pub not_after: String,
    pub not_after_seconds: u64,
}

/// The answer to a request to renew a lease.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Renewal {
    /// The lease's TTL in seconds; 0 if there is no such lease.
    pub ttl: i64,
    /// A revision that includes every acknowledged write, and at which `ttl` is true.
    pub revision: Revision,
}

/// Names the part of the replicated state that the members compare in one round of their consistency check.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StateQuestion {
    /// The changes after this log index, up to the index `position`, are hashed. It is usually the `position` of the
    /// previous round.
    pub(crate) since: Position,
    pub(crate) position: Position,
    pub(crate) first_key: Key,
}

/// One member's answer to a `StateQuestion`. `changes` or `keys` is `None` if the member cannot compute that hash, for
/// example after a restart or a compaction.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StateAnswer {
    pub(crate) fingerprint: Fingerprint,
    pub(crate) changes: Option<u64>,
    pub(crate) keys: Option<u32>,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum BackupQuestion {
    /// Carries the sender's member id and backup status. The answer is the receiver's backup status.
    Report(MemberId, BackupReport),
    /// Asks the receiver to upload its pending changes to the backup now; with `full`, a full snapshot too.
    Now { full: bool },
}

#[derive(Serialize, Deserialize)]
pub enum BackupAnswer {
    Report(BackupReport),
    Uploaded(Result<Revision, String>),
    /// Answers `Report` while the receiver has not served clients yet, and does not know which backup it continues.
    Starting,
}
