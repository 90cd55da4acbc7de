//! The contents of a snapshot, whatever its format.

use crate::memtable::rows::Lease;
use crate::model::access::Access;
use crate::model::snapshot::{RaisedAlarm, SnapshotInfo};
use crate::model::types::Revision;
use crate::offline::import::ImportedLease;
use crate::upgrade::snapshot::BlockContents;

/// The part of a checked file that stays in memory.
#[derive(Debug, Default)]
pub(super) struct FileContents {
    pub(super) info: SnapshotInfo,
    /// The revisions that have a change in the file.
    pub(super) revisions: u64,
    pub(super) bump_row: Option<Revision>,
    pub(super) has_hash: bool,
    pub(super) leases: Vec<ImportedLease>,
    pub(super) alarms: Vec<RaisedAlarm>,
    pub(super) access: Access,
}

impl From<BlockContents> for FileContents {
    fn from(BlockContents { info, revisions, has_hash, leases, alarms }: BlockContents) -> FileContents {
        let leases = leases.into_iter().map(imported).collect();
        FileContents { info, revisions, bump_row: None, has_hash, leases, alarms, access: Access::default() }
    }
}

pub(super) fn imported(lease: Lease) -> ImportedLease {
    // A file may state a TTL below 0, which the import refuses.
    ImportedLease { id: lease.id, ttl: lease.ttl, remaining: (lease.left_ms / 1000).clamp(0, lease.ttl.max(0)) }
}
