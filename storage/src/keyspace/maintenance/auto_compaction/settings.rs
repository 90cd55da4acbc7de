//! The settings of the upkeep thread, and its reports.

use std::time::Duration;

use compaction::{Policy, Progress, Proposal};
use storage_types::SpaceUse;

use crate::keyspace::Keyspace;
use crate::model::error::Error;
use crate::model::reply::Shrunk;
use crate::model::types::Revision;

/// The work of the upkeep thread.
#[derive(Clone, Copy, Debug)]
pub struct UpkeepSettings {
    /// The revisions that stay while there is space.
    pub retention: Policy,
    /// True if those that an open watch has yet to read stay too. A server lets no client block all others.
    pub spares_watches: bool,
    /// Whether a full store is compacted regardless of the retention.
    pub early: EarlyCompaction,
    /// How long a compaction may take. A member without a quorum cannot compact, and puts do not wait longer for it.
    pub timeout: Duration,
    /// The pause between two looks at the file's size; `None` defragments only on request, or early.
    pub defragment_interval: Option<Duration>,
    /// `Options::segment_bytes`.
    pub segment_bytes: u64,
}

/// When a full store is compacted early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EarlyCompaction {
    /// Clients may rely on their revisions.
    Never,
    /// If a Kubernetes apiserver compacts the store anyway. It lists again if a revision is gone.
    UnderApiserver,
    /// The owner has asked for automatic compaction.
    Always,
}

impl EarlyCompaction {
    /// True if this store is compacted early. Blocks on the disk. Errors: `Io`, `Corrupt`.
    pub fn applies_to(self, keyspace: &Keyspace) -> Result<bool, Error> {
        match self {
            EarlyCompaction::Never => Ok(false),
            EarlyCompaction::UnderApiserver => keyspace.maintenance().has_apiserver_compactor(),
            EarlyCompaction::Always => Ok(true),
        }
    }
}

/// A step of the upkeep thread.
#[derive(Clone, Debug)]
pub enum UpkeepEvent {
    /// Revisions beyond the retention were compacted.
    Compacted(Progress),
    /// That has failed, and is tried again in the next round.
    CompactionFailed(Progress, Error),
    /// The sweep has reached that compaction.
    Swept(Progress),
    /// A full store was compacted.
    CompactedEarly {
        /// The new compacted revision.
        revision: Revision,
        /// The store's revision.
        current: Revision,
        /// The use of space before.
        space: SpaceUse,
        /// True if a list, a watch or a backup still needed an older revision.
        overtook_reader: bool,
    },
    /// That has failed, and the waiting puts are refused.
    EarlyCompactionFailed(Error),
    /// The defragmentation of a file of so many bytes has begun.
    Defragmenting(Proposal, u64),
    /// It has ended, after this time.
    Defragmented(Result<Shrunk, Error>, Duration),
    /// The file was defragmented in this time, because a later copy might have lacked disk space.
    DefragmentedEarly(Shrunk, Duration),
}
